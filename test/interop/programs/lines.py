"""What the Python programs share: requests and answers as lines."""
import faulthandler
import json
import sys
import traceback

# After this long, an action logs where each thread stands, for the report of a failure.
SLOW_SECONDS = 45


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
        faulthandler.dump_traceback_later(SLOW_SECONDS)
        try:
            answer = {"answer": action(**request)}
        except Exception:
            answer = {"error": traceback.format_exc()}
        faulthandler.cancel_dump_traceback_later()
        print(json.dumps(answer), flush=True)
