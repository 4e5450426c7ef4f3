"""From records to columns. Each case must give the same from the log and from Parquet files."""

import io
import json
import random
from datetime import UTC, date, datetime
from decimal import Decimal

import fastavro
import pytest

from cluster import FILES


def both_ways(cluster, topic, query):
    logged = cluster.sql(query)
    cluster.await_files(topic, FILES)
    stored = cluster.sql(query)
    assert (logged.from_files, stored.from_log) == (0, 0)
    assert (logged.columns, logged.rows, logged.warnings) == (stored.columns, stored.rows, stored.warnings)
    return logged


def test_bad_records_are_counted_and_named(cluster):
    bad = ["plain", '{"n": 9, "cut', "[1]", b'{"n": 9, "x": "\xff"}', "", '{"n":' + "[" * 100_000, '{"n": 9} {}']
    odd = [{"n": "5", "s": 7}, None, '\ufeff{"\\u006e": 1, "s": "a", "s": "b"}\r\n']
    cluster.topic("mixed", [{"n": 1, "s": "a"}, *bad, *odd])
    result = both_ways(cluster, "mixed", "select n, s from mixed")
    assert result.rows == [[1, "a"], *[[None, None]] * 7, [None, "7"], [None, None], [1, "b"]]
    assert result.warnings == [
        "mixed: in 1 record, `n` does not have its column's type, and is null (partition:offset 0:8)",
        "mixed: in 1 record, `s` does not have its column's type, and was read as text (partition:offset 0:8)",
        "mixed: in 7 records, the value is no JSON object, so its fields are null (partition:offset 0:1, 0:2, 0:3, ...)",
    ]
    assert cluster.sql("select _value ->> 'n' from mixed where _offset = 8").rows == [["5"]]


def test_numbers_stay_exact(cluster):
    values = [
        {"i": 2**63 - 1, "u": 2**64 - 1, "m": 2**53 + 1, "f": 0.9856906946328695},
        {"i": -(2**63), "u": 1, "m": 0.5, "f": 3},
    ]
    cluster.topic("numbers", values)
    result = both_ways(cluster, "numbers", "select i, u, m, f from numbers")
    assert result.types == ["bigint", "numeric", "numeric", "double"]
    assert [[Decimal(it) for it in row] for row in result.rows] == [list(it.values()) for it in values]


def test_names_keys_and_headers(cluster):
    cluster.topic("Shop-Events.v1")
    value = {"userId": 1, "user": {"fullName": "é"}, "_offset": "own", "a.b": 2, "Count": 3, "": 4}
    cluster.produce("Shop-Events.v1", [{"key": b"\0\1", "value": value, "headers": [("h", b"1"), ("h", b"2")]}])
    query = """select userId, user.fullName, _offset, _offset_, "a.b", count(count) over (), _key, _headers ->> 'h'
               from "Shop-Events.v1" order by USERID"""
    assert both_ways(cluster, "Shop-Events.v1", query).rows == [[1, "é", 0, "own", 2, 1, "\\x0001", "2"]]


def test_random_nested_values_come_back(cluster):
    chance = random.Random(7)

    def some(make):
        return None if chance.random() < 0.2 else make()

    def items(make):
        return [some(make) for _ in range(chance.randrange(4))]

    def line():
        return {
            "name": some(lambda: "ü" * chance.randrange(20)),
            "grid": some(lambda: items(lambda: items(chance.random))),
        }

    values = [some(lambda: items(line)) for _ in range(10_000)]
    texts = [json.dumps({"lines": it}) for it in values]
    for at in chance.sample(range(len(texts)), 500):
        texts[at], values[at] = texts[at][: chance.randrange(len(texts[at]))], None
    cluster.topic("nested", texts)
    result = both_ways(cluster, "nested", "select lines from nested")
    assert result.rows == [[it] for it in values]
    assert "in 500 records" in result.warnings[0]


def test_a_field_or_fraction_outside_of_the_first_sample(cluster):
    usual = {"n": 1, "refund": None, "o": {"a": 1}}
    odd = {15_000: {"n": 1.5, "seldom": True, "refund": 9, "o": {"a": 1, "b": 2}}, 15_001: usual | {"refund": 100}}
    cluster.topic("rare", [odd.get(at, usual) for at in range(30_000)])
    for query, value in {
        "_offset from rare where seldom": 15_000,
        "sum(n) from rare": 30_000.5,
        "max(refund) from rare": 100,
        "sum(refund) from rare": 109,
        "o from rare where _offset = 15000": {"a": 1, "b": 2},
        "count(*) from rare where o.b is null": 29_999,
    }.items():
        result = cluster.sql(f"select {query}")
        assert (result.rows, result.warnings) == ([[value]], []), query


