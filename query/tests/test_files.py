"""Columns, text indexes and exports, where they meet writes, deletion, damage and backups."""

import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import duckdb
import pyarrow.parquet
import pytest
from pyarrow.fs import S3FileSystem

from cluster import COMPACTED, FILES, started
from nodes import Refused, free_address, running, wait_until


def parts(cluster, pattern="*"):
    return sorted((cluster.nodes[0].data / "query").glob(pattern))


def stored_values(cluster):
    return [
        it
        for path in parts(cluster, "*-columns-*/*.parquet")
        for it in pyarrow.parquet.read_table(path)["_value"].to_pylist()
    ]


@pytest.mark.long
def test_no_record_is_missed_or_repeated_while_parts_are_built_and_merged(own_cluster):
    cluster = own_cluster
    cluster.topic("flow", partitions=2, config=FILES)
    written, names, mixed = 0, set(), 0
    while len(names) < 16:
        cluster.produce("flow", [{"value": {"n": written + at, "w": "word"}, "partition": at % 2} for at in range(50)])
        written += 50
        with ThreadPoolExecutor() as pool:
            for result in pool.map(
                cluster.sql, [f"select n from {it} order by n" for it in ("flow", "search(flow, 'word')")]
            ):
                assert result.rows == [[n] for n in range(written)]
                mixed += bool(result.from_log and result.from_files)
        names.update(parts(cluster, "[0-9]*"))
    assert mixed > 4 and len(parts(cluster)) < len(names)


@pytest.mark.long
def test_parts_with_older_types(cluster):
    cluster.topic("drift", [{"n": 1, "o": {"a": 1}, "late": None, "id": None}] * 19 + [{"id": 5}], config=FILES)
    cluster.await_files("drift")
    cluster.produce("drift", [{"value": {"n": 0.5, "o": {"b": "x"}, "late": True, "id": "u"}}] * 2)
    cluster.await_files("drift")
    result = cluster.sql("select sum(n), count(o.a), count(o.b), count(late) from drift")
    assert (result.rows, result.from_log) == ([[20, 19, 2, 2]], 0)
    result = cluster.sql("select distinct id from drift order by 1")
    assert (result.rows, result.from_log, len(result.warnings)) == ([["5"], ["u"], [None]], 20, 1)


@pytest.mark.long
def test_files_follow_deletion_compaction_and_their_settings(own_cluster):
    cluster = own_cluster
    cluster.topic("people", config=FILES)
    cluster.produce("people", [{"key": str(at % 2), "value": f"name v{at}"} for at in range(10)])
    cluster.await_files("people")

    def expect(first):
        left = [f"name v{at}" for at in range(first, 10)]
        for table in "people", "search(people, 'name')":
            assert cluster.sql(f"select _value from {table} order by 1").rows == [[it] for it in left]
            assert cluster.sql(f"select count(*) from {table}").rows == [[len(left)]]
        wait_until("the old files go", lambda: not old & set(parts(cluster)))
        wait_until("the new files", lambda: cluster.await_files("people") and stored_values(cluster) == left)

    old = set(parts(cluster))
    cluster.delete_records("people", 6)
    expect(6)
    old = set(parts(cluster))
    cluster.call("topic.configure", name="people", config=COMPACTED)
    wait_until("compaction", lambda: len(cluster.consume("people")) == 2)
    expect(8)
    cluster.call("topic.configure", name="people", config={"query.index": "false"})
    wait_until("no index", lambda: not parts(cluster, "*-index-*"))
    cluster.call("topic.delete", name="people")
    cluster.topic("people", ["other"], config=FILES)
    assert cluster.sql("select _value from people").rows == [["other"]]
    wait_until("only the new topic", lambda: stored_values(cluster) == ["other"])
    cluster.call("topic.configure", name="people", config={"retention.ms": "1000", "segment.ms": "500"})
    wait_until("retention", lambda: not parts(cluster))


