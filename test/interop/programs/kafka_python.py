"""kafka-python. Argument: the brokers."""
import sys

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import ConfigResource, ConfigResourceType, NewPartitions, NewTopic
from kafka.coordinator.assignors.cooperative_sticky import CooperativeStickyAssignor
from kafka.coordinator.assignors.range import RangePartitionAssignor
from kafka.errors import (
    CommitFailedError,
    KafkaConnectionError,
    NodeNotReadyError,
    RebalanceInProgressError,
)
from kafka.structs import OffsetAndMetadata
from lines import bytes_of, serve, text_of

SERVERS = {"bootstrap_servers": sys.argv[1].split(",")}
SECONDS = 60
ASSIGNORS = {"eager": RangePartitionAssignor, "cooperative": CooperativeStickyAssignor}

producers = {}
member = None
connected = []


def admin():
    """A new one each time, because it does not look for another controller."""
    if connected:
        connected.pop().close()
    connected.append(KafkaAdminClient(**SERVERS))
    return connected[0]


def record_of(record):
    return {
        "partition": record.partition,
        "offset": record.offset,
        "timestamp": record.timestamp,
        "key": text_of(record.key),
        "value": text_of(record.value),
        "headers": [[name, text_of(value)] for name, value in record.headers],
    }


def produce(topic, records, compression="none", idempotent=False):
    kind = (compression, idempotent)
    if kind not in producers:
        producers[kind] = KafkaProducer(
            **SERVERS,
            compression_type=None if compression == "none" else compression,
            enable_idempotence=idempotent,
        )
    return send(producers[kind], topic, records)


def send(producer, topic, records):
    sent = [
        producer.send(
            topic,
            partition=record["partition"],
            key=bytes_of(record["key"]),
            value=bytes_of(record["value"]),
            headers=[(name, bytes_of(value)) for name, value in record.get("headers", [])],
            timestamp_ms=record.get("timestamp"),
        )
        for record in records
    ]
    return [each.get(SECONDS).offset for each in sent]


def begin_transaction(id, topic, records):
    if id not in producers:
        producers[id] = KafkaProducer(**SERVERS, transactional_id=id)
        producers[id].init_transactions()
    producers[id].begin_transaction()
    send(producers[id], topic, records)


def end_transaction(id, commits):
    if commits:
        producers[id].commit_transaction()
    else:
        producers[id].abort_transaction()


def consume_in_transaction(id, group, topic, commits):
    consumer = KafkaConsumer(
        topic, **SERVERS, group_id=group, auto_offset_reset="earliest", enable_auto_commit=False
    )
    offset = next(consumer).offset
    begin_transaction(id, topic, [])
    offsets = {TopicPartition(topic, 0): OffsetAndMetadata(offset + 1, "", -1)}
    producers[id].send_offsets_to_transaction(offsets, consumer.group_metadata())
    end_transaction(id, commits)
    consumer.close()
    return offset


def read(topic, partition, offset, count):
    place = TopicPartition(topic, partition)
    consumer = KafkaConsumer(**SERVERS, auto_offset_reset="earliest", isolation_level="read_committed")
    consumer.assign([place])
    consumer.seek(place, offset)
    records = []
    while len(records) < count:
        found = consumer.poll(1000, max_records=count - len(records))
        records += [record_of(record) for record in found.get(place, [])]
    consumer.close()
    return records


def offset_at(topic, partition, timestamp):
    place = TopicPartition(topic, partition)
    consumer = KafkaConsumer(**SERVERS)
    found = consumer.offsets_for_times({place: timestamp})[place]
    consumer.close()
    return found and found.offset


def join(group, topic, protocol):
    global member
    member = KafkaConsumer(
        **SERVERS,
        group_id=group,
        auto_offset_reset="earliest",
        enable_auto_commit=False,
        partition_assignment_strategy=[ASSIGNORS[protocol]],
        session_timeout_ms=6000,
        heartbeat_interval_ms=500,
    )
    member.subscribe([topic])


def commit():
    """What the last answer had is processed."""
    try:
        member.commit()
    except (CommitFailedError, RebalanceInProgressError) as error:
        # Those that have the partitions now read it again.
        print(error, file=sys.stderr)


def poll(ms):
    try:
        commit()
        found = member.poll(ms)
    except (KafkaConnectionError, NodeNotReadyError) as error:
        # While it looks for the coordinator, the client does not retry a failed request for metadata.
        print(error, file=sys.stderr)
        found = {}
    # Version 3.0 forgets a join that new metadata has caused, if the poll times out meanwhile.
    # It then has no partitions and sends no heartbeats, whatever the broker has answered.
    if member._coordinator.rejoining:
        member._coordinator.request_rejoin()
    return {
        "records": [record_of(record) for records in found.values() for record in records],
        "partitions": sorted(each.partition for each in member.assignment()),
    }


def leave():
    commit()
    member.close(autocommit=False)


def describe_topic(topic):
    partitions = admin().describe_topics([topic])[0]["partitions"]
    return sorted(
        (
            {
                "partition": each["partition_index"],
                "leader": each["leader_id"],
                "replicas": each["replica_nodes"],
            }
            for each in partitions
        ),
        key=lambda each: each["partition"],
    )


def create_topic(topic, partitions, replicas, config={}):
    admin().create_topics([NewTopic(topic, partitions, replicas, topic_configs=config)])


def get_config(topic):
    asked = ConfigResource(ConfigResourceType.TOPIC, topic)
    found = admin().describe_configs([asked], config_filter="all")["topic"][topic]
    return {name: entry["value"] for name, entry in found.items()}


def describe_group(group):
    found = admin().describe_groups([group])[group]
    return {"state": found["group_state"], "members": len(found["members"])}


def committed(group, topic):
    found = admin().list_group_offsets(group)[group]
    return {place.partition: each.offset for place, each in found.items() if place.topic == topic}


def quietly(act):
    """The answers of some calls cannot be written as JSON."""

    def answer(**request):
        act(**request)

    return answer


serve(
    {
        "produce": produce,
        "beginTransaction": begin_transaction,
        "endTransaction": end_transaction,
        "consumeInTransaction": consume_in_transaction,
        "read": read,
        "offsetAt": offset_at,
        "join": join,
        "poll": poll,
        "leave": leave,
        "createTopic": create_topic,
        "describeTopic": describe_topic,
        "topics": lambda: admin().list_topics(),
        "addPartitions": quietly(
            lambda topic, partitions: admin().create_partitions({topic: NewPartitions(partitions)})
        ),
        "setConfig": quietly(
            lambda topic, config: admin().alter_configs(
                [ConfigResource(ConfigResourceType.TOPIC, topic, config)]
            )
        ),
        "getConfig": get_config,
        "deleteRecords": quietly(
            lambda topic, partition, offset: admin().delete_records(
                {TopicPartition(topic, partition): offset}
            )
        ),
        "deleteTopic": quietly(lambda topic: admin().delete_topics([topic])),
        "groups": lambda: [each["group_id"] for each in admin().list_groups()],
        "describeGroup": describe_group,
        "committed": committed,
        "deleteGroup": quietly(lambda group: admin().delete_groups([group])),
    }
)