def test_any_changed_byte_is_judged_as_by_another_parser(cluster):
    """Each follows enough regular records for the engine to take its shortcut."""
    usual = b'{"i":10,"skipped":"abcdefghijk","s":"abcdefghijk","k":20}'
    changed = [
        usual[:at] + bytes([byte]) + usual[at + 1 :] for at in range(len(usual)) for byte in b'0-"\\ ,}\x1f\x7f\xa2'
    ]
    values = [it for one in changed for it in [usual] * 35 + [one]]

    def expected(value):
        try:
            return [json.loads(value.decode()).get(name) for name in "is"]
        except ValueError:
            return [None, None]

    cluster.topic("flipped", values)
    assert cluster.sql("select i, s from flipped").rows == list(map(expected, values))


@pytest.mark.long
def test_a_thousand_sparse_fields_fit_into_little_memory(cluster):
    cluster.topic("wide", [{f"f{at % 1000}": "x"} for at in range(20_000)])
    assert len(both_ways(cluster, "wide", "select * from wide limit 1").columns) == 1006


def avro(schema, value):
    fastavro.schemaless_writer(out := io.BytesIO(), schema, value)
    return out.getvalue()


def test_avro_in_two_versions(cluster):
    types = {
        "id": "long",
        "at": {"type": "long", "logicalType": "timestamp-micros"},
        "day": {"type": "int", "logicalType": "date"},
        "price": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2},
        "labels": {"type": "map", "values": "int"},
    }
    first = {"type": "record", "name": "Sale", "fields": [{"name": name, "type": it} for name, it in types.items()]}
    second = first | {"fields": [*first["fields"], {"name": "next", "type": ["null", "Sale"], "default": None}]}
    one, two = (cluster.register("sales-value", "AVRO", it) for it in (first, second))
    cluster.topic("sales")
    assert ["price", "numeric(38, 2)"] in cluster.sql("describe sales").rows
    sale = {
        "id": 2**62 + 1,
        "at": datetime(2026, 1, 2, 3, 4, 5, 6, UTC),
        "day": date(1969, 12, 31),
        "price": Decimal("-0.50"),
        "labels": {"a": 1},
    }
    key = cluster.register("sales-key", "AVRO", '"string"') + avro("string", "k")
    records = [
        {"key": key, "value": one + avro(first, sale)},
        {"value": avro(second, sale | {"next": sale | {"id": 7}}), "headers": {"__value_schema_id": two}},
        {"value": one + b"\2"},
    ]
    cluster.produce("sales", records)
    result = both_ways(cluster, "sales", "select _key, next.id as later, id, at, day, price, labels ->> 'a' from sales")
    same = [2**62 + 1, "2026-01-02T03:04:05.000006Z", "1969-12-31", "-0.50", "1"]
    assert result.rows == [["k", None, *same], [None, 7, *same], [None] * 7]
    assert "does not fit schema" in result.warnings[0]


def test_protobuf_and_json_schema(cluster):
    text = """syntax = "proto3"; import "google/protobuf/timestamp.proto"; message Other { bool unused = 1; }
              message Hit { int64 id = 1; uint64 big = 2; repeated string tags = 3; google.protobuf.Timestamp at = 4; }"""
    ones = b"\xff" * 9 + b"\1"
    cluster.topic(
        "hits",
        [
            cluster.register("hits-value", "PROTOBUF", text)
            + b"\2\2\x08"
            + ones
            + b"\x10"
            + ones
            + b"\x1a\1a\x22\2\x08\1"
        ],
    )
    assert both_ways(cluster, "hits", "select * from hits").rows[0][4:-2] == [
        -1,
        str(2**64 - 1),
        ["a"],
        "1970-01-01T00:00:01Z",
    ]
    schema = {
        "type": "object",
        "properties": {"n": {"type": "number"}, "at": {"type": "string", "format": "date-time"}},
    }
    cluster.topic(
        "forms",
        [
            cluster.register("forms-value", "JSON", schema)
            + b'{"n": 1, "at": "2026-01-01T01:00:00+01:00", "extra": true}'
        ],
    )
    result = both_ways(cluster, "forms", "select n, at, extra from forms")
    assert (result.types, result.rows) == (["double", "timestamp", "boolean"], [[1, "2026-01-01T00:00:00Z", True]])


