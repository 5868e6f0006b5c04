"""members.py ORDER: the load of members.ts on librdkafka, with group.protocol=consumer. Input and output are those of program.ts."""
import json
import os
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer

order = json.loads(sys.argv[1])
topic = order['topics']['name']
settings = {
    'bootstrap.servers': ','.join(order['addresses']),
    'client.id': 'load',
    'group.id': topic,
    'group.protocol': 'consumer',
    'log_level': 0,
}
round_starts, served, errors = [], set(), Counter()


def run_round():
    round_starts.append(time.monotonic())
    consumers = [Consumer(settings) for _ in range(order['clients'])]
    for consumer in consumers:
        consumer.subscribe([topic])
    owned = [[]]
    while not all(owned) or sorted(sum(owned, [])) != list(range(order['topics']['partitions'])):
        time.sleep(0.2)
        # The topic is empty, so a message is an error.
        errors.update(message.error().name() for one in consumers if (message := one.poll(0)) is not None)
        owned = [[one.partition for one in consumer.assignment()] for consumer in consumers]
        served.update((len(round_starts), at) for at, partitions in enumerate(owned) if partitions)
    with ThreadPoolExecutor(len(consumers)) as pool:
        list(pool.map(Consumer.close, consumers))


def run():
    while True:
        run_round()


for step in sys.stdin:
    marks = [*round_starts, time.monotonic()]
    longest = max((end - start for start, end in zip(marks, marks[1:])), default=0)
    print(json.dumps({'atS': marks[-1], 'work': len(served), 'errors': errors, 'longestRoundS': longest}), flush=True)
    if step == 'start\n':
        threading.Thread(target=run, daemon=True).start()
os._exit(0)
