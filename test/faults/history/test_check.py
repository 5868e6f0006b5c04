"""The checker finds each anomaly in a doctored history, and agrees with an exhaustive search."""

import itertools
import json
import random
import unittest

from check import BadHistory, check

FIELDS = {
    "send": "client value", "ack": "value offset", "fail": "value", "unknown": "value",
    "read": "client offset value", "ask": "client", "end": "client offset", "final": "client",
    "done": "",
}  # fmt: skip

# The events after "a" was acknowledged at offset 0, the final log, and the anomalies.
CASES = [
    ("send p b, send q c, ack b 2, ack c 1", "acb", ""),
    ("send p b, unknown b, send q c, ack c 1", "acb", ""),
    ("send p b, unknown b, send p c, fail c", "a", ""),
    ("send p b, ask r, ack b 1, end r 1", "ab", ""),
    ("send p b, ack b -1", "ab", ""),
    ("send p b, ack b -1", "a", "lost"),
    ("send p b, ack b 1", "a", "lost shrunk"),
    ("send p b, unknown b, read r 0 a, read r 1 b", "a", "lost shrunk"),
    ("send p b, send q c, ack b 1, ack c 1", "ac", "lost overwritten"),
    ("read r 0 a", "aa", "duplicated"),
    ("send p b, send p c, ack b 2, ack c 1", "acb", "reordered"),
    ("read r 0 a", "ax", "phantom"),
    ("read r 0 a, read r 1 b, send p b, ack b 1", "ab", "phantom not-linearizable"),
    ("send p b, fail b", "ab", "failed-yet-read"),
    ("send p b, ack b 2, send q c, ack c 1", "acb", "not-linearizable"),
    ("send p b, ack b -1, send q c, ack c 1", "acb", "not-linearizable"),
    ("ask r, end r 0", "a", "stale-end"),
    ("ask r, end r 2", "a", "shrunk"),
    ("send p b, ack b 1, read r 1 b", "ab", "skipped"),
    ("read r 0 a, read r 0 a", "a", "reread"),
    ("send p b", "a", "unsettled"),
]


def history(events, log):
    final = [f"read last {offset} {value}" for offset, value in enumerate(log)]
    lines = []
    for text in ["send p a", "ack a 0", *events.split(", "), "final last", *final, "done"]:
        kind, *words = text.split()
        event = {"type": kind, **dict(zip(FIELDS[kind].split(), words))}
        if "offset" in event:
            event["offset"] = int(event["offset"])
        if kind in ("send", "read", "end"):
            event["partition"] = 0
        lines.append(json.dumps(event))
    return lines


def is_linearizable(steps, results):
    """Tries all orders. A call is in `steps` twice: start and end. Capitals ask for the end."""
    for order in itertools.permutations(results):
        lengths = itertools.accumulate((call.islower() for call in order), initial=1)
        if all(results[call] == length for call, length in zip(order, lengths)) and all(
            steps.index(first) < steps.rindex(second)
            for first, second in itertools.combinations(order, 2)
        ):
            return True
    return False


class Check(unittest.TestCase):
    def test_finds_each_anomaly_and_no_others(self):
        for events, log, kinds in CASES:
            with self.subTest(events=events, log=log):
                found = {kind for kind, _ in check(history(events, log))}
                self.assertEqual(found, set(kinds.split()))

    def test_a_record_in_another_partition_is_a_phantom(self):
        lines = history("send p b, unknown b", "ab")
        lines[2] = lines[2].replace('"partition": 0', '"partition": 1')
        self.assertEqual([kind for kind, _ in check(lines)], ["phantom"])

    def test_refuses_what_is_not_a_complete_history(self):
        good = history("read r 0 a", "a")
        broken = [[], good[:-1], good[1:], good[-3:], good + good[-1:], good[:1] + good]
        for lines in broken + [[line, *good] for line in ("{", "7", "{}", '{"type": "send"}')]:
            with self.subTest(lines=lines), self.assertRaises(BadHistory):
                check(lines)

    def test_agrees_with_an_exhaustive_search(self):
        draws, verdicts = random.Random(1), set()
        for _ in range(1000):
            log = "a" + "".join(draws.sample("bcd", 3))
            results = {c: log.index(c) if c.islower() else draws.randint(1, 4) for c in "bcdXY"}
            steps, events = "".join(draws.sample("bcdXY" * 2, 10)), []
            for at, call in enumerate(steps):
                if steps.index(call) == at:
                    events.append(f"send {call} {call}" if call.islower() else f"ask {call}")
                elif call.islower():
                    events.append(f"ack {call} {draws.choice([results[call], -1])}")
                else:
                    events.append(f"end {call} {results[call]}")
            expected = is_linearizable(steps, results)
            self.assertEqual(not check(history(", ".join(events), log)), expected, events)
            verdicts.add(expected)
        self.assertEqual(verdicts, {True, False})


if __name__ == "__main__":
    unittest.main()
