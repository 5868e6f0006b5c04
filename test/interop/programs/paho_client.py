"""Publishes or subscribes with paho-mqtt. Its argument and its lines are those of ../mqtt/clients.ts."""
import json
import sys

from paho.mqtt.client import CallbackAPIVersion, Client
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

job = json.loads(sys.argv[1])
is_5, is_clean = job["version"] == 5, "session" not in job
client = Client(
    CallbackAPIVersion.VERSION2,
    job.get("session", ""),
    clean_session=None if is_5 else is_clean,
    protocol=job["version"],
    transport="websockets" if job.get("webSocket") else "tcp",
    reconnect_on_failure=False,
)


def on_connect(_client, _data, _flags, reason, _properties):
    if reason.is_failure:
        sys.exit(str(reason))
    if "filter" in job:
        client.subscribe(job["filter"], 2)
        return
    for message in job["messages"]:
        properties = None
        if is_5:
            properties = Properties(PacketTypes.PUBLISH)
            properties.ContentType = "text/plain"
            properties.UserProperty = [("unit", "C"), ("unit", "K")]
        client.publish(**message, properties=properties)


def on_publish(*_):
    job["messages"].pop()
    if not job["messages"]:
        client.disconnect()


def on_message(_client, _data, message):
    pairs = map(":".join, getattr(message.properties, "UserProperty", []))
    fields = [message.topic, message.payload.decode(), message.qos, int(message.retain)]
    print("got", *fields, getattr(message.properties, "ContentType", ""), *pairs, flush=True)


client.on_connect, client.on_publish, client.on_message = on_connect, on_publish, on_message
client.on_subscribe = lambda *_: print("Subscribed", flush=True)
if "will" in job:
    client.will_set(job["will"], "gone", 1)
if "login" in job:
    client.tls_set(job["login"]["caFile"])
    client.username_pw_set(job["login"]["username"], job["login"]["password"])
session = Properties(PacketTypes.CONNECT)
session.SessionExpiryInterval = 0 if is_clean else 3600
client.connect("127.0.0.1", job["port"], **({"clean_start": is_clean, "properties": session} if is_5 else {}))
client.loop_forever()
