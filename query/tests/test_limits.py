"""Wrong queries, limits and rights."""

import contextlib
import json
import os
import signal

import pytest

from cluster import FILES, started
from nodes import Refused, wait_until

ENDLESS = "select max(value % 7) from generate_series(1, 9000000000000000)"
BIG = "(values (1, 9223372036854775807), (1, 1)) as t(g, x)"
REFUSED = {
    "select 1,\n  nothing from muster.events": "no column nothing.*line 2, column 3",
    "select * from muster.event": "line 1, column 15.*did you mean `muster.events`",
    "select lenght('a')": "lenght.*line 1, column 8",
    "select 'é' from from x y": "syntax error.*line 1, column",
    "select (1": "syntax error.*line 1, column 10",
    "select 1; select 2": "one statement",
    "select $2": "has 0 parameters",
    f"select * from (select u.*, -g as g from {BIG}, (select 1) u order by g + 0 limit 1) y": "another name",
    "select 1 / 0": "zero",
    "select 1 except all select 1": "not supported",
    "select * from muster.events tablesample bernoulli(1)": "not supported",
    "select to_char(now(), 'YYYY')": "strftime",
    "select 'private'::int": "private",
    f"select -(-x - 1) from {BIG}": "64-bit",
    f"select -((-2147483647 - g)::int) from {BIG}": "does not fit",
    f"select sum(x) from {BIG}": "64-bit",
    f"select sum(x) from {BIG} group by g": "64-bit",
    f"select sum(x) over () from {BIG}": "64-bit",
    f"select x + 1 from {BIG}": "64-bit",
    f"select g from {BIG} where x * 2 < 0": "64-bit",
    "select " + "(" * 51 + "1" + ")" * 51: "limit of 50 levels",
    "select " + "- " * 20_000 + "1": "limit of 50 levels",
    "select 1" + "+1" * 30_000: "limit",
    "select '" + "x" * 66_000 + "'": "at most 64",
    "select repeat('x', 4000000)": "limit of 3 MiB",
    "select array_agg(repeat(value::text, 1000)) from generate_series(1, 100000000)": "limit of 256 MiB",
    "select length(repeat('xxxxxxxxxx', 200000000))": "limit of 256 MiB",
}


@pytest.mark.parametrize("query", REFUSED, ids=lambda it: it[:40])
def test_a_wrong_query_is_told_why(cluster, query):
    with pytest.raises(Refused, match=REFUSED[query]):
        cluster.sql(query, timeout_s=60)
    assert cluster.sql("select " + "(" * 50 + "1" + ")" * 50).rows == [[1]]
    assert "private" not in cluster.nodes[0].log.read_text()


def test_no_statement_touches_a_file_or_changes_anything(cluster, tmp_path):
    (path := tmp_path / "a.csv").write_text("a\n1\n")
    for query in [
        f"select * from '{path}'",
        f"select * from 'http://{cluster.nodes[0].api}/openapi.json'",
        f"select * from read_csv('{path}')",
        f"create external table t stored as csv location '{path}'",
        f"copy (select 1) to '{tmp_path}/b.csv'",
        f"explain analyze copy (select 1) to '{tmp_path}/b.csv'",
        "select 1 into t",
        "delete from muster.events",
        "with d as (delete from muster.events returning 1) select * from d",
        "set datafusion.execution.batch_size = 1",
    ]:
        with pytest.raises(Refused, match="invalid_argument|not_found"):
            cluster.sql(query)
    assert list(tmp_path.iterdir()) == [path]


def test_a_query_ends_with_its_time_its_caller_and_its_process(cluster):
    with pytest.raises(Refused, match="longer than its limit of 1"):
        cluster.sql(ENDLESS, timeout_s=1)
    wait_until("no engine", lambda: not cluster.engines())
    with cluster.post("/v1/sql", {"query": ENDLESS}):
        assert cluster.engines()
    wait_until("no engine", lambda: not cluster.engines(), 10)
    with cluster.post("/v1/sql", {"query": ENDLESS}) as answer:
        os.kill(*cluster.engines(), signal.SIGKILL)
        assert b"process has died" in answer.read()
    result = cluster.sql("select * from generate_series(1, 9000000000000000)", limit=2)
    assert (result.rows, result.truncated) == ([[1], [2]], True)


def test_a_caller_sees_only_what_the_roles_allow(own_cluster):
    cluster = own_cluster
    schema = cluster.register(
        "hr-value", "AVRO", {"type": "record", "name": "R", "fields": [{"name": "wage", "type": "int"}]}
    )
    for name in "shop-a", "hr":
        cluster.topic(name, [{"n": 1}, schema + b"\2"], config=FILES)
        cluster.call("kv.put", key=name, value="v")
    cluster.await_files("shop-a")
    cluster.require_logins()
    token = json.loads(cluster.run("api-token", "create", "shop", "--role", "viewer:shop-", "--json"))["token"]
    for query in [
        "select name from topics",
        "select key from keys",
        "select relname from pg_class where relnamespace = 2200",
        "select distinct table_name from information_schema.columns where table_schema = 'public'",
    ]:
        assert cluster.sql(query, token=token).rows == [["shop-a"]], query
    for table in (
        "hr",
        "hs",
        "public.hr",
        "latest(hr)",
        "search(hr, '1')",
        "muster.audit",
        "muster.events",
        "(select (select max(n) from hr))",
    ):
        for verb in "select * from", "explain select * from":
            with pytest.raises(Refused, match="permission_denied"):
                cluster.sql(f"{verb} {table}", token=token)
    assert "wage" in cluster.sql('select * from "shop-a"').columns
    limited = cluster.sql('select * from "shop-a"', token=token)
    assert "wage" not in str([limited.columns, limited.rows]) and "no schema that you may read" in limited.warnings[0]
    wait_until(
        "the audit trail", lambda: cluster.sql("select 1 from muster.audit where _value like '%sql.query%'").rows
    )
    assert not cluster.sql("select reason from muster.audit where reason like '%select%'").rows
    with cluster.post("/v1/sql", {"query": ENDLESS}, token=token) as answer:
        cluster.run("api-token", "revoke", "shop")
        assert b"unauthenticated" in answer.read()


@pytest.mark.long
def test_callers_that_do_not_read_give_way(cluster):
    with contextlib.ExitStack() as stalled:
        for _ in range(4):
            query = "select repeat('x', 1000) from generate_series(1, 100000000)"
            stalled.enter_context(cluster.post("/v1/sql", {"query": query}))
        large = "select repeat('x', 1000) from generate_series(1, 50000)"
        assert len(wait_until("a turn", lambda: cluster.sql(large)).rows) == 50_000


@pytest.mark.long
def test_a_short_query_does_not_wait_for_long_ones(cluster):
    with contextlib.ExitStack() as running:
        for _ in range(4):
            running.enter_context(cluster.post("/v1/sql", {"query": ENDLESS}))
        assert cluster.sql("select 1").rows == [[1]]
        assert len(cluster.engines()) >= 4


@pytest.mark.long
def test_a_query_fails_without_a_majority_or_before_an_upgrade_is_complete(tmp_path):
    with started(tmp_path / "three", 3) as cluster:
        for node in cluster.nodes[1:]:
            node.kill()
        assert cluster.command("sql", "select 1", "--timeout", "3").returncode == 1
    with started(tmp_path / "old", 1, "--cluster-version-max", "3") as cluster:
        with pytest.raises(Refused, match="unsupported_version"):
            cluster.sql("select 1")
        with pytest.raises(Refused, match="unsupported_version"):
            cluster.topic("early", config=FILES)
