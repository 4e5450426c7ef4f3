"""Measures queries and searches beside DuckDB, and what they cost producers. docs/performance.md has the figures."""

import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from statistics import median

import duckdb

from cluster import FILES, SqlCluster, started
from nodes import wait_until

ROUNDS = 5
PARTITIONS = 4
QUERIES = {
    "sum by country": "select country, sum(cents) from {} group by 1 order by 1",
    "filtered count": "select count(*) from {} where status = 'failed' and cents > 5000",
    "top customers": "select customer, sum(cents) s from {} group by 1 order by s desc, 1 limit 10",
    "text pattern": "select count(*) from {} where note like '%w4711 %'",
}


def timed(work: Callable[[], object]) -> float:
    began = time.perf_counter()
    work()
    return time.perf_counter() - began


def medians(*works: Callable[[], object]) -> list[float]:
    """They take turns."""
    return [median(times) for times in zip(*([timed(work) for work in works] for _ in range(ROUNDS)), strict=True)]


def generate(folder: Path, records: int) -> None:
    """The words of the notes have a skewed distribution, like those of a language."""
    words = " || ".join(f"'w' || pow(50000, hash(i * 8 + {at}) % 100000 / 1e5)::int || ' '" for at in range(4))
    for part in range(PARTITIONS):
        duckdb.sql(f"""copy (
            select i as id, hash(i * 8 + 4) % 100000 as customer, 'c' || hash(i * 8 + 5) % 30 as country,
                ['new', 'paid', 'sent', 'failed'][1 + (hash(i * 8 + 6) % 4)::int] as status,
                hash(i * 8 + 7) % 10000 as cents, {words} as note
            from range({part}, {records}, {PARTITIONS}) t(i)) to '{folder}/{part}.jsonl' (format json)""")


def load(cluster: SqlCluster, topic: str, folder: Path, part: int) -> None:
    command = ["kcat", "-P", "-b", cluster.nodes[0].kafka, "-t", topic, "-p", str(part), "-X", "acks=all"]
    subprocess.run([*command, "-l", folder / f"{part}.jsonl"], check=True)


def compare(cluster: SqlCluster, source: str, theirs: str) -> None:
    for name, query in QUERIES.items():
        ours = partial(cluster.sql, query.format("orders"))
        duck = partial(lambda text: duckdb.sql(text).fetchall(), query.format(theirs))
        assert list(map(tuple, ours().rows)) == duck(), name
        our_s, their_s = medians(ours, duck)
        print(
            f"{source}, {name}: muster {our_s:.3f} s, DuckDB {their_s:.3f} s, speed {their_s / our_s:.2f}", flush=True
        )


def build(cluster: SqlCluster, setting: str) -> None:
    took_s = timed(partial(cluster.await_files, "orders", {setting: "true"}, 3600))
    print(f"{setting}: built in {took_s:.0f} s", flush=True)


def queries(cluster: SqlCluster, folder: Path) -> None:
    cluster.topic("orders", partitions=PARTITIONS)
    for part in range(PARTITIONS):
        load(cluster, "orders", folder, part)
    compare(cluster, "log", f"read_json('{folder}/*.jsonl')")
    build(cluster, "query.index")
    scan = partial(cluster.sql, "select count(*) from orders where _value ilike '%w4711 %'")
    for text in "w4711", "w2", '"w100 w200"', "w4711 status:failed":
        search = partial(cluster.call, "topic.search", name="orders", text=text)
        assert search()["records"]
        search_s, scan_s = medians(search, scan)
        print(f"search {text}: {search_s:.3f} s, scan {scan_s:.2f} s, 1/{scan_s / search_s:.0f}", flush=True)
    build(cluster, "query.columns")
    compare(cluster, "columns", f"read_parquet('{cluster.nodes[0].data}/query/*/*.parquet')")
    print(cluster.run("topic", "files", "orders"), end="")


@contextmanager
def a_query(cluster: SqlCluster) -> Iterator[None]:
    stop = threading.Event()

    def keep_asking() -> None:
        while not stop.is_set():
            cluster.sql(QUERIES["sum by country"].format("orders"))

    with ThreadPoolExecutor() as pool:
        asking = pool.submit(keep_asking)
        try:
            yield
        finally:
            stop.set()
        asking.result()


@contextmanager
def a_build(cluster: SqlCluster) -> Iterator[None]:
    cluster.call("topic.configure", name="orders", config=FILES)
    wait_until("a build", cluster.engines)
    yield
    cluster.call("topic.configure", name="orders", config=dict.fromkeys(FILES, "false"))
    wait_until("its end", lambda: not cluster.engines() and not any(cluster.folder.glob("*/query/*")))


def producers(cluster: SqlCluster, folder: Path) -> None:
    cluster.topic("orders", partitions=PARTITIONS)
    load(cluster, "orders", folder, 0)
    cluster.topic("written", partitions=PARTITIONS, config={"retention.bytes": "200000000"})

    def terms() -> set[tuple[int, int]]:
        return {(it["group"], it["term"]) for node in cluster.call("group.list")["nodes"] for it in node["groups"]}

    produce = partial(load, cluster, "written", folder, 1)
    produce()
    before = terms()
    for other in a_query, a_build:
        ratios = []
        for _ in range(ROUNDS + 4):
            alone_s = timed(produce)
            with other(cluster):
                ratios.append(alone_s / timed(produce))
        spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
        print(f"producer beside {other.__name__}: throughput {median(ratios):.2f} ({spread})", flush=True)
    assert not terms() - before, "there was an election"
    print("no election")


def main(records: str = "20000000", only: str = "") -> None:
    duckdb.sql("set enable_progress_bar = false")
    with tempfile.TemporaryDirectory() as name:
        generate(folder := Path(name), int(records))
        print(
            f"{records} records, {sum(it.stat().st_size for it in folder.iterdir())} bytes, DuckDB {duckdb.__version__}"
        )
        for part, nodes in (queries, 1), (producers, 3):
            if only in part.__name__:
                with tempfile.TemporaryDirectory() as data, started(Path(data), nodes) as cluster:
                    part(cluster, folder)


if __name__ == "__main__":
    main(*sys.argv[1:])
