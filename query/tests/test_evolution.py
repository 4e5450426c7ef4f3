"""After compatible changes of a schema, a query sees each record as the format's own reader does with the latest one."""

import base64
import copy
import io
import json
import os
import random

import fastavro
import jsonschema
import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

LONG_SEEDS = 40 if os.environ.get("FULL") == "1" else 4
SEEDS = range(LONG_SEEDS if os.environ.get("TEST_LONG") else 1)


def evolve(cluster, topic, chance, kind, schema, changes, text_of, write):
    """Makes each change once, in a random order, with two records in each version. Returns the last schema and all records."""
    records = []
    for number, change in enumerate([None, *chance.sample(changes, len(changes))]):
        schema = copy.deepcopy(schema)
        if change:
            change(schema, f"new{number}")
        head = cluster.register(f"{topic}-value", kind, text_of(schema))
        records += [(schema, head, write(schema)) for _ in range(2)]
    return schema, records


def selected(cluster, topic, names):
    result = cluster.sql(f"select {', '.join(names)} from {topic} order by _offset")
    assert result.warnings == []
    return [dict(zip(names, row, strict=True)) for row in result.rows]


def has(found, expected):
    """Whether a value has all that is expected. Structs also keep the fields of earlier versions."""
    if isinstance(expected, dict):
        return isinstance(found, dict) and all(has(found.get(name), it) for name, it in expected.items())
    if isinstance(expected, list):
        return len(found) == len(expected) and all(map(has, found, expected))
    return found == (base64.b64encode(expected).decode() if isinstance(expected, bytes) else expected)


def assert_same(rows, expected):
    for row, record in zip(rows, expected, strict=True):
        assert has(row, record), (row, record)


def avro_value(chance, kind):
    if isinstance(kind, list):
        return avro_value(chance, chance.choice(kind))
    if isinstance(kind, str):
        number = chance.randrange(-99, 99)
        return {"null": None, "string": f"é{number}", "bytes": b"b", "float": number / 4, "double": number / 8}.get(
            kind, number
        )
    if kind["type"] == "array":
        return [avro_value(chance, kind["items"]) for _ in range(chance.randrange(3))]
    if kind["type"] == "enum":
        return chance.choice(kind["symbols"])
    return {it["name"]: avro_value(chance, it["type"]) for it in kind["fields"]}


def avro_changes(record_of):
    """The first four fields keep their positions."""

    def retype(at, kind):
        return lambda schema, _: record_of(schema)["fields"][at].update(type=kind)

    def add(**field):
        return lambda schema, name: record_of(schema)["fields"].insert(4, {"name": name, **field})

    def rename(schema, name):
        field = record_of(schema)["fields"][0]
        field.update(name=name, aliases=[field["name"]])

    return [
        rename,
        retype(0, "long"),
        retype(1, "double"),
        retype(2, "string"),
        retype(3, ["null", "string"]),
        add(type="long", default=7),
        add(type=["null", "string"], default=None),
        add(type={"type": "array", "items": "int"}, default=[1]),
        lambda schema, _: record_of(schema).update(
            fields=[it for it in record_of(schema)["fields"] if it["name"] != "old"]
        ),
    ]


@pytest.mark.parametrize("seed", SEEDS)
def test_avro(cluster, seed):
    chance, topic = random.Random(seed), f"avro{seed}"

    def record(name, **more):
        types = {"n": "int", "x": chance.choice(["int", "float"]), "raw": "bytes", "s": "string", **more, "old": "int"}
        return {"type": "record", "name": name, "fields": [{"name": name, "type": it} for name, it in types.items()]}

    def type_of(schema, name):
        return next(it["type"] for it in schema["fields"] if it["name"] == name)

    def write(schema):
        fastavro.schemaless_writer(out := io.BytesIO(), schema, avro_value(chance, schema))
        return out.getvalue()

    first = record(
        "Row", lines={"type": "array", "items": record("Line")}, state={"type": "enum", "name": "S", "symbols": ["A"]}
    )
    changes = [
        *avro_changes(lambda schema: schema),
        *avro_changes(lambda schema: type_of(schema, "lines")["items"]),
        lambda schema, name: type_of(schema, "state")["symbols"].append(name),
    ]
    latest, records = evolve(cluster, topic, chance, "AVRO", first, changes, json.dumps, write)
    cluster.topic(topic, [head + data for _, head, data in records])
    expected = [fastavro.schemaless_reader(io.BytesIO(data), schema, latest) for schema, _, data in records]
    assert_same(selected(cluster, topic, list(expected[0])), expected)


