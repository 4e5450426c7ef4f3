"""psql, psycopg and the JDBC driver, with a limited login over TLS."""

import json
import os
import random
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path

import psycopg
import pytest
from psycopg import errors

from nodes import wait_until
from test_limits import ENDLESS


@pytest.fixture(scope="module")
def login(cluster):
    cluster.topic(
        "orders",
        [
            {"id": 2**63 - 1, "name": "é", "price": 1.5, "tags": ["a"]},
            {"id": 2, "name": "b", "price": -2, "tags": 5},
            {"tags": []},
        ],
    )
    cluster.topic("wages")
    cluster.require_logins()
    password = cluster.call("user.create", name="reader", role=["viewer:orders"])["password"]
    (authority := cluster.folder / "ca.pem").write_text(cluster.call("tls.export")["pem"])
    host, port = cluster.nodes[0].postgres.split(":")
    return {
        "host": host,
        "port": port,
        "dbname": "muster",
        "user": "reader",
        "password": password,
        "sslmode": "verify-full",
        "sslrootcert": str(authority),
    }


def test_psql(login):
    def psql(command):
        words = ["psql", "-XAt", psycopg.conninfo.make_conninfo(**login), "-c", command]
        return subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False).stdout

    assert psql(r"\dt public.*") == "public|orders|table|muster\n"
    assert "\nid|bigint|||\nname|text|||\nprice|double precision|||\ntags|json|||\n" in psql(r"\d orders")
    assert "phase|text" in psql(r"\d system.vms")
    for command in r"\d", r"\d+ orders", r"\dt+", r"\l", r"\dn":
        assert "|" in (text := psql(command)) and "ERROR" not in text
    assert psql("select current_user; select max(id) from orders") == f"reader\n{2**63 - 1}\n"
    assert psql("select 1; select nme from orders").splitlines()[3] == " " * 25 + "^"
    assert "WARNING:  orders: in 1 record, `tags`" in psql("select tags from orders")


@pytest.mark.parametrize("binary", [False, True])
def test_psycopg(login, binary):
    values = (
        True,
        -3,
        2**63 - 1,
        0.1,
        Decimal("-12345.678"),
        Decimal("1E-7"),
        "it's; --",
        date(1999, 1, 2),
        datetime(2026, 1, 2, 3, 4, 5, 6, UTC),
        None,
    )
    with psycopg.connect(**login) as connection:
        run = connection.cursor(binary=binary).execute
        assert run("select " + ", ".join(["%b" if binary else "%t"] * len(values)), values).fetchall() == [values]
        for _ in range(7):
            assert run("select name, tags from orders where id > %s limit %s", ["2", 5]).fetchall() == [("é", ["a"])]
        listed = run(
            "select column_name from information_schema.columns where table_name = %s and data_type = 'json'",
            ["orders"],
        )
        assert listed.fetchall() == [("tags",)]
        assert run("select table_name from information_schema.tables where table_schema = 'public'").fetchall() == [
            ("orders",)
        ]
        with pytest.raises(errors.InsufficientPrivilege):
            run("select * from wages")
        with pytest.raises(errors.InFailedSqlTransaction):
            run("select 1")
        connection.rollback()
        assert len(run("select * from generate_series(1, 50000)").fetchall()) == 50_000


def test_lists_savepoints_copy_and_settings(login):
    with psycopg.connect(**login) as connection:
        notices = []
        connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        run = connection.execute
        for style in "%t", "%b":
            query = f"select id from orders where name = any({style}) and id <> all({style})"
            assert run(query, [["b", 'a"\\', None], [1, 3]]).fetchall() == [(2,)]
        assert run("select %s::int[] is null", [None]).fetchall() == [(True,)]
        with pytest.raises(errors.InsufficientPrivilege), connection.transaction():
            run("select * from wages")
        for option, expected in ("", b"2\tb\n"), ("(format csv, header)", b"id,name\n2,b\n"):
            with connection.cursor().copy(
                f"copy (select id, name from orders where id = 2) to stdout {option}"
            ) as copy:
                assert b"".join(copy) == expected
        assert run("select tablename from pg_tables where schemaname = 'public'").fetchall() == [("orders",)]
        run("set local statement_timeout = 2000")
        assert run("show statement_timeout").fetchall() == [("2s",)] and "whole session" in notices[-1]
        assert run("select count(*) from orders").description[0].name == "count(*)"


