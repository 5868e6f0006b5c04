"""Confluent's serializers. Argument: `Site` of registry/exchange.ts, as JSON."""
import json
import sys

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka import schema_registry as sr
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.json_format import MessageToDict
from lines import serve

SITE = json.loads(sys.argv[1])
sys.path.append(SITE["generated"])
from shop import events_pb2, order_pb2

SECONDS = 60
MESSAGES = {"shop.Order": order_pb2.Order, "shop.Closed.Refund": events_pb2.Closed.Refund}
STRATEGIES = {
    "RECORD": sr.record_subject_name_strategy,
    "TOPIC_RECORD": sr.topic_record_subject_name_strategy,
}
kafka = {"bootstrap.servers": SITE["address"], "fetch.wait.max.ms": 10}
registry = {"url": SITE["url"]}
if login := SITE.get("login"):
    kafka["security.protocol"] = "SASL_SSL"
    kafka["sasl.mechanism"] = "PLAIN"
    kafka["sasl.username"] = login["username"]
    kafka["sasl.password"] = login["password"]
    kafka["ssl.ca.location"] = registry["ssl.ca.location"] = login["caFile"]
    registry["basic.auth.user.info"] = f"{login['username']}:{login['password']}"
producer = Producer(kafka)
consumer = Consumer({**kafka, "group.id": "reader", "enable.auto.commit": False})


def client_in(context):
    path = f"/contexts/{context}" if context else ""
    return sr.SchemaRegistryClient({**registry, "url": registry["url"] + path})


def naming(strategy):
    return {"subject.name.strategy": STRATEGIES[strategy]} if strategy else {}


def serialize(topic, schema, message, value, finds, inHeader=False, strategy=None, config={}, context=None, **_):
    client = client_in(context)
    conf = {**naming(strategy), **config}
    conf["auto.register.schemas"] = finds == "register"
    conf["use.latest.version"] = finds == "latest"
    if inHeader:
        conf["schema.id.serializer"] = sr.header_schema_id_serializer
    own = sr.Schema.from_dict(schema)
    if own.schema_type == "AVRO":
        serializer = AvroSerializer(client, own, conf=conf)
    elif own.schema_type == "JSON":
        serializer = JSONSerializer(own, client, conf=conf)
    else:
        serializer = ProtobufSerializer(MESSAGES[message], client, conf)
        value = MESSAGES[message](**value)
    context = SerializationContext(topic, MessageField.VALUE, [])
    data = serializer(value, context)
    errors = []
    producer.produce(topic, data, headers=context.headers, on_delivery=lambda e, _: errors.append(e))
    producer.flush(SECONDS)
    assert errors == [None], errors


def deserialize(topic, schema, message, count, strategy=None, context=None, **_):
    options = {"schema_registry_client": client_in(context), "conf": naming(strategy)}
    kind = schema["schemaType"]
    if kind == "AVRO":
        deserializer = AvroDeserializer(**options)
    elif kind == "JSON":
        deserializer = JSONDeserializer(None, **options)
    else:
        deserializer = ProtobufDeserializer(MESSAGES[message], **options)
    consumer.assign([TopicPartition(topic, 0, 0)])
    values = [
        deserializer(one.value(), SerializationContext(topic, MessageField.VALUE, one.headers()))
        for one in consumer.consume(count, SECONDS)
    ]
    consumer.unassign()
    return [MessageToDict(value) for value in values] if kind == "PROTOBUF" else values


def manage_subject(subject):
    client = sr.SchemaRegistryClient(registry)
    metadata = sr.Metadata(None, sr.MetadataProperties({"team": "a"}), None)
    id = client.register_schema(subject, sr.Schema('"int"', "AVRO", metadata=metadata))
    client.clear_caches()
    client.set_compatibility(subject, "full")
    client.set_config(subject, client.get_config(subject))
    client.update_mode(subject, "READWRITE")
    return {
        "isListed": subject in client.get_subjects() and subject in client.get_subjects_by_schema_id(id),
        "versions": client.get_versions(subject),
        "level": client.get_compatibility(subject),
        "text": client.get_schema(id, subject, reference_format="qualified").schema_str,
        "withMetadata": client.get_latest_with_metadata(subject, {"team": "a"}).version,
        "takesLong": client.test_compatibility(subject, sr.Schema('"long"', "AVRO")),
        "deleted": [client.delete_subject(subject, permanent) for permanent in (False, True)],
    }


serve({"serialize": serialize, "deserialize": deserialize, "manageSubject": manage_subject})
