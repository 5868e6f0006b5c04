"""confluent-kafka, which is librdkafka. Argument: the brokers."""
import json
import os
import sys
import time

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaException
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from confluent_kafka.admin import NewPartitions, NewTopic, ResourceType
from lines import bytes_of, serve, text_of

SERVERS = {"bootstrap.servers": sys.argv[1], **json.loads(os.environ.get("LOGIN", "{}"))}
SECONDS = 60
# What was not committed because the partition went to another member is read by that one again.
MOVED = {
    "ILLEGAL_GENERATION",
    "REBALANCE_IN_PROGRESS",
    "STALE_MEMBER_EPOCH",
    "UNKNOWN_MEMBER_ID",
    "FENCED_MEMBER_EPOCH",
    "_ASSIGNMENT_LOST",
    "_NO_OFFSET",
}
# librdkafka tries a commit only a few times, and a failover can take longer.
FAILING_OVER = {
    "COORDINATOR_LOAD_IN_PROGRESS",
    "COORDINATOR_NOT_AVAILABLE",
    "NOT_COORDINATOR",
    "_DESTROY_BROKER",
    "_TIMED_OUT",
    "_TIMED_OUT_QUEUE",
    "_TRANSPORT",
    "_WAIT_COORD",
}

admin = AdminClient(SERVERS)
producers = {}
member = None


def record_of(message):
    return {
        "partition": message.partition(),
        "offset": message.offset(),
        "timestamp": message.timestamp()[1],
        "key": text_of(message.key()),
        "value": text_of(message.value()),
        "headers": [[name, text_of(value)] for name, value in message.headers() or []],
    }


def produce(topic, records, compression="none", idempotent=False):
    settings = {"compression.type": compression, "enable.idempotence": idempotent}
    kind = (compression, idempotent)
    if kind not in producers:
        producers[kind] = Producer({**SERVERS, **settings})
    return send(producers[kind], topic, records)


def send(producer, topic, records):
    offsets = [None] * len(records)
    errors = []

    def report(at):
        def done(error, message):
            if error:
                errors.append(str(error))
            else:
                offsets[at] = message.offset()

        return done

    for at, record in enumerate(records):
        producer.produce(
            topic,
            partition=record["partition"],
            key=bytes_of(record["key"]),
            value=bytes_of(record["value"]),
            headers=[(name, bytes_of(value)) for name, value in record.get("headers", [])],
            timestamp=record.get("timestamp", 0),
            on_delivery=report(at),
        )
    producer.flush()
    if errors:
        raise RuntimeError(errors[0])
    return offsets


def begin_transaction(id, topic, records):
    if id not in producers:
        producers[id] = Producer({**SERVERS, "transactional.id": id})
        producers[id].init_transactions(SECONDS)
    producers[id].begin_transaction()
    send(producers[id], topic, records)


def end_transaction(id, commits):
    if commits:
        producers[id].commit_transaction(SECONDS)
    else:
        producers[id].abort_transaction(SECONDS)


def consume_in_transaction(id, group, topic, commits):
    settings = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer({**SERVERS, **settings})
    consumer.subscribe([topic])
    offset = consumer.poll(SECONDS).offset()
    begin_transaction(id, topic, [])
    offsets = [TopicPartition(topic, 0, offset + 1)]
    producers[id].send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), SECONDS)
    end_transaction(id, commits)
    consumer.close()
    return offset


def idle_in_transactions(id, topic, brokers):
    """Returns when the producer knows so many brokers, and its connections have settled."""
    while len(producers[id].list_topics(topic, SECONDS).brokers) != brokers:
        time.sleep(0.1)
    time.sleep(1)


def read(topic, partition, offset, count):
    consumer = Consumer({**SERVERS, "group.id": "reader", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, partition, 0)])
    records = []
    if offset > 0:
        first = consumer.consume(1, SECONDS)
        assert first[0].offset() == 0
        consumer.seek(TopicPartition(topic, partition, offset))
    while len(records) < count:
        for message in consumer.consume(count - len(records), SECONDS):
            if message.error():
                raise KafkaException(message.error())
            records.append(record_of(message))
    consumer.close()
    return records


