"""Writes each line `PARTITION VALUE` with librdkafka, and prints `VALUE OFFSET` or `VALUE ERROR`. Arguments: brokers, topic."""
import sys
import threading

from confluent_kafka import Producer

brokers, topic = sys.argv[1:]
# A request to a dead node waits for this timeout, a minute by default. The chart's README.md recommends the value.
producer = Producer({"bootstrap.servers": brokers, "enable.idempotence": True, "socket.timeout.ms": 3000})


def report(error, record):
    print(record.value().decode(), error.name() if error else record.offset(), flush=True)


def poll():
    while True:
        producer.poll(1)


threading.Thread(target=poll, daemon=True).start()
for line in sys.stdin:
    partition, value = line.split()
    producer.produce(topic, value, partition=int(partition), on_delivery=report)
