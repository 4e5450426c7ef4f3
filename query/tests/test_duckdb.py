"""200 queries give DuckDB's answers, on five nodes of which one is killed.

DuckDB gets the records from librdkafka, which reads them with `read_committed`.
"""

import json
import random
import re
from datetime import datetime
from decimal import Decimal
from pathlib import Path

import duckdb
import pytest
from confluent_kafka import Producer

from cluster import COMPACTED, Result, started
from nodes import wait_until

START_MS = 1_767_225_600_000  # 2026-01-01
COLUMNS = {"query.columns": "true"}
WHERE = [
    "_partition = 2 and cents < 3000",
    "_partition in (0, 3) and _offset < 700",
    "_offset between 400 and 900",
    "_offset < 50 or _offset >= 9000 and id % 9 = 0",
    "_timestamp >= '2026-01-01T22:30:00Z'",
    "_timestamp < '2026-01-01T00:40:00.0005Z'",
    "_timestamp between '2026-01-01T05:00:00Z' and '2026-01-01T06:00:00Z'",
    "country = 'de' and status = 'failed'",
    "cents is null",
    "note like '%caf_ tea%'",
    "address.city = 'Köln' and not paid and weight > 15",
    "_key = 'c17'",
    "serial > 9000000000000000000",
    "coupon is not null",
    "_partition = 1 and id < 4000 or cents > 9900",
    "tags[2] = 'gift' and id % 3 = 0",
]
BY = ["country", "status", "_partition", "address.city", "cents % 7", "paid", "coupon", "length(note)", "left(_key, 2)"]
TOTAL = [
    "sum(cents)",
    "avg(weight)",
    "min(note)",
    "max(serial)",
    "count(distinct customer)",
    "stddev(weight)",
    "median(weight)",
    "sum(cents) filter (where paid)",
    "bool_and(paid)",
    "sum(distinct cents)",
    "count(address.zip)",
]


def order(chance, number):
    value = {
        "id": number,
        "serial": chance.getrandbits(63),
        "customer": f"c{chance.randrange(300)}",
        "country": chance.choice(["de", "fr", "us", "jp", None]),
        "status": chance.choice(["new", "sent", "failed", "returned"]),
        "cents": chance.randrange(10_000) if chance.random() < 0.97 else None,
        "weight": chance.random() * 20,
        "paid": chance.random() < 0.7,
        "note": " ".join(chance.choices(["café", "tea", "late", "日本", 'a "b"', "x\\y"], k=3)),
        "tags": chance.sample(["gift", "bulk", "rush"], chance.randrange(3)),
        "address": {"city": chance.choice(["Köln", "Lyon", "Osaka"]), "zip": chance.choice([None, 50667])},
    }
    if number > 40_000 and number % 20 == 0:
        value["coupon"] = chance.choice("AB")
    time = START_MS + number * 1000 + chance.randrange(600_000)
    return {
        "key": value["customer"],
        "value": value,
        "timestamp": time,
        "headers": {"via": chance.choice(["web", "app"])},
    }


def fill(cluster, chance):
    """Returns a producer with an open transaction, and the number of committed orders."""
    cluster.topic("orders", partitions=6)
    cluster.topic("customers", partitions=2, config=COMPACTED)
    producer = Producer(
        cluster.kafka({"transactional.id": "shop", "transaction.timeout.ms": 900_000, "compression.type": "lz4"})
    )
    producer.init_transactions()
    committed = 0
    for turn in range(21):
        producer.begin_transaction()
        cluster.produce("orders", [order(chance, turn * 4000 + at) for at in range(4000)], producer)
        values = [{"name": f"n{turn}-{at}", "tier": chance.randrange(4)} if at % 9 else None for at in range(100)]
        cluster.produce("customers", [{"key": f"c{chance.randrange(320)}", "value": it} for it in values], producer)
        if turn % 4 == 2:
            producer.abort_transaction()
        else:
            producer.commit_transaction()
            committed += 4000
    await_compaction(cluster)
    producer.begin_transaction()
    cluster.produce("orders", [order(chance, -at) for at in range(100)], producer)
    return producer, committed


def await_compaction(cluster):
    wait_until(
        "compaction", lambda: len(keys := [it.key() for it in cluster.consume("customers", 2)]) == len(set(keys))
    )


def update_customers(cluster, chance):
    """Each key then has several versions, until the lag of compaction is taken back."""
    lag = {"max.compaction.lag.ms": "3600000", "min.compaction.lag.ms": "3600000"}
    cluster.call("topic.configure", name="customers", config=lag)
    values = [{"name": f"u{at}", "tier": at % 4} if at % 7 else None for at in range(500)]
    cluster.produce("customers", [{"key": f"c{chance.randrange(320)}", "value": it} for it in values])