def test_latest_goes_by_offset_within_a_partition_and_by_time_between_them(cluster):
    cluster.topic("stock", partitions=2)
    written = [
        ("a", 0, 9, 1),
        ("a", 0, 2, 2),
        ("b", 0, 5, 3),
        ("b", 1, 4, 4),
        ("c", 1, 1, 5),
        ("c", 1, 2, None),
        (None, 0, 1, 6),
    ]
    cluster.produce(
        "stock",
        [
            {"key": key, "partition": where, "timestamp": time, "value": n and {"n": n}}
            for key, where, time, n in written
        ],
    )
    assert both_ways(cluster, "stock", "select _key, n from latest(stock) order by 1").rows == [["a", 2], ["b", 3]]
    assert cluster.sql("select _key from latest(stock) where n = 1 or _partition = 1").rows == []


def test_the_time_of_the_broker_counts_if_the_topic_says_so(cluster):
    cluster.topic("stamped", config={"message.timestamp.type": "LogAppendTime"})
    cluster.produce("stamped", [{"value": "x", "timestamp": 1}])
    ms = cluster.consume("stamped")[0].timestamp()[1]
    assert cluster.sql("select _timestamp::bigint from stamped where _timestamp > now() - interval '1 hour'").rows == [
        [ms]
    ]


def avro_topic(cluster, topic, types, rows):
    schema = {"type": "record", "name": "Row", "fields": [{"name": name, "type": it} for name, it in types.items()]}
    head = cluster.register(f"{topic}-value", "AVRO", schema)
    cluster.topic(topic, [head + avro(schema, dict(zip(types, row, strict=True))) for row in rows])


def test_a_union_of_numbers_and_the_end_of_time(cluster):
    types = {"v": ["null", "int", "double"], "until": {"type": "long", "logicalType": "timestamp-millis"}}
    avro_topic(cluster, "rates", types, [(9, 253_402_300_799_000), (100, 0), (10.5, 0)])
    result = both_ways(cluster, "rates", "select v, v > 20, until > now() from rates order by v")
    assert (result.rows, result.warnings) == ([["9", False, True], ["10.5", False, False], ["100", True, False]], [])
    assert cluster.sql("select min(v), max(v), max(until) from rates").rows == [["9", "100", "9999-12-31T23:59:59Z"]]
    avro_topic(cluster, "large", {"v": ["long", "double"]}, [(2**53 + 1,), (2**53,), (99.5,)])
    query = f"select max(v), count(*) filter (where v = '{2**53}'), count(*) filter (where v <> ''), min(v::text) as t from large"
    assert cluster.sql(query).rows == [[str(2**53 + 1), 1, 3, str(2**53)]]


def test_a_field_that_was_renamed_twice_gets_a_warning(cluster):
    records = []
    for name, aliases in ("a", []), ("b", ["a"]), ("c", ["b"]):
        schema = {"type": "record", "name": "Row", "fields": [{"name": name, "type": "long", "aliases": aliases}]}
        records.append(cluster.register("twice-value", "AVRO", schema) + avro(schema, {name: 1}))
    cluster.topic("twice", records)
    result = both_ways(cluster, "twice", "select sum(c) from twice")
    assert result.rows == [[2]] and "in 1 record, a field of the latest schema is missing" in result.warnings[0]


def test_the_rows_of_kafka_connect_get_their_types(cluster):
    logical = "org.apache.kafka.connect.data."
    fields = [
        {"field": "price", "type": "bytes", "name": f"{logical}Decimal", "parameters": {"scale": "2"}},
        {"field": "day", "type": "int32", "name": f"{logical}Date"},
    ]
    schema = {"type": "struct", "fields": fields}
    cluster.topic("tickets", [{"schema": schema, "payload": {"price": it, "day": 1}} for it in ("Dzw=", "/w==")])
    assert both_ways(cluster, "tickets", "select price, day, payload.price from tickets").rows == [
        ["39.00", "1970-01-02", "Dzw="],
        ["-0.01", "1970-01-02", "/w=="],
    ]


def test_only_a_nan_is_null_in_its_record(cluster):
    cluster.topic("readings", [{"c": it, "n": 1} for it in (1.5, float("nan"), float("-inf"))])
    result = both_ways(cluster, "readings", "select sum(c), sum(n) from readings")
    assert result.rows == [[1.5, 3]] and "in 2 records, `c` is NaN" in result.warnings[0]


def test_the_sample_does_not_decide_what_a_name_means(cluster):
    cluster.topic("steps", [{"id": at, **({"state": "x"} if at == 15_000 else {})} for at in range(30_000)])
    cluster.topic("changes", [{"before": None, "after": {"id": 1}, "id": 1, "state": "x"}])
    query = "select count(*) from changes c where exists (select 1 from steps s where s.id = c.id and state = 'x')"
    assert cluster.sql(query).rows == [[0]]
    assert both_ways(
        cluster, "changes", "select max(coalesce(before.id, after.id)), sum(before.id) from changes"
    ).rows == [[1, None]]
