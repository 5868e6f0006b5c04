"""Writes a record to each of six partitions, reads them in a group, commits, and prints their values."""
import sys
import time

from confluent_kafka import Consumer, Producer

bootstrap, topic = sys.argv[1:]
producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": topic, "auto.offset.reset": "earliest"})
consumer.subscribe([topic])
for partition in range(6):
    producer.produce(topic, str(partition), partition=partition)

values = []
deadline = time.monotonic() + 60
while len(values) < 6 and time.monotonic() < deadline:
    message = consumer.poll(0.2)
    if message is not None and message.error() is None:
        values.append(message.value().decode())
        consumer.commit(message, asynchronous=False)
print(" ".join(sorted(values)), flush=True)
