"""The command line, its prompt, MCP, the system tables and the guide."""

import json
import os
import pty
import re
import select
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from nodes import LIMIT_S, MUSTER, ROOT, running, wait_until
from test_limits import ENDLESS


def test_output_formats(cluster):
    query = "select 9223372036854775807 as z, -1.5 as a, '=1' || chr(27) as t, null as t, array[1] as l"
    printed = {name: cluster.run("sql", query, "-o", name) for name in ("human", "json", "csv", "yaml")}
    assert printed["json"] == '{"z":9223372036854775807,"a":-1.5,"t":"=1\\u001b","t_":null,"l":[1]}\n'
    assert printed["csv"] == "z,a,t,t,l\n9223372036854775807,-1.5,'=1\x1b,,[1]\n"
    assert printed["yaml"].startswith("---\nz: 9223372036854775807\na: -1.5\n")
    assert "\x1b" not in printed["human"] and printed["human"].split()[-2:] == ["NULL", "[1]"]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_script_stops_at_its_first_error(cluster, encoding):
    script = "-- é\r\nselect 'é;' as a;\r\n  select b;\r\nselect 3"
    done = cluster.command("sql", "--json", input=script.encode(encoding))
    assert (done.returncode, done.stdout.decode()) == (2, '{"a":"é;"}\n')
    assert b"line 3, column 10" in done.stderr


def test_the_prompt_shows_progress_and_outlives_ctrl_c(cluster):
    ours, theirs = pty.openpty()

    def type_until(keys, expected):
        os.write(ours, keys.encode())
        seen = b""
        while not re.search(expected.encode(), seen, re.DOTALL):
            assert select.select([ours], [], [], LIMIT_S)[0], seen
            seen += os.read(ours, 4096)

    with running(
        ["setsid", "--ctty", MUSTER, "sql"],
        stdin=theirs,
        stdout=theirs,
        stderr=theirs,
        env=cluster.environment | {"TERM": "xterm"},
    ) as prompt:
        type_until("", "sql> ")
        type_until(f"{ENDLESS};\r", "working")
        type_until("\x03", "cancelled.*sql> ")
        wait_until("the query's end", lambda: not cluster.engines(), 10)
        type_until("select 6 *\r", r"\.\.\.> ")
        type_until("7;\r", r"42.*\(1 row.*sql> ")
        os.write(ours, b"\x04")
        assert prompt.wait(LIMIT_S) == 0


def test_an_agent_needs_no_permission_to_ask(cluster):
    hello = {"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": {"name": "test", "version": "1"}}
    with running(
        [MUSTER, "mcp"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=cluster.environment
    ) as server:
        for message in [
            {"id": 1, "method": "initialize", "params": hello},
            {"method": "notifications/initialized"},
            {
                "id": 2,
                "method": "tools/call",
                "params": {"name": "sql_query", "arguments": {"query": "select name from nodes"}},
            },
        ]:
            print(json.dumps({"jsonrpc": "2.0", **message}), file=server.stdin, flush=True)
        answer = next(it for it in map(json.loads, server.stdout) if it["id"] == 2)
        server.stdin.close()
    assert json.loads(answer["result"]["content"][0]["text"])["items"][1] == {"rows": [["node1"]]}


def test_system_tables_and_consoles(cluster):
    cluster.run("vm", "create", "web", "--wait")
    for number in range(1001):
        cluster.call("kv.put", key=f"k{number}", value=str(number))
    cluster.topic("queue", ["a", "b", "c"])
    consumer = Consumer(cluster.kafka({"group.id": "readers"}))
    consumer.commit(offsets=[TopicPartition("queue", 0, 1)], asynchronous=False)
    consumer.close()
    assert cluster.sql("select sum(value::bigint) from keys").rows == [[500_500]]
    assert cluster.sql("select name, lag from groups").rows == [["readers", 2]]
    assert cluster.sql("select vms.name, nodes.state from system.vms join nodes on vms.node = nodes.name").rows == [
        ["web", "ready"]
    ]
    wait_until("the console", lambda: cluster.sql("select _value from vm.web.console limit 1").rows)
    for (table,) in cluster.sql("show tables").rows:
        assert not cluster.sql(f"select * from {table}").warnings, table
    cluster.run("vm", "delete", "web")


def test_the_guide(own_cluster):
    """Runs its `sh` blocks. A `text` block after one is a part of the output."""
    node = own_cluster.nodes[0]
    environment = own_cluster.environment | {"PATH": f"{Path(MUSTER).parent}:{os.environ['PATH']}"}
    blocks = re.findall(r"```(sh|text)\n(.*?)```", (ROOT / "docs/guides/sql.md").read_text(), re.DOTALL)
    assert len(blocks) > 6
    printed = ""
    for kind, block in blocks:
        if kind == "text":
            assert block in printed
            continue
        script = block.replace("localhost:7400", node.api).replace("localhost:5432", node.postgres)
        printed = subprocess.check_output(
            ["bash", "-ec", script], env=environment, cwd=own_cluster.folder, stderr=subprocess.STDOUT, text=True
        )
