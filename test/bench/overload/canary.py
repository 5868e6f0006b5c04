"""canary.py BROKERS TOPIC: the librdkafka client of canary.ts.

Each line of the input has the number and the partition of a record to send. Each line of the output is an event.
"""
import os
import sys
import threading

from confluent_kafka import Consumer, Producer

brokers, topic = sys.argv[1:]
common = {'bootstrap.servers': brokers, 'client.id': 'canary', 'log_level': 0}
producer = Producer({**common, 'enable.idempotence': True})
consumer = Consumer({**common, 'group.id': topic, 'group.protocol': 'consumer', 'auto.offset.reset': 'earliest'})


def tell(event, message):
    if message.error():
        print(f'  the canary: {message.error()}', file=sys.stderr)
    else:
        # One write keeps the lines of the two threads apart.
        os.write(1, f'["{event}", {int(message.value())}, {message.offset() or 0}]\n'.encode())


def acknowledge():
    while True:
        producer.poll(1)


def consume():
    consumer.subscribe([topic])
    while True:
        if (message := consumer.poll(1)) is not None:
            tell('read', message)


for work in acknowledge, consume:
    threading.Thread(target=work, daemon=True).start()
for line in sys.stdin:
    number, partition = line.split()
    producer.produce(topic, number, partition=int(partition), on_delivery=lambda _, message: tell('acked', message))
os._exit(0)
