"""Reads `orders` as a member of a classic group, until its input has something."""
import select
import sys

from confluent_kafka import Consumer

bootstrap, group, client_id, strategy, *instance = sys.argv[1:]
settings = {
    "bootstrap.servers": bootstrap,
    "group.id": group,
    "client.id": client_id,
    "partition.assignment.strategy": "range" if strategy == "eager" else "cooperative-sticky",
    "session.timeout.ms": 6000,
    "heartbeat.interval.ms": 2000,
    "max.poll.interval.ms": 10000,
    "auto.commit.interval.ms": 3000,
}
if instance:
    settings["group.instance.id"] = instance[0]
consumer = Consumer(settings)
consumer.subscribe(["orders"])
while not select.select([sys.stdin], [], [], 0)[0]:
    consumer.poll(0.1)
consumer.close()
