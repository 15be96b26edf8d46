"""Writes random values of random schemas with Confluent's serializers: random_schemas.py SEED COUNT.

Prints a list of cases. Each has the format, the registered schema with its references, the bytes, and the value as JSON.
"""

import base64
import datetime
import decimal
import itertools
import json
import random
import sys

from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.type import latlng_pb2, money_pb2, postal_address_pb2

RANDOM = random.Random(int(sys.argv[1]))
NAMES = (f"N{number}" for number in itertools.count())
CONTEXT = SerializationContext("t", MessageField.VALUE)
FIELD = descriptor_pb2.FieldDescriptorProto
EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
GOOGLE_TYPES = [money_pb2.Money, latlng_pb2.LatLng, postal_address_pb2.PostalAddress]


def integer(bits, is_signed=True):
    low, high = (-(1 << bits - 1), (1 << bits - 1) - 1) if is_signed else (0, (1 << bits) - 1)
    return RANDOM.choice([low, high, 0, 1, RANDOM.randint(low, high)])


def fraction():
    return RANDOM.randint(-400, 400) / 4 + 0.125


def text():
    return "".join(RANDOM.choices('a "\\\0ä€😀', k=RANDOM.randint(0, 4)))


def encoded(data):
    return base64.b64encode(data).decode()


def register(registry, schema, references):
    """Registers a schema that another will refer to."""
    name = next(NAMES)
    registry.register_schema(name, schema)
    references.append(SchemaReference(name, name, 1))
    return name