def offset_at(topic, partition, timestamp):
    consumer = Consumer({**SERVERS, "group.id": "reader"})
    found = consumer.offsets_for_times([TopicPartition(topic, partition, timestamp)], SECONDS)
    consumer.close()
    return found[0].offset


def join(group, topic, protocol):
    global member
    settings = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    if protocol == "consumer":
        settings["group.protocol"] = "consumer"
    else:
        assignor = "range" if protocol == "eager" else "cooperative-sticky"
        settings["partition.assignment.strategy"] = assignor
        settings["session.timeout.ms"] = 6000
        settings["heartbeat.interval.ms"] = 500
    member = Consumer({**SERVERS, **settings})
    member.subscribe([topic])


def commit(**what):
    """What the last answer had is processed."""
    end = time.monotonic() + SECONDS
    while True:
        try:
            member.commit(asynchronous=False, **what)
            return
        except KafkaException as exception:
            name = exception.args[0].name()
            if name in MOVED:
                return
            if name not in FAILING_OVER or time.monotonic() > end:
                raise
        time.sleep(0.1)


def poll(ms):
    commit()
    records = []
    for message in member.consume(500, ms / 1000):
        # Errors here are news, such as a broker that is away. The consumer goes on.
        if message.error():
            print(message.error(), file=sys.stderr)
        else:
            records.append(record_of(message))
    return {"records": records, "partitions": [each.partition for each in member.assignment()]}


def leave():
    commit()
    member.close()


def commit_alone(group, topic, partition, offset):
    global member
    member = Consumer({**SERVERS, "group.id": group, "enable.auto.commit": False})
    commit(offsets=[TopicPartition(topic, partition, offset)])


def resume_alone(topic, partition):
    member.assign([TopicPartition(topic, partition)])
    message = member.poll(SECONDS)
    if message.error():
        raise KafkaException(message.error())
    member.close()
    return message.offset()


def results(futures):
    return [future.result(SECONDS) for future in futures.values()]


def create_topic(topic, partitions, replicas, config={}):
    results(admin.create_topics([NewTopic(topic, partitions, replicas, config=config)]))


def describe_topic(topic):
    partitions = admin.list_topics(topic, SECONDS).topics[topic].partitions
    return [
        {"partition": at, "leader": each.leader, "replicas": each.replicas}
        for at, each in sorted(partitions.items())
    ]


def set_config(topic, config):
    entries = [
        ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
        for name, value in config.items()
    ]
    resource = ConfigResource(ResourceType.TOPIC, topic, incremental_configs=entries)
    results(admin.incremental_alter_configs([resource]))


def get_config(topic):
    found = results(admin.describe_configs([ConfigResource(ResourceType.TOPIC, topic)]))
    return {name: entry.value for name, entry in found[0].items()}


def describe_group(group):
    found = results(admin.describe_consumer_groups([group]))[0]
    return {"state": found.state.name.title(), "members": len(found.members)}


def committed(group, topic):
    found = results(admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)]))[0]
    return {each.partition: each.offset for each in found.topic_partitions if each.topic == topic}


def groups():
    return [each.group_id for each in admin.list_consumer_groups().result(SECONDS).valid]


def delete_records(topic, partition, offset):
    results(admin.delete_records([TopicPartition(topic, partition, offset)]))


serve(
    {
        "produce": produce,
        "beginTransaction": begin_transaction,
        "endTransaction": end_transaction,
        "consumeInTransaction": consume_in_transaction,
        "idleInTransactions": idle_in_transactions,
        "read": read,
        "offsetAt": offset_at,
        "join": join,
        "poll": poll,
        "leave": leave,
        "commitAlone": commit_alone,
        "resumeAlone": resume_alone,
        "createTopic": create_topic,
        "describeTopic": describe_topic,
        "topics": lambda: list(admin.list_topics(timeout=SECONDS).topics),
        "addPartitions": lambda topic, partitions: results(
            admin.create_partitions([NewPartitions(topic, partitions)])
        ),
        "setConfig": set_config,
        "getConfig": get_config,
        "deleteRecords": delete_records,
        "deleteTopic": lambda topic: results(admin.delete_topics([topic])),
        "groups": groups,
        "describeGroup": describe_group,
        "committed": committed,
        "deleteGroup": lambda group: results(admin.delete_consumer_groups([group])),
    }
)
