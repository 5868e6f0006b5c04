"""aiokafka. Argument: the brokers."""
import asyncio
import sys
import threading

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient
from aiokafka.errors import KafkaError
from lines import bytes_of, serve, text_of

SERVERS = {"bootstrap_servers": sys.argv[1]}
READING = {
    **SERVERS,
    "auto_offset_reset": "earliest",
    "enable_auto_commit": False,
    "isolation_level": "read_committed",
}

producers = {}
member = None


def record_of(record):
    return {
        "partition": record.partition,
        "offset": record.offset,
        "timestamp": record.timestamp,
        "key": text_of(record.key),
        "value": text_of(record.value),
        "headers": [[name, text_of(value)] for name, value in record.headers],
    }


async def producer_for(kind, **settings):
    if kind not in producers:
        producers[kind] = AIOKafkaProducer(**SERVERS, acks="all", **settings)
        await producers[kind].start()
    return producers[kind]


async def produce(topic, records, compression="none", idempotent=False):
    producer = await producer_for(
        (compression, idempotent),
        compression_type=None if compression == "none" else compression,
        enable_idempotence=idempotent,
    )
    return await send(producer, topic, records)


async def send(producer, topic, records):
    sent = [
        await producer.send(
            topic,
            partition=record["partition"],
            key=bytes_of(record["key"]),
            value=bytes_of(record["value"]),
            headers=[(name, bytes_of(value)) for name, value in record.get("headers", [])],
            timestamp_ms=record.get("timestamp"),
        )
        for record in records
    ]
    return [(await each).offset for each in sent]


async def begin_transaction(id, topic, records):
    producer = await producer_for(id, transactional_id=id)
    await producer.begin_transaction()
    await send(producer, topic, records)


async def end_transaction(id, commits):
    await (producers[id].commit_transaction() if commits else producers[id].abort_transaction())


async def consume_in_transaction(id, group, topic, commits):
    async with AIOKafkaConsumer(topic, **READING, group_id=group) as consumer:
        offset = (await consumer.getone()).offset
        await begin_transaction(id, topic, [])
        offsets = {TopicPartition(topic, 0): offset + 1}
        await producers[id].send_offsets_to_transaction(offsets, group)
        await end_transaction(id, commits)
        return offset


async def read(topic, partition, offset, count):
    place = TopicPartition(topic, partition)
    async with AIOKafkaConsumer(**READING) as consumer:
        consumer.assign([place])
        consumer.seek(place, offset)
        return [record_of(await consumer.getone()) for _ in range(count)]


async def offset_at(topic, partition, timestamp):
    place = TopicPartition(topic, partition)
    async with AIOKafkaConsumer(**SERVERS) as consumer:
        found = (await consumer.offsets_for_times({place: timestamp}))[place]
        return found and found.offset


async def join(group, topic, protocol):
    global member
    member = AIOKafkaConsumer(
        topic, **READING, group_id=group, session_timeout_ms=6000, heartbeat_interval_ms=500
    )
    await member.start()


async def commit():
    """What the last answer had is processed."""
    try:
        await member.commit()
    except KafkaError as error:
        # Those that have the partitions now read it again.
        print(error, file=sys.stderr)


async def poll(ms):
    await commit()
    found = await member.getmany(timeout_ms=ms)
    return {
        "records": [record_of(record) for records in found.values() for record in records],
        "partitions": sorted(each.partition for each in member.assignment()),
    }


async def leave():
    await commit()
    await member.stop()


async def with_admin(ask):
    admin = AIOKafkaAdminClient(**SERVERS)
    await admin.start()
    try:
        return await ask(admin)
    finally:
        await admin.close()


async def describe_topic(topic):
    [found] = await with_admin(lambda admin: admin.describe_topics([topic]))
    return [
        {name: each[name] for name in ("partition", "leader", "replicas")}
        for each in sorted(found["partitions"], key=lambda each: each["partition"])
    ]


# Heartbeats go on while the program waits for a line.
loop = asyncio.new_event_loop()
threading.Thread(target=loop.run_forever, daemon=True).start()


def waiting(act):
    return lambda **request: asyncio.run_coroutine_threadsafe(act(**request), loop).result()


ACTIONS = {
    "produce": produce,
    "beginTransaction": begin_transaction,
    "endTransaction": end_transaction,
    "consumeInTransaction": consume_in_transaction,
    "read": read,
    "offsetAt": offset_at,
    "join": join,
    "poll": poll,
    "leave": leave,
    "describeTopic": describe_topic,
    "topics": lambda: with_admin(lambda admin: admin.list_topics()),
}
serve({name: waiting(act) for name, act in ACTIONS.items()})
