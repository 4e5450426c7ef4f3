"""PostgreSQL's usual clients connect, list tables and columns, and query with parameters. test_postgres.py has three more."""

import asyncio
import os
import shutil
import subprocess
from datetime import UTC, datetime
from pathlib import Path

import asyncpg
import pytest
import sqlalchemy

from cluster import started

TABLES = (
    "select table_name from information_schema.tables where table_schema = 'public' and table_name not like 'muster.%'"
)
COLUMNS = "select column_name from information_schema.columns where table_name = $1 and data_type = 'bigint'"
COUNT = "select count(*) from orders where id > $1::int and country = any($2) and _timestamp > $3"
CLIENTS = Path(__file__).with_name("clients")


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    with started(tmp_path_factory.mktemp("strict"), 1, "--postgres-dialect", "strict") as cluster:
        cluster.topic("orders", [{"id": number, "country": it} for number, it in enumerate(["de", "de", "fr"])])
        yield f"postgresql://reader@{cluster.nodes[0].postgres}/muster"


def test_asyncpg_with_a_pool(url):
    async def ask():
        async with asyncpg.create_pool(url, min_size=1, max_size=2) as pool:
            assert await pool.fetchval(TABLES) == "orders"
            assert ("id",) in map(tuple, await pool.fetch(COLUMNS, "orders"))
            assert dict(await pool.fetchrow(COUNT, 0, ["de", "it"], datetime(2020, 1, 1, tzinfo=UTC))) == {"count": 1}
            assert await pool.fetchval("select count(*) from orders where id = any($1::int[])", [0, 2, 7]) == 2

    asyncio.run(ask())


def engine(url):
    return sqlalchemy.create_engine(url.replace(":", "+psycopg:", 1))


def test_sqlalchemy(url):
    with engine(url).connect() as connection:
        assert "orders" in sqlalchemy.inspect(connection).get_table_names("public")
        orders = sqlalchemy.Table("orders", sqlalchemy.MetaData(), autoload_with=connection)
        assert (orders.c.id.type.python_type, orders.c._timestamp.type.python_type) == (int, datetime)
        query = sqlalchemy.select(orders.c.id).where(orders.c.country.in_(["fr"]), orders.c.id > 0).limit(5)
        assert connection.execute(query).all() == [(2,)]


@pytest.mark.long
def test_pandas(url):
    import pandas

    assert list(pandas.read_sql_table("orders", engine(url))["country"]) == ["de", "de", "fr"]
    frame = pandas.read_sql("select id from orders where country = %(it)s", engine(url), params={"it": "fr"})
    assert list(frame["id"]) == [2]


@pytest.mark.long
def test_polars(url):
    import polars

    assert polars.read_database_uri(TABLES, url).rows() == [("orders",)]
    assert polars.read_database_uri("select * from orders", url)["country"].to_list() == ["de", "de", "fr"]
    options = {"parameters": {"it": "fr"}}
    frame = polars.read_database("select id from orders where country = :it", engine(url), execute_options=options)
    assert frame.rows() == [(2,)]


@pytest.mark.long
@pytest.mark.parametrize(
    ("client", "command"),
    [
        ("pgx", 'go run . "$@"'),
        ("node-postgres", 'npm install --silent --ignore-scripts --no-audit --no-fund && node ask.js "$@"'),
    ],
    ids=["pgx", "node-postgres"],
)
def test_a_client_in_another_language(url, tmp_path, client, command):
    folder = shutil.copytree(CLIENTS / client, tmp_path / client)
    words = ["sh", "-c", command, "sh", url, TABLES, COLUMNS, COUNT]
    printed = subprocess.check_output(words, cwd=folder, env=os.environ | {"GOFLAGS": "-buildvcs=false"}, text=True)
    assert printed.splitlines() == ["orders", "_partition _offset id", "1"]
