"""SQL that DataFusion alone would answer otherwise than PostgreSQL, or refuse."""

from collections import Counter

import pytest

ANSWERS = {
    "select 123456789::float, (19.99 * 100)::int, 2.7::numeric::int, round(2.66, 1)::int": [[123456789, 1999, 3, 3]],
    "select (row_number() over (order by a) - 1) / 10, rank() over (order by a) - rank() over (order by a desc) from t order by a": [
        [0, -1],
        [0, 1],
    ],
    "select 100000000000000000001 > 100000000000000000000, 1234567890123456.78::numeric(38, 2)": [
        [True, "1234567890123456.78"]
    ],
    "select -9223372036854775808, -a from t where a = 1": [[-(2**63), -1]],
    "select a::text from t order by -a": [["2"], ["1"]],
    "select n::int from t order by n": [[9], [100]],
    "select a, city from (select a::text, o.city from t) x order by 1": [["1", "x"], ["2", "y"]],
    "select o.city, count(*) from t group by o.city order by o.city desc": [["y", 1], ["x", 1]],
    "select n::int, count(*) from t group by n::int order by n::int": [[9, 1], [100, 1]],
    "select *, a from (select a from t) x order by 1": [[1, 1], [2, 2]],
    "select distinct on (a + 1) a from t order by a + 1": [[1], [2]],
    "select count(*) from t group by grouping sets ((a + 1, n), (a + 1))": [[1]] * 4,
    "select distinct upper(n) from t order by upper(n)": [["100"], ["9"]],
    "select items[1].unitCount from t order by a offset 1 fetch first 1 row only": [[2]],
    "select item.unitCount from (select unnest(items) as item from t) order by 1": [[1], [2]],
    "select count(*) from pg_catalog.pg_trigger": [[0]],
    "select to_char(to_timestamp_millis(1700000000000), '%Y-%m-%d')": [["2023-11-14"]],
}


@pytest.fixture(scope="module", autouse=True)
def table(cluster):
    cluster.topic(
        "t",
        [
            {"a": a, "n": n, "o": {"city": city}, "items": [{"unitCount": a}]}
            for a, n, city in [(1, "9", "x"), (2, "100", "y")]
        ],
    )


@pytest.mark.parametrize("query", ANSWERS, ids=lambda it: it[:40])
def test_the_answer(cluster, query):
    assert cluster.sql(query).rows == ANSWERS[query]


def test_grouping_by_few_and_by_many_texts(cluster):
    """Each of two threads gets more groups than its first step keeps."""
    few = ["", None, "a", "twelve bytes", "twelve bytez"]
    values = [
        {
            "few": few[at % 5],
            "later": str(at // 900),
            "long": f"thirteen byt{at // 8192 % 3}",
            "many": str(at % 590_000),
        }
        for at in range(600_000)
    ]
    cluster.topic("texts", values, partitions=2)
    for name in values[0]:
        query = f"select {name}, count(*) from texts group by 1"
        assert "CachedAggregate" in str(cluster.sql(f"explain {query}").rows)
        assert Counter(map(tuple, cluster.sql(query).rows)) == Counter(Counter(it[name] for it in values).items()), name