def load(cluster, duck, topic, partitions):
    path = cluster.folder / f"{topic}.jsonl"
    with path.open("w") as file:
        for it in cluster.consume(topic, partitions):
            own = {
                "_partition": it.partition(),
                "_offset": it.offset(),
                "_timestamp": it.timestamp()[1],
                "_key": it.key().decode(),
                "_value": it.value() and it.value().decode(),
                "_headers": json.dumps({name: value.decode() for name, value in it.headers() or []}),
            }
            print(json.dumps(own | json.loads(it.value() or "{}")), file=file)
    duck.sql(f"""create or replace table {topic} as select * replace (epoch_ms(_timestamp)::timestamptz as _timestamp)
                 from read_json('{path}', sample_size = -1)""")


def queries(chance):
    found = []
    for template in Path(__file__).with_name("queries.sql").read_text().splitlines()[1:] * 5:
        while True:
            query = template.format(
                where=f"({chance.choice(WHERE)})",
                by=chance.choice(BY),
                total=chance.choice(TOTAL),
                n=chance.randrange(1, 40),
            )
            if query not in found:
                break
        found.append(query)
    return found


def compare(result, duck, query):
    readers = {"timestamp": lambda text: datetime.fromisoformat(text).timestamp(), "numeric": Decimal}
    ours = [
        [readers[kind](it) if it and kind in readers else it for it, kind in zip(row, result.types, strict=True)]
        for row in result.rows
    ]
    theirs = duck.sql(query.replace("latest(customers)", "latest_customers")).fetchall()
    theirs = [[it.timestamp() if isinstance(it, datetime) else it for it in row] for row in theirs]
    if not re.search(r"order by [^()]*$", query):
        for rows in ours, theirs:
            rows.sort(key=lambda row: [str(it) for it in row])
    assert len(ours) == len(theirs) and not result.warnings, query
    for our, their in zip(ours, theirs, strict=True):
        if our != their:
            assert our == [
                pytest.approx(it, rel=1e-9) if kind == "double" else it
                for it, kind in zip(their, result.types, strict=True)
            ], query


def kill_during(cluster, victim, query):
    entry = next(node for node in cluster.living() if node is not victim)
    with cluster.post("/v1/sql", {"query": query}, entry) as answer:
        victim.kill()
        return Result(list(map(json.loads, answer)))


@pytest.mark.long
def test_answers_equal_those_of_duckdb(tmp_path):
    chance = random.Random(44)
    duck = duckdb.connect(config={"autoinstall_known_extensions": False})
    duck.sql("set TimeZone = 'UTC'")
    with started(tmp_path, 5, "--node-lost-after", "20s") as cluster:
        _open_transaction, committed = fill(cluster, chance)
        assert cluster.sql("select voters_min from system.topics where name = 'orders'").rows == [[3]]
        update_customers(cluster, chance)
        load(cluster, duck, "orders", 6)
        load(cluster, duck, "customers", 2)
        duck.sql("""create view latest_customers as select * from customers
                    qualify row_number() over (partition by _key order by _offset desc) = 1 and _value is not null""")
        assert duck.sql("select count(*) from orders").fetchall() == [(committed,)]
        results = []
        for number, query in enumerate(queries(chance)):
            if number == 40:
                for topic in "orders", "customers":
                    cluster.call("topic.configure", name=topic, config=COLUMNS)
            if number == 60:
                keeper = cluster.await_files("orders")
            if number == 80:
                cluster.await_files("customers")
                cluster.call("topic.configure", name="customers", config=COMPACTED | {"min.compaction.lag.ms": "0"})
                await_compaction(cluster)
                load(cluster, duck, "customers", 2)
            if number == 100:
                slow = "select sum(cents % (k + 1)) from orders, generate_series(1, 1000) as t(k)"
                result = kill_during(cluster, keeper, slow)
                compare(result, duck, slow)
                assert result.from_log and not result.from_files, "it started over on a node without files"
            if number == 160:
                assert cluster.await_files("orders") is not keeper
            results.append(cluster.sql(query, chance.choice(cluster.living())))
            compare(results[-1], duck, query)
        assert len(results) == 200 and sum(bool(it.rows) for it in results) > 190
        assert not any(it.from_files for it in results[:40])
        for some in results[60:100], results[160:]:
            assert sum(it.from_files > it.from_log for it in some) > 30