@pytest.mark.parametrize("pattern", ["*/records.parquet", "*/manifest", "*/*.idx"])
@pytest.mark.long
def test_damaged_files_are_passed_over_and_built_again(own_cluster, pattern):
    cluster = own_cluster
    cluster.topic("frail", [{"n": at, "w": "word"} for at in range(1000)])
    cluster.await_files("frail", FILES)
    query = "select * from frail, (select count(*) as found from search(frail, 'word')) order by n"
    sound = cluster.sql(query)
    for path in parts(cluster, pattern):
        data = bytearray(path.read_bytes())
        data[len(data) // 3] ^= 1
        path.write_bytes(data[:100] if path.suffix == ".idx" else data)
    damaged = cluster.sql(query)
    assert damaged.rows == sound.rows and damaged.from_log
    wait_until("new files", lambda: cluster.sql(query).from_log == 0)


@pytest.mark.long
def test_files_survive_a_kill_and_are_built_for_a_restored_topic(own_cluster, tmp_path):
    cluster, node = own_cluster, own_cluster.nodes[0]
    cluster.topic("saved", [{"n": at} for at in range(100)], config=FILES)
    cluster.await_files("saved")
    cluster.run("backup", "create", "--store", tmp_path / "store", "--unencrypted-secrets")
    node.kill()
    node.start()
    node.wait_ready()
    assert cluster.sql("select * from saved").from_files == 100
    cluster.call("topic.delete", name="saved")
    cluster.run("backup", "restore", "latest", "--store", tmp_path / "store", "--topic", "saved")
    cluster.await_files("saved")
    result = cluster.sql("select sum(n) from saved")
    assert (result.rows, result.from_files) == ([[4950]], 100)


def test_words_phrases_and_fields_best_first(cluster):
    cluster.topic(
        "notes",
        [
            {"t": "cold tea and a very long story about COFFEE", "n": 7},
            {"t": "coffee coffee", "by": {"city": "Köln"}},
            {"t": "tea is cold"},
            "it's plain coffee",
        ],
    )
    cluster.produce("notes", [{"key": "k-1", "value": None, "headers": {"trace": "f" * 64}}])
    cluster.produce("notes", [{"value": '{"http.Price": 19.90}'}, {"value": r'["failed\ntimeout"]'}])
    expected = {
        "coffee": [1, 3, 0],
        "cold tea": [2, 0],
        '"cold tea"': [0],
        "t:coffee": [1, 0],
        "by.city:KÖLN": [1],
        "n:7": [0],
        "coffee -tea": [1, 3],
        "köln OR story": [1, 0],
        "it's": [3],
        "_key:k-1": [4],
        "f" * 64: [4],
        "coff": [],
        "(köln)OR\nstory": [1, 0],
        "timeout": [6],
        "story OR plain coffee": [3, 0],
        "cold story OR plain": [0],
        "plain:coffee": [3],
        "T:(tea story)": [0],
        "http.Price:19.90": [5],
        "_headers.trace:" + "f" * 64: [4],
        "-coffee": [2, 4, 5, 6],
        "(plain OR story) coffee": [3, 0],
    }

    def found(**fields):
        return cluster.call("topic.search", name="notes", **fields)

    assert [it["offset"] for it in found(text="coff")["records"]] == [3, 1, 0]
    for order in {"order": "best"}, {}:
        for text, offsets in expected.items():
            assert [it["offset"] for it in found(text=text, **order)["records"]] == offsets, text
            assert cluster.sql("select _offset from search(notes, $1)", parameter=[text]).rows == [
                [it] for it in offsets
            ], text
        cluster.await_files("notes", FILES)
    first = found(text="Coffee -none", limit=2)
    last = found(text="Coffee -none", cursor=first["next"])
    assert (first["words"], [it["offset"] for it in last["records"]], last["next"]) == (["coffee"], [0], None)
    assert len(found(text="coff", order="newest")["records"]) == 3
    assert cluster.sql("select _offset from search(notes, 'coffee') limit 1 offset 1").rows == [[3]]
    assert cluster.sql("select _offset from search(notes, 'coffee') where n = 7 limit 1").rows == [[0]]
    assert cluster.sql("select count(*) from search(notes, 'coffee') limit 1").rows == [[3]]
    for wrong in '"open', "cof*", "n:>5", "...", "(" * 100 + "a" + ")" * 100:
        with pytest.raises(Refused, match="the search"):
            found(text=wrong)


def test_a_limit_keeps_the_best_hit_when_parts_differ_in_length(cluster):
    cluster.topic("ranks", ["w " * 12 + "z " * 40 if at == 700 else "w " + "z " * (at % 6) for at in range(1000)])
    cluster.await_files("ranks", FILES)
    cluster.produce("ranks", [{"value": "y " * 5000}] * 200)
    assert cluster.sql("select _offset from search(ranks, 'w') limit 1").rows == [[700]]


def test_a_limit_keeps_a_long_record_in_the_last_block(cluster):
    cluster.topic("blocks", ["w " * 87] * 2 + ["w z"] * 300 + ["w " * 151, "null"] + ["z"] * 3000)
    for word, offset in ("w", 302), ("null", 303):
        assert cluster.sql(f"select _offset from search(blocks, '{word}') limit 1").rows == [[offset]]


@pytest.mark.long
def test_a_lost_keeper_is_replaced_and_erases_its_files_when_it_returns(tmp_path):
    with started(tmp_path, 3, "--node-lost-after", "20s") as cluster:
        cluster.topic("people", [f"name v{at}" for at in range(10)], config=FILES)
        keeper = cluster.await_files("people")
        old = list(keeper.data.glob("query/[0-9]*"))
        assert len(old) >= 2
        keeper.kill()
        cluster.nodes.sort(key=lambda node: node is keeper)
        query = "select _offset from search(people, 'name') order by 1"
        assert len(cluster.sql(query).rows) == 10
        assert cluster.await_files("people") is not keeper
        assert cluster.sql(query).from_files == 10
        cluster.delete_records("people", 8)
        keeper.start()
        keeper.wait_ready()
        for node in cluster.nodes:
            assert cluster.sql(query, node).rows == [[8], [9]]
        wait_until("the old files go", lambda: not any(path.exists() for path in old))


@pytest.mark.long
def test_parts_are_built_again_when_their_schema_arrives(own_cluster):
    own_cluster.topic("early", [b"\0\0\0\0\1\2"], config=FILES)
    own_cluster.await_files("early")
    own_cluster.register("any", "AVRO", {"type": "record", "name": "R", "fields": [{"name": "n", "type": "int"}]})
    assert own_cluster.sql("select n from early").rows == [[1]]
    wait_until("new files", lambda: own_cluster.sql("select n from early").from_files)


@pytest.fixture(scope="module")
def exported(cluster):
    values = [{"id": 2**62 + at, "o": {"tags": ["é"]}, "rare": at if at == 15_000 else None} for at in range(30_000)]
    cluster.topic("lake", values)
    return values


def test_duckdb_and_pyarrow_read_an_export(cluster, exported, tmp_path):
    assert json.loads(cluster.run("topic", "export", "lake", tmp_path, "--json"))["records"] == len(exported)
    assert pyarrow.parquet.read_table(tmp_path, columns=list(exported[0])).to_pylist() == exported
    assert duckdb.sql(f"select id, o, rare from '{tmp_path}/*.parquet'").fetchall() == [
        tuple(it.values()) for it in exported
    ]
    assert b"is not empty" in cluster.command("topic", "export", "lake", tmp_path).stderr
    cluster.topic("dry")
    cluster.run("topic", "export", "dry", tmp_path / "dry")
    assert pyarrow.parquet.read_table(tmp_path / "dry").shape == (0, 6)


@pytest.mark.long
def test_an_export_to_s3(cluster, exported, tmp_path):
    address = free_address()
    ports = [
        f"-{it}={free_address().split(':')[1]}"
        for part in ("master", "volume", "filer")
        for it in (f"{part}.port", f"{part}.port.grpc")
    ]
    flags = f"""server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.volumeSizeLimitMB=64
        -volume.max=100 -volume.minFreeSpace=0 -volume.preStopSeconds=0 -filer.localSocket=f.sock -s3 -s3.localSocket=s.sock
        -s3.port.iceberg=0 -s3.port={address.split(":")[1]} -s3.port.grpc={free_address().split(":")[1]}"""
    keys = {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret"}
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    with running(
        [os.environ["SEAWEEDFS"], *flags.split(), *ports], cwd=tmp_path, env=keys, stderr=subprocess.DEVNULL
    ) as server:
        s3 = S3FileSystem(
            access_key="key",
            secret_key="secret",
            region="us-east-1",
            endpoint_override=f"http://{address}",
            allow_bucket_creation=True,
        )
        wait_until("a bucket", lambda: not s3.create_dir("bucket"))
        cluster.environment |= keys
        cluster.run("topic", "export", "lake", "s3://bucket/lake", "--endpoint", f"http://{address}")
        assert (
            pyarrow.parquet.read_table("bucket/lake", filesystem=s3, columns=list(exported[0])).to_pylist() == exported
        )
        server.kill()


@pytest.mark.long
def test_a_linked_topic_is_read_through_its_tier(cluster, own_cluster, tmp_path):
    cluster.topic("cold", [{"n": number} for number in range(20_000)], partitions=2)
    own_cluster.call("link.create", **{"name": "old", "from": cluster.nodes[0].kafka, "topic": ["cold"]})
    own_cluster.call("tier.configure", store=str(tmp_path / "store"))
    wait_until("the topic is linked", lambda: own_cluster.call("link.list")["links"][0]["topics"])
    own_cluster.call(
        "topic.configure", name="cold", config={"remote.storage.enable": "true", "local.retention.ms": "1"}
    )
    wait_until("all is offloaded", lambda: own_cluster.call("tier.status")["topics"][0]["offloaded_records"] == 20_000)
    for condition in ["true", "_offset >= 77", "_timestamp > '2020-01-01'"]:
        query = f"select count(*), sum(n) from cold where {condition}"
        assert own_cluster.sql(query).rows == cluster.sql(query).rows
