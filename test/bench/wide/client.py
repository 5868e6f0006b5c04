"""client.py SERVERS PARTITIONS BUSY LIMIT_S: the librdkafka client of wide.ts.

Each line of the input names a function below. The answer is the number of things that were not done within LIMIT_S.
"""
import itertools
import sys
import time

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic

PARTITIONS_PER_TOPIC = 10
TOPICS_PER_REQUEST = 50

partitions, busy_count, limit_s = map(int, sys.argv[2:])
# The client's own pauses, of up to 10 s by default, must not count as the time of a restart.
common = {'bootstrap.servers': sys.argv[1], 'log_level': 0, 'reconnect.backoff.max.ms': 200}
topics = [f'shop.topic-{number}' for number in range(partitions // PARTITIONS_PER_TOPIC)]
places = list(itertools.product(topics, range(PARTITIONS_PER_TOPIC)))
busy = [places[number * partitions // busy_count] for number in range(busy_count)]
admin = AdminClient(common)
producer = Producer(
    common | {'enable.idempotence': True, 'message.timeout.ms': 0, 'queue.buffering.max.messages': 0}
)
serials = itertools.count()
acknowledged = set()


def identity(message):
    return message.topic(), message.partition(), int(message.value())


def connect():
    admin.list_topics(timeout=limit_s)
    return 0


def create():
    for at in range(0, len(topics), TOPICS_PER_REQUEST):
        wanted = [
            NewTopic(name, PARTITIONS_PER_TOPIC, 3, config={'min.insync.replicas': '2'})
            for name in topics[at : at + TOPICS_PER_REQUEST]
        ]
        for answer in admin.create_topics(wanted, request_timeout=limit_s, operation_timeout=limit_s).values():
            answer.result()
    return 0


def write(targets=busy):
    errors = []

    def delivered(error, message):
        if error:
            errors.append(error.name())
        else:
            acknowledged.add(identity(message))

    for topic, partition in targets:
        producer.produce(topic, b'%0200d' % next(serials), partition=partition, on_delivery=delivered)
    unanswered = producer.flush(limit_s)
    if errors:
        print(f'{len(errors)} writes failed: {set(errors)}', file=sys.stderr)
    return unanswered + len(errors)


def write_one():
    return write([busy[len(busy) // 2]])


def read():
    # The consumer stays open: librdkafka takes many seconds to close one with thousands of partitions.
    global consumer
    consumer = Consumer(common | {'group.id': 'all', 'auto.offset.reset': 'earliest', 'enable.auto.commit': False})
    consumer.subscribe(sorted({topic for topic, _ in busy}))
    missing, end = set(acknowledged), time.monotonic() + limit_s
    while missing and time.monotonic() < end:
        missing -= {identity(message) for message in consumer.consume(10_000, 0.2) if not message.error()}
    return len(missing)


actions = {action.__name__: action for action in (connect, create, write, write_one, read)}
for line in sys.stdin:
    print(actions[line.strip()](), flush=True)
