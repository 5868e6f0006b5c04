"""What the Python programs share: requests and answers as lines."""
import json
import sys
import time
import traceback


def bytes_of(text):
    """In JSON, each character of a string is one byte."""
    return None if text is None else text.encode("latin-1")


def text_of(data):
    return None if data is None else bytes(data).decode("latin-1")


def serve(actions):
    """Answers each line of the input."""
    for line in sys.stdin:
        request = json.loads(line)
        action = actions[request.pop("action")]
        try:
            answer = {"answer": action(**request)}
        except Exception:
            answer = {"error": traceback.format_exc()}
        print(json.dumps(answer), flush=True)


class Gaps:
    """Measures the longest time without news."""

    def __init__(self):
        self.longest_ms = 0
        self.failed = 0
        self.first_ms = 0
        self.last_ms = 0

    def news(self):
        now_ms = time.time() * 1000
        if self.first_ms == 0:
            self.first_ms = now_ms
        else:
            self.longest_ms = max(self.longest_ms, now_ms - self.last_ms)
        self.last_ms = now_ms

    def answer(self):
        times = {"firstMs": self.first_ms, "lastMs": self.last_ms}
        return {**times, "longestMs": self.longest_ms, "failed": self.failed}
