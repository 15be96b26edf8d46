"""Writes and reads a topic with Confluent's Python client.

client.py write REGISTRY BOOTSTRAP FORMAT TOPIC         registers a schema with a reference, and writes ORDERS
client.py read REGISTRY BOOTSTRAP FORMAT TOPIC COUNT    prints the values as a JSON list, with decimals and times as strings
"""

import datetime
import decimal
import json
import pathlib
import sys
import tempfile

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.confluent import meta_pb2
from confluent_kafka.schema_registry.confluent.type import decimal_pb2
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, timestamp_pb2
from google.type import date_pb2, timeofday_pb2
from grpc_tools import protoc

AT = datetime.datetime(2026, 3, 4, 5, 6, 7, 89000, datetime.UTC)
ORDERS = [
    {"id": 1, "note": "grüß", "price": decimal.Decimal("50123.10"), "at": AT, "size": 7, "party": {"name": "a"}, "tags": ["x", "y"]},
    {"id": -(2**62), "note": None, "price": decimal.Decimal("-0.01"), "at": AT, "size": "all", "party": {"name": ""}, "tags": []},
]
AVRO_PARTY = {"type": "record", "name": "shop.Party", "fields": [{"name": "name", "type": "string"}]}
AVRO_FIELDS = {
    "id": "long",
    "note": ["null", "string"],
    "price": {"type": "bytes", "logicalType": "decimal", "precision": 20, "scale": 2},
    "at": {"type": "long", "logicalType": "timestamp-millis"},
    "size": ["int", "string"],
    "party": "shop.Party",
    "tags": {"type": "array", "items": "string"},
}
AVRO_ORDER = {"type": "record", "name": "shop.Order", "fields": [{"name": name, "type": of} for name, of in AVRO_FIELDS.items()]}
JSON_PARTY = {"type": "object", "properties": {"name": {"type": "string"}}, "required": ["name"]}
JSON_PROPERTIES = {
    "id": {"type": "integer"},
    "note": {"type": ["null", "string"]},
    "price": {"type": "string"},
    "at": {"type": "string"},
    "size": {"oneOf": [{"type": "integer"}, {"type": "string"}]},
    "party": {"$ref": "party.json"},
    "tags": {"type": "array", "items": {"type": "string"}},
}
JSON_ORDER = {"title": "Order", "type": "object", "properties": JSON_PROPERTIES}
PROTO_PARTY = 'syntax = "proto3"; package shop; message Party { string name = 1; }'
PROTO_ORDER = """syntax = "proto3"; package shop;
import "party.proto"; import "confluent/type/decimal.proto"; import "google/protobuf/timestamp.proto";
message Order {
  int64 id = 1; optional string note = 2; confluent.type.Decimal price = 3; google.protobuf.Timestamp at = 4;
  oneof size { int32 count = 5; string word = 6; }
  Party party = 7; repeated string tags = 8;
}"""
SCHEMAS = {
    "Avro": ("AVRO", "shop.Party", json.dumps(AVRO_PARTY), json.dumps(AVRO_ORDER)),
    "JsonSchema": ("JSON", "party.json", json.dumps(JSON_PARTY), json.dumps(JSON_ORDER)),
    "Protobuf": ("PROTOBUF", "party.proto", PROTO_PARTY, PROTO_ORDER),
}


def message_class(text):
    """Compiles a schema with protoc, against Confluent's and Google's own descriptors, and returns its first message."""
    known = descriptor_pb2.FileDescriptorSet()
    for module in [descriptor_pb2, timestamp_pb2, date_pb2, timeofday_pb2, meta_pb2, decimal_pb2]:
        module.DESCRIPTOR.CopyToProto(known.file.add())
    with tempfile.TemporaryDirectory() as name:
        at = pathlib.Path(name)
        (at / "known").write_bytes(known.SerializeToString())
        (at / "party.proto").write_text(PROTO_PARTY)
        (at / "root.proto").write_text(text)
        options = [f"-I{at}", f"--descriptor_set_in={at}/known", f"--descriptor_set_out={at}/out", "--include_imports"]
        assert protoc.main(["protoc", *options, "root.proto"]) == 0
        files = descriptor_pb2.FileDescriptorSet.FromString((at / "out").read_bytes()).file
    pool = descriptor_pool.DescriptorPool()
    for file in files:
        pool.Add(file)
    root = files[-1]
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(f"{root.package}.{root.message_type[0].name}".lstrip(".")))