def avro_type(registry, references, depth, may_be_null=True):
    """Returns a schema, a value as fastavro takes it, and that value as JSON."""
    kinds = ["boolean", "int", "long", "float", "double", "string", "bytes", "decimal", "date", "timestamp"]
    kinds += ["enum", "fixed"] * (depth > 0) + ["array", "map", "record", "record"] * (depth < 3)
    kinds += ["union"] * (may_be_null and depth > 0)
    match kind := RANDOM.choice(kinds):
        case "boolean" | "int" | "long" | "float" | "double" | "string":
            values = {"boolean": RANDOM.random() < 0.5, "int": integer(32), "long": integer(64), "string": text()}
            value = values.get(kind, fraction())
            return kind, value, value
        case "bytes" | "fixed":
            value = RANDOM.randbytes(3)
            return {"type": kind, "name": next(NAMES), "size": 3} if kind == "fixed" else kind, value, encoded(value)
        case "decimal":
            unscaled = integer(31)
            value = decimal.Decimal(unscaled).scaleb(-2)
            # As a whole value, the client takes only the bytes, and writes them without a length.
            raw = unscaled.to_bytes((unscaled + (unscaled < 0)).bit_length() // 8 + 1, signed=True)
            return {"type": "bytes", "logicalType": "decimal", "precision": 12, "scale": 2}, value if depth else raw, float(value)
        case "date":
            days = integer(16)
            return {"type": "int", "logicalType": "date"}, EPOCH.date() + datetime.timedelta(days), days
        case "timestamp":
            millis = integer(42)
            return {"type": "long", "logicalType": "timestamp-millis"}, EPOCH + datetime.timedelta(milliseconds=millis), millis
        case "enum":
            symbol = RANDOM.choice("ABC")
            return {"type": "enum", "name": next(NAMES), "symbols": list("ABC")}, symbol, symbol
        case "union":
            schema, value, shown = avro_type(registry, references, depth, may_be_null=False)
            return RANDOM.sample(["null", schema], 2), *RANDOM.choice([(value, shown), (None, None)])
        case "array" | "map":
            schema, value, shown = avro_type(registry, references, depth + 1)
            keys = [f"k{at}" for at in range(RANDOM.randint(0, 3))]
            if kind == "array":
                return {"type": kind, "items": schema}, [value] * len(keys), [shown] * len(keys)
            return {"type": kind, "values": schema}, dict.fromkeys(keys, value), dict.fromkeys(keys, shown)
    is_referenced = depth > 0 and RANDOM.random() < 0.5
    own = [] if is_referenced else references
    fields = {f"f{at}": avro_type(registry, own, depth + 1) for at in range(RANDOM.randint(1, 4))}
    schema = {"type": "record", "name": next(NAMES), "fields": [{"name": name, "type": it[0]} for name, it in fields.items()]}
    if is_referenced:
        register(registry, Schema(json.dumps(schema), "AVRO", own), references)
        schema = schema["name"]
    return schema, *({name: it[part] for name, it in fields.items()} for part in (1, 2))


def avro(registry):
    references = []
    schema, value, shown = avro_type(registry, references, 0)
    schema = {"type": schema} if isinstance(schema, str) else schema
    return AvroSerializer(registry, Schema(json.dumps(schema), "AVRO", references))(value, CONTEXT), shown


def json_type(registry, references, depth):
    scalars = {"boolean": RANDOM.random() < 0.5, "integer": integer(64), "number": fraction(), "string": text()}
    kind = RANDOM.choice(list(scalars) + ["array", "map", "object", "object"] * (depth < 3) + ["null", "ref"] * (0 < depth < 3))
    if kind in scalars:
        return {"type": kind}, scalars[kind]
    if kind == "object":
        fields = {f"f{at}": json_type(registry, references, depth + 1) for at in range(RANDOM.randint(1, 4))}
        properties, value = ({name: it[part] for name, it in fields.items()} for part in (0, 1))
        return {"type": kind, "properties": properties, "required": list(fields)}, value
    own = [] if kind == "ref" else references
    schema, value = json_type(registry, own, 3 if kind == "null" else depth + 1)
    match kind:
        case "ref":
            return {"$ref": register(registry, Schema(json.dumps(schema), "JSON", own), references)}, value
        case "null":
            return {"oneOf": [{"type": "null"}, schema]}, RANDOM.choice([None, value])
        case "array":
            return {"type": kind, "items": schema}, [value] * RANDOM.randint(0, 3)
    return {"type": "object", "additionalProperties": schema}, {text(): value}


def json_schema(registry):
    references = []
    schema, value = json_type(registry, references, 0)
    return JSONSerializer(Schema(json.dumps(schema), "JSON", references), registry)(value, CONTEXT), value


PROTOBUF_SCALARS = {
    FIELD.TYPE_BOOL: lambda: RANDOM.random() < 0.5,
    FIELD.TYPE_STRING: text,
    FIELD.TYPE_BYTES: lambda: RANDOM.randbytes(RANDOM.randint(0, 3)),
    FIELD.TYPE_UINT64: lambda: integer(63, is_signed=False),
    **dict.fromkeys([FIELD.TYPE_FLOAT, FIELD.TYPE_DOUBLE], fraction),
    **dict.fromkeys([FIELD.TYPE_INT32, FIELD.TYPE_SINT32, FIELD.TYPE_SFIXED32], lambda: integer(32)),
    **dict.fromkeys([FIELD.TYPE_INT64, FIELD.TYPE_SINT64, FIELD.TYPE_SFIXED64], lambda: integer(64)),
    **dict.fromkeys([FIELD.TYPE_UINT32, FIELD.TYPE_FIXED32], lambda: integer(32, is_signed=False)),
}


def define_message(file, message, name, depth):
    """Adds random fields. A declared type precedes the map entries, where Java and Python give it the same index."""
    inner = []
    if depth < 2:
        inner.append(f"{name}.{message.nested_type.add(name=next(NAMES)).name}")
        define_message(file, message.nested_type[0], inner[0], depth + 1)
    for number in sorted(RANDOM.sample(range(1, 300), RANDOM.randint(1, 5))):
        field = message.field.add(name=f"f{number}", number=number, label=FIELD.LABEL_OPTIONAL)
        kind = RANDOM.choice(["scalar", "scalar", "inner", "imported", "google"])
        if kind == "scalar" or kind == "inner" and not inner or kind == "imported" and not file.dependency[len(GOOGLE_TYPES) :]:
            field.type = RANDOM.choice(list(PROTOBUF_SCALARS))
        else:
            others = {"imported": ".Imported", "google": "." + RANDOM.choice(GOOGLE_TYPES).DESCRIPTOR.full_name}
            field.type, field.type_name = FIELD.TYPE_MESSAGE, others.get(kind) or inner[0]
        if (shape := RANDOM.random()) < 0.25:
            entry = message.nested_type.add(name=f"F{number}Entry", options={"map_entry": True})
            entry.field.add(name="key", number=1, label=field.label, type=RANDOM.choice([FIELD.TYPE_STRING, FIELD.TYPE_INT32]))
            entry.field.add(name="value", number=2, label=field.label, type=field.type, type_name=field.type_name or None)
            field.type, field.type_name = FIELD.TYPE_MESSAGE, f"{name}.{entry.name}"
        if shape < 0.5:
            field.label = FIELD.LABEL_REPEATED


def protobuf_value(field):
    """Returns a value for the message's constructor, and that value as JSON."""
    if field.message_type:
        return protobuf_message(field.message_type)
    value = PROTOBUF_SCALARS[field.type]()
    return value, encoded(value) if field.type == FIELD.TYPE_BYTES else value


def protobuf_message(descriptor):
    value, shown = {}, {}
    for field in descriptor.fields:
        if field.message_type and field.message_type.GetOptions().map_entry:
            # One entry, because the order of several is not defined.
            (key, _), (item, shown_item) = map(protobuf_value, field.message_type.fields)
            pair = {key: item}, {str(key): shown_item}
        elif field.is_repeated:
            items = [protobuf_value(field) for _ in range(RANDOM.randint(0, 2))]
            pair = [item for item, _ in items], [item for _, item in items]
        else:
            pair = (None, None) if field.message_type and RANDOM.random() < 0.3 else protobuf_value(field)
        value[field.name], shown[field.name] = pair
    return value, shown


def protobuf(registry):
    pool = descriptor_pool.DescriptorPool()
    imports = [pool.AddSerializedFile(it.DESCRIPTOR.file.serialized_pb).name for it in GOOGLE_TYPES]
    for name, messages in [("imported.proto", ["Imported"]), ("root.proto", ["First", "Second"])]:
        file = descriptor_pb2.FileDescriptorProto(name=name, syntax="proto3", dependency=imports)
        for message in messages:
            define_message(file, file.message_type.add(name=message), f".{message}", 0)
        imports.append(pool.AddSerializedFile(file.SerializeToString()).name)
    descriptor = pool.FindMessageTypeByName(RANDOM.choice(messages))
    descriptor = RANDOM.choice([descriptor, descriptor.nested_types[0]])
    of_message = message_factory.GetMessageClass(descriptor)
    value, shown = protobuf_message(descriptor)
    return ProtobufSerializer(of_message, registry)(of_message(**value), CONTEXT), shown, descriptor.full_name


def references_of(registry, schema):
    """Returns the names and texts of all references, the deepest first."""
    found = {}
    for reference in schema.references or []:
        referenced = registry.get_version(reference.subject, reference.version).schema
        found |= references_of(registry, referenced) | {reference.name: referenced.schema_str}
    return found


def case(format, write):
    registry = SchemaRegistryClient.new_client({"url": "mock://"})
    data, value, *message = write(registry)
    schema = registry.get_latest_version("t-value").schema
    references = list(references_of(registry, schema).items())
    return {"format": format, "text": schema.schema_str, "references": references, "bytes": list(data), "value": value, "message": message}


WRITERS = {"Avro": avro, "Protobuf": protobuf, "JsonSchema": json_schema}
json.dump([case(format, write) for format, write in WRITERS.items() for _ in range(int(sys.argv[2]))], sys.stdout)