def proto_text(messages):
    def body(fields):
        return " ".join(f"{kind} {name} = {number};" for number, (name, kind) in fields.items())

    return 'syntax = "proto3"; ' + " ".join(f"message {name} {{ {body(fields)} }}" for name, fields in messages.items())


def proto_class(messages):
    file = descriptor_pb2.FileDescriptorProto(name="row.proto", syntax="proto3")
    for message, fields in messages.items():
        described = file.message_type.add(name=message)
        for number, (name, kind) in fields.items():
            *repeated, kind = kind.split()
            typed = {"type_name": f".{kind}"} if kind in messages else {"type": f"TYPE_{kind.upper()}"}
            described.field.add(
                name=name, number=number, label="LABEL_REPEATED" if repeated else "LABEL_OPTIONAL", **typed
            )
    return message_factory.GetMessageClass(descriptor_pool.DescriptorPool().Add(file).message_types_by_name["Row"])


def proto_values(message):
    def plain(value):
        return proto_values(value) if hasattr(value, "DESCRIPTOR") else value

    values = {it: getattr(message, it.name) for it in message.DESCRIPTOR.fields}
    return {it.name: list(map(plain, value)) if it.is_repeated else plain(value) for it, value in values.items()}


@pytest.mark.parametrize("seed", SEEDS)
def test_protobuf(cluster, seed):
    chance, topic = random.Random(seed), f"proto{seed}"

    def value(messages, kind):
        if kind.startswith("repeated "):
            return [value(messages, kind.split()[1]) for _ in range(chance.randrange(3))]
        if kind in messages:
            return {name: value(messages, it) for name, it in messages[kind].values()}
        return {"string": chance.choice(["", "é"]), "bytes": b"b", "double": 0.5}.get(kind, chance.randrange(-2, 3))

    def changes(message):
        return [
            lambda it, name: it[message].update({1: (name, it[message][1][1])}),
            lambda it, _: it[message].update({1: (it[message][1][0], "int64")}),
            lambda it, _: it[message].update({2: ("raw", "string")}),
            lambda it, _: it[message].pop(3),
            lambda it, name: it[message].update({5: (name, "double")}),
            lambda it, name: it[message].update({6: (name, "repeated string")}),
        ]

    def write(messages):
        return proto_class(messages)(**value(messages, "Row")).SerializeToString()

    fields = {1: ("n", "int32"), 2: ("raw", "bytes"), 3: ("old", "string")}
    first = {"Row": {**fields, 4: ("lines", "repeated Line")}, "Line": dict(fields)}
    latest, records = evolve(
        cluster, topic, chance, "PROTOBUF", first, changes("Row") + changes("Line"), proto_text, write
    )
    cluster.topic(topic, [head + b"\0" + data for _, head, data in records])
    expected = [proto_values(proto_class(latest).FromString(data)) for _, _, data in records]
    assert_same(selected(cluster, topic, list(expected[0])), expected)


@pytest.mark.parametrize("seed", SEEDS)
def test_json_schema(cluster, seed):
    chance, topic = random.Random(seed), f"json{seed}"

    def value(schema):
        kind = schema["type"] if isinstance(schema["type"], str) else chance.choice(schema["type"])
        if kind == "object":
            return {
                name: value(it)
                for name, it in schema["properties"].items()
                if name in schema["required"] or chance.random() < 0.8
            }
        return {"null": None, "integer": chance.randrange(99), "number": chance.random(), "string": "é"}[kind]

    def closed(**more):
        properties = {"n": {"type": "integer"}, "s": {"type": "string"}, **more}
        return {"type": "object", "properties": properties, "required": ["n", "s"], "additionalProperties": False}

    def changes(part):
        return [
            lambda it, _: part(it)["properties"]["n"].update(type="number"),
            lambda it, _: part(it)["properties"]["s"].update(type=["string", "null"]),
            lambda it, _: part(it)["required"].remove("n"),
            lambda it, name: part(it)["properties"].update({name: {"type": "integer"}}),
        ]

    all_changes = changes(lambda it: it) + changes(lambda it: it["properties"]["o"])
    latest, records = evolve(cluster, topic, chance, "JSON", closed(o=closed()), all_changes, json.dumps, value)
    cluster.topic(topic, [head + json.dumps(record).encode() for _, head, record in records])
    for _, _, record in records:
        jsonschema.validate(record, latest)
    expected = [dict.fromkeys(latest["properties"]) | record for _, _, record in records]
    assert_same(selected(cluster, topic, list(latest["properties"])), expected)
