"""`python3 check.py FILE` checks that each partition in a history is a linearizable log.

It prints one line per anomaly. Exit codes: 0 without anomalies, 1 with some, 2 if the file is not a
complete history. README.md has the format and the method. Keep this file free of Relevo's code.
"""

import json
import sys
from collections import Counter
from dataclasses import dataclass
from typing import Optional


class BadHistory(Exception):
    pass


@dataclass
class Send:
    client: str
    partition: int
    known_length: int  # of the partition when the send began
    outcome: Optional[str] = None


class Checker:
    """Takes the events in their order. A place is a pair of partition and offset."""

    def __init__(self, offsets):
        self._offsets = offsets  # by value, for acknowledgements without an offset
        self.anomalies = {}  # an ordered set of (kind, text)
        self.is_finished = False
        self._sends = {}  # by value, in the order of sending
        self._value_at, self._place_of = {}, {}
        self._length = Counter()  # by partition: the least length that the answers so far prove
        self._asked = {}  # by client: the lengths when it asked for the ends
        self._position = Counter()  # by client and partition: the next offset
        self._without_offset = []
        self._final_reader = None
        self._final_values = set()

    def on_send(self, client, partition, value):
        if value in self._sends or self._final_reader is not None:
            raise BadHistory(f"{value!r:.40} is sent twice, or during the final read")
        self._sends[value] = Send(client, partition, self._length[partition])

    def on_ack(self, value, offset):
        send = self._settle(value, "ack")
        offset = self._offsets.get(value) if offset == -1 else offset
        if offset is None:
            self._without_offset.append(value)
        else:
            self._observe(value, send.partition, offset)

    def on_fail(self, value):
        self._settle(value, "fail")

    def on_unknown(self, value):
        self._settle(value, "unknown")

    def on_read(self, client, partition, offset, value):
        if value not in self._sends or self._sends[value].partition != partition:
            self._found("phantom", f"{value!r:.40} had not been sent to partition {partition}")
        expected = self._position[client, partition]
        if offset != expected:
            kind = "skipped" if offset > expected else "reread"
            self._found(kind, f"{client} got {(partition, offset)} instead of offset {expected}")
        self._position[client, partition] = offset + 1
        self._observe(value, partition, offset)
        if client == self._final_reader:
            self._final_values.add(value)

    def on_ask(self, client):
        self._asked[client] = self._length.copy()

    def on_end(self, client, partition, offset):
        known = self._asked[client][partition]
        if offset < known:
            self._found("stale-end", f"{client} got the end {(partition, offset)} after {known}")
        self._length[partition] = max(self._length[partition], offset)

    def on_final(self, client):
        self._final_reader = client

    def on_done(self):
        if self._final_reader is None or all(s.outcome != "ack" for s in self._sends.values()):
            raise BadHistory("it has no final read, or no acknowledgement")
        self._check_outcomes()
        self._check_order()
        for partition, length in self._length.items():
            final = self._position[self._final_reader, partition]
            if final < length:
                self._found("shrunk", f"partition {partition} had {length} records, now {final}")
        self.is_finished = True

    def learned_offsets(self):
        """Where readers found the records that were acknowledged without an offset."""
        return {v: self._place_of[v][1] for v in self._without_offset if v in self._place_of}

    def _check_outcomes(self):
        for value, send in self._sends.items():
            place = self._place_of.get(value)
            if send.outcome is None:
                self._found("unsettled", f"{value!r:.40} has no outcome")
            if send.outcome == "fail" and place:
                self._found("failed-yet-read", f"{value!r:.40} is at {place}")
            if (send.outcome == "ack" or place) and value not in self._final_values:
                how = "acknowledged" if send.outcome == "ack" else "read"
                self._found("lost", f"{value!r:.40} was {how} at {place}")

    def _check_order(self):
        previous = {}
        for value, send in self._sends.items():
            if value not in self._place_of:
                continue
            place, sender = self._place_of[value], (send.client, send.partition)
            what = f"{value!r:.40} is at {place}, but was sent after"
            if place[1] < send.known_length:
                self._found("not-linearizable", f"{what} the log had {send.known_length} records")
            if place < previous.get(sender, place):
                self._found("reordered", f"{what} the record at {previous[sender]}")
            previous[sender] = place

    def _observe(self, value, partition, offset):
        place = (partition, offset)
        if (other := self._value_at.setdefault(place, value)) != value:
            self._found("overwritten", f"{place} has {other!r:.40} and {value!r:.40}")
        if (other := self._place_of.setdefault(value, place)) != place:
            self._found("duplicated", f"{value!r:.40} is at {other} and {place}")
        self._length[partition] = max(self._length[partition], offset + 1)

    def _settle(self, value, outcome):
        send = self._sends.get(value)
        if send is None or send.outcome is not None or self._final_reader is not None:
            raise BadHistory(f"{value!r:.40} is not being sent")
        send.outcome = outcome
        return send

    def _found(self, kind, text):
        self.anomalies[kind, text] = None


def check(lines):
    """Returns the anomalies as pairs of kind and text. Raises BadHistory."""
    checker = replay(lines, Checker({}))
    if offsets := checker.learned_offsets():
        checker = replay(lines, Checker(offsets))
    return list(checker.anomalies)


def replay(lines, checker):
    for number, line in enumerate(lines, 1):
        try:
            if checker.is_finished:
                raise BadHistory('an event follows "done"')
            event = json.loads(line)
            getattr(checker, f"on_{event.pop('type')}")(**event)
        except (BadHistory, AttributeError, KeyError, TypeError, ValueError) as error:
            raise BadHistory(f"line {number}: {error}") from error
    if not checker.is_finished:
        raise BadHistory('it does not end with "done"')
    return checker


def main(arguments):
    if len(arguments) != 1:
        print(__doc__, file=sys.stderr)
        return 2
    try:
        with open(arguments[0], encoding="utf-8") as file:
            anomalies = check(file.readlines())
    except (BadHistory, OSError, UnicodeError) as error:
        print(f"cannot check {arguments[0]}: {error}", file=sys.stderr)
        return 2
    for kind, text in anomalies:
        print(f"{kind}: {text}")
    return 1 if anomalies else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
