"""Generated queries give PostgreSQL's answer, or an error, or a warning."""

import json
import math
import os
import random
import subprocess
from datetime import UTC, date, datetime, time
from decimal import Decimal
from pathlib import Path

import psycopg
import pytest

import generated
from nodes import Refused, free_address, running, wait_until

PROGRAMS = Path(os.environ["POSTGRESQL"])
QUERIES = int(os.environ.get("TEST_QUERIES", "3000" if os.environ.get("TEST_LONG") else "60"))
COLUMNS = """id bigint, i bigint, j bigint, f float, s text, u text, b bool, day text, at text, tags text[], o jsonb"""

pytestmark = pytest.mark.skipif(not PROGRAMS.exists(), reason="needs scripts/setup --references")


@pytest.fixture
def postgresql(tmp_path):
    # PostgreSQL refuses to run as root.
    as_user = ["unshare", "--user", "--map-user=1000"] if os.geteuid() == 0 else []
    options = ["--no-sync", "--locale=C.UTF-8", "--auth=trust", "--username=test"]
    subprocess.run([*as_user, PROGRAMS / "initdb", *options, tmp_path / "data"], check=True, capture_output=True)
    host, port = free_address().split(":")
    server = [
        *as_user,
        PROGRAMS / "postgres",
        "-D",
        tmp_path / "data",
        "-h",
        host,
        "-p",
        port,
        "-k",
        "",
        "-c",
        "timezone=UTC",
    ]

    def connect():
        try:
            return psycopg.connect(host=host, port=port, user="test", dbname="postgres", autocommit=True)
        except psycopg.OperationalError as error:
            raise Refused(error) from None

    with running(server, stderr=subprocess.DEVNULL), wait_until("PostgreSQL", connect) as connection:
        yield connection


def is_same(one, other):
    """Types may differ: a date plus whole days stays a date in muster, and an average is a double."""
    if all(isinstance(it, int | float | Decimal) for it in (one, other)):
        return math.isclose(one, other, rel_tol=1e-12, abs_tol=1e-12)
    if all(isinstance(it, date) for it in (one, other)):
        one, other = (
            (it if isinstance(it, datetime) else datetime.combine(it, time())).replace(tzinfo=UTC)
            for it in (one, other)
        )
    return one == other


def answer(connection, query):
    try:
        return [value for (value,) in connection.execute(query)]
    except psycopg.Error as error:
        print(f"{query}: {str(error)[:200]}")
        return None


def test_generated_queries(cluster, postgresql):
    chance = random.Random(int(os.environ.get("TEST_SEED", "1")))
    rows = [generated.row(chance, number) for number in range(30)]
    cluster.topic("generated", rows)
    postgresql.execute(f"create table generated ({COLUMNS})")
    postgresql.execute(
        "insert into generated select * from json_populate_recordset(null::generated, %s)", [json.dumps(rows)]
    )
    host, port = cluster.nodes[0].postgres.split(":")
    outcomes, differences, warnings = {"same": 0, "warning": 0, "error": 0}, [], []
    with psycopg.connect(host=host, port=port, autocommit=True) as muster:
        muster.add_notice_handler(warnings.append)
        for query in (generated.query(chance) for _ in range(QUERIES)):
            if (theirs := answer(postgresql, query)) is None:
                continue
            warnings.clear()
            if (ours := answer(muster, query)) is None:
                outcomes["error"] += 1
            elif len(ours) == len(theirs) and all(map(is_same, ours, theirs)):
                outcomes["same"] += 1
            elif warnings:
                outcomes["warning"] += 1
            else:
                first = next(((a, b) for a, b in zip(ours, theirs, strict=False) if not is_same(a, b)), (ours, theirs))
                differences.append(f"{query}: muster has {first[0]!r}, and PostgreSQL {first[1]!r}")
    print(outcomes)
    assert not differences, "\n".join(sorted(differences, key=len))
    assert outcomes["same"] > 0.8 * QUERIES, outcomes
