"""The load of librdkafka-rows.ts: keyed records of 200 bytes, with acks=all.

Each line of the input has the arguments of `send` as JSON, and is answered with its figures.
"""
import functools
import json
import statistics
import sys
import time

from confluent_kafka import Producer

VALUE = bytes(200)
UNANSWERED_MAX = 20_000
RECORDS_PER_POLL = 200
FLUSH_S = 120


@functools.cache
def producer_of(brokers, topic, idempotent):
    producer = Producer({'bootstrap.servers': brokers, 'enable.idempotence': idempotent, 'log_level': 0})
    producer.produce(topic, VALUE)
    producer.flush(FLUSH_S)
    return producer


def send(brokers, topic, seconds, idempotent=False, rate=None):
    """Without a rate, sends as fast as the brokers answer."""
    producer = producer_of(brokers, topic, idempotent)
    latencies, errors = [], set()

    def delivered(error, message):
        if error:
            errors.add(error.name())
        else:
            latencies.append(message.latency())

    sent, start = 0, time.monotonic()
    while (elapsed := time.monotonic() - start) < seconds:
        due = int(elapsed * rate) - sent if rate else UNANSWERED_MAX - len(producer)
        for _ in range(min(due, RECORDS_PER_POLL)):
            producer.produce(topic, VALUE, str(sent), on_delivery=delivered)
            sent += 1
        producer.poll(0 if due > 0 else 0.001)
    producer.flush(FLUSH_S)
    took = time.monotonic() - start
    if len(latencies) < sent:
        sys.exit(f'{sent - len(latencies)} of {sent} records were not acknowledged: {errors}')
    return {'recordsPerS': sent / took, 'p50Ms': 1000 * statistics.median(latencies)}


for line in sys.stdin:
    print(json.dumps(send(**json.loads(line))), flush=True)
