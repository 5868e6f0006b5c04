"""
Copies a topic with librdkafka, in a classic group and with transaction.version 1.
Arguments: brokers, input, output, group, timeout in ms, transactional id.
"""
import faulthandler
import itertools
import sys

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

# Every so many transactions, one is aborted on purpose.
ABORT_EVERY = 10
RECORDS_MAX = 1000
ATTEMPTS = 10
SECONDS = 10

servers, source, output, group, timeout_ms, transactional_id = sys.argv[1:]
# By default it waits up to 10 s for a broker that was killed several times.
common = {"bootstrap.servers": servers, "reconnect.backoff.max.ms": 1000}
consumer = Consumer(
    {
        **common,
        "group.id": group,
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "session.timeout.ms": timeout_ms,
        "heartbeat.interval.ms": 500,
    }
)
producer = Producer(
    {**common, "transactional.id": transactional_id, "transaction.timeout.ms": timeout_ms}
)
batch = []


def retried(call, *arguments):
    for attempt in range(1, ATTEMPTS + 1):
        try:
            return call(*arguments, SECONDS)
        except KafkaException as exception:
            if attempt == ATTEMPTS or not exception.args[0].retriable():
                raise


def fill_batch():
    batch.clear()
    while len(batch) < RECORDS_MAX:
        message = consumer.poll(0 if batch else 1)
        if message is None:
            if batch:
                return
        elif message.error():
            print(message.error(), file=sys.stderr)
        else:
            batch.append(message)


def send_offsets(offsets):
    """
    Ends the process if the call outlasts the transaction. librdkafka 2.16 ignores its timeout, and
    can wait forever for a coordinator that was missing from the metadata (its issues 5456 and 5511).
    """
    faulthandler.dump_traceback_later(int(timeout_ms) / 1000, exit=True)
    try:
        retried(producer.send_offsets_to_transaction, offsets, consumer.consumer_group_metadata())
    finally:
        faulthandler.cancel_dump_traceback_later()


def copy_batch(commits):
    """Returns whether it has committed. A fatal error ends the process."""
    producer.begin_transaction()
    try:
        for message in batch:
            producer.produce(output, key=message.key(), value=message.value())
        ends = {message.partition(): message.offset() + 1 for message in batch}
        offsets = [TopicPartition(source, *end) for end in ends.items()]
        send_offsets(offsets)
        if commits:
            retried(producer.commit_transaction)
            return True
        producer.flush(SECONDS)
    except KafkaException as exception:
        print(exception, file=sys.stderr)
    retried(producer.abort_transaction)
    return False


retried(producer.init_transactions)
# Records from before a rebalance must not be committed with the new generation.
consumer.subscribe([source], on_revoke=lambda *_: batch.clear())
print("ready", flush=True)
for count in itertools.count(1):
    fill_batch()
    if not copy_batch(count % ABORT_EVERY != 0):
        starts = {message.partition(): message.offset() for message in reversed(batch)}
        for start in starts.items():
            consumer.seek(TopicPartition(source, *start))
