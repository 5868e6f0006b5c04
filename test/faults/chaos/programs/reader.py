"""Prints `offset:value` for each record, without the filler. Arguments: brokers, topic, rack, client id."""
import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

brokers, topic, rack, name = sys.argv[1:]
consumer = Consumer({
    "bootstrap.servers": brokers,
    "client.rack": rack,
    "client.id": name,
    "group.id": name,
    "enable.auto.commit": False,
})
partitions = consumer.list_topics(topic).topics[topic].partitions
consumer.assign([TopicPartition(topic, each, OFFSET_BEGINNING) for each in partitions])
while True:
    for record in consumer.consume(500, 0.1):
        if record.error():
            print(record.error(), file=sys.stderr)
        else:
            print(f"{record.offset()}:{record.value().decode().rstrip('x')}")
    sys.stdout.flush()