def test_jdbc(login):
    url = "jdbc:postgresql://{host}:{port}/muster?sslmode={sslmode}&sslrootcert={sslrootcert}".format(**login)
    jar = os.environ.get("JDBC_JAR", "/usr/share/java/postgresql.jar")
    lines = subprocess.check_output(
        ["java", "-cp", jar, Path(__file__).with_name("Jdbc.java"), url, "reader", login["password"]], text=True
    ).splitlines()
    assert lines[:5] == ["muster", "pg_catalog public system", "orders", "name text price float8 _value text", ""]
    assert lines[5:] == [f"{2**63 - 1} 1.50 2 -2.00"] * 7


def test_cancelling_and_timeouts(cluster, login):
    with psycopg.connect(**login, autocommit=True) as connection, ThreadPoolExecutor() as pool:
        wait_until("no query", lambda: not cluster.engines())
        running = pool.submit(connection.execute, ENDLESS)
        wait_until("the query", cluster.engines)
        connection.cancel_safe()
        assert isinstance(running.exception(), errors.QueryCanceled)
        wait_until("its end", lambda: not cluster.engines(), 10)
        connection.execute("set statement_timeout = '1s'")
        with pytest.raises(errors.QueryCanceled, match="limit of 1"):
            connection.execute(ENDLESS)


def test_logins(cluster, login):
    with pytest.raises(psycopg.OperationalError, match="password"):
        psycopg.connect(**login | {"password": "wrong"})
    token = json.loads(cluster.run("api-token", "create", "report", "--role", "viewer", "--json"))["token"]
    with psycopg.connect(**login | {"user": "token", "password": token}) as connection:
        assert connection.execute("select count(*) from wages").fetchall() == [(0,)]
        cluster.run("api-token", "revoke", "report")
        with pytest.raises(errors.InvalidPassword):
            connection.execute("select count(*) from wages")


def current_user(**login):
    with psycopg.connect(**login) as connection:
        return connection.execute("select current_user").fetchone()[0]


def test_a_certificate_counts_only_for_its_user(cluster, login, tmp_path):
    cluster.call("user.create", name="report", role=["viewer"])
    (pem := tmp_path / "report.pem").write_text(cluster.run("tls", "issue", "report"))
    pem.chmod(0o600)
    login = login | {"sslcert": str(pem), "sslkey": str(pem)}
    assert current_user(**login | {"user": "report", "password": None}) == "report"
    assert current_user(**login) == "reader"
    with pytest.raises(psycopg.OperationalError, match="no password"):
        current_user(**login | {"password": None})


def test_a_trial_admits_local_clients_without_a_login(own_cluster):
    host, port = own_cluster.nodes[0].postgres.split(":")
    password = own_cluster.call("access.enable", trial=True)["password"]
    assert current_user(host=host, port=port, user="cron") == "anonymous"
    assert current_user(host=host, port=port, user="admin", password=password) == "admin"
    own_cluster.run("access", "enable")
    with pytest.raises(psycopg.OperationalError, match="no password"):
        current_user(host=host, port=port, user="cron")


def test_malformed_messages_harm_nobody(own_cluster):
    chance = random.Random(3)
    node = own_cluster.nodes[0]
    host, port = node.postgres.split(":")
    for _ in range(300):
        body = bytes(chance.choices(b"\0\0\0\1S\xff", k=chance.randrange(20)))
        length = chance.choice([len(body) + 4] * 8 + [0, 2**30])
        with socket.create_connection((host, port), timeout=60) as client:
            client.sendall(
                b"\0\0\0\x10\0\3\0\0user\0a\0\0" + bytes([chance.choice(b"PBDECHpdf?")]) + length.to_bytes(4) + body
            )
            client.shutdown(socket.SHUT_WR)
            assert client.makefile("rb").read().startswith(b"R")
    with psycopg.connect(host=host, port=port) as connection:
        assert connection.execute("select 1").fetchall() == [(1,)]
    assert "panic" not in node.log.read_text()