def to_message(of, order):
    size = {"count" if isinstance(order["size"], int) else "word": order["size"]}
    price = {"value": int(order["price"].scaleb(2)).to_bytes(8, "big", signed=True), "scale": 2}
    at = {"seconds": int(AT.timestamp()), "nanos": AT.microsecond * 1000}
    return of(id=order["id"], note=order["note"], price=price, at=at, party=order["party"], tags=order["tags"], **size)


def from_message(message):
    match message.DESCRIPTOR.full_name:
        case "confluent.type.Decimal":
            return decimal.Decimal(int.from_bytes(message.value, "big", signed=True)).scaleb(-message.scale)
        case "google.protobuf.Timestamp":
            return datetime.datetime.fromtimestamp(message.seconds, datetime.UTC).replace(microsecond=message.nanos // 1000)
        case "google.type.Date":
            return datetime.date(message.year, message.month, message.day)
    values = {}
    for field in message.DESCRIPTOR.fields:
        value = getattr(message, field.name)
        if field.has_presence and not message.HasField(field.name):
            value = None
        elif field.is_repeated:
            value = list(value)
        elif field.message_type:
            value = from_message(value)
        values[field.name] = value
    return values


def as_text(value):
    return value.isoformat(timespec="milliseconds").replace("+00:00", "Z") if isinstance(value, datetime.datetime) else str(value)


def write(registry, bootstrap, kind, topic):
    schema_type, name, party, order = SCHEMAS[kind]
    registry.register_schema(f"{topic}-party", Schema(party, schema_type))
    schema = Schema(order, schema_type, [SchemaReference(name, f"{topic}-party", 1)])
    registry.register_schema(f"{topic}-value", schema)
    conf = {"auto.register.schemas": False, "use.latest.version": True}
    if kind == "Avro":
        serializer, values = AvroSerializer(registry, schema, conf=conf), ORDERS
    elif kind == "JsonSchema":
        serializer, values = JSONSerializer(schema, registry, conf=conf), json.loads(json.dumps(ORDERS, default=as_text))
    else:
        # This client registers a serialised descriptor, as a second version.
        of = message_class(order)
        serializer, values = ProtobufSerializer(of, registry), [to_message(of, order) for order in ORDERS]
    producer = Producer({"bootstrap.servers": bootstrap})
    for value in values:
        producer.produce(topic, serializer(value, SerializationContext(topic, MessageField.VALUE)), partition=0)
    assert producer.flush(60) == 0


def read(registry, bootstrap, kind, topic, count):
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "python"})
    consumer.assign([TopicPartition(topic, 0, 0)])
    values = []
    for record in consumer.consume(int(count), 60):
        context = SerializationContext(topic, MessageField.VALUE)
        if kind == "Avro":
            values.append(AvroDeserializer(registry)(record.value(), context))
        elif kind == "JsonSchema":
            values.append(JSONDeserializer(None, schema_registry_client=registry)(record.value(), context))
        else:
            text = registry.get_schema(int.from_bytes(record.value()[1:5], "big")).schema_str
            # Apicurio returns the descriptor that `write` has registered as it came, in Base64.
            of = message_class(text if text.startswith("syntax") else PROTO_ORDER)
            values.append(from_message(ProtobufDeserializer(of)(record.value(), context)))
    print(json.dumps(values, default=as_text))


{"write": write, "read": read}[sys.argv[1]](SchemaRegistryClient({"url": sys.argv[2]}), *sys.argv[3:])
