"""SQL that DataFusion alone would answer otherwise than PostgreSQL, or refuse."""

from collections import Counter
from decimal import Decimal

import pytest

from nodes import Refused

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
    "select city from (select o.city from t) x order by lower(city) desc": [["y"], ["x"]],
    "with x as (select o.city, a::double from t) select sum(a) from x group by city order by sum(a) desc": [[2], [1]],
    "with y as (select a from t order by length(n)) select * from (select n::int from t order by n limit 1) x": [[9]],
    "select a from t where exists (select 1 from (select a::int from t where a = 1) x where a = 2) order by -a": [],
    "select n::int from t order by n is null, (n)": [[9], [100]],
    "select t.n::int from t order by t.n": [[100], [9]],
    "select o.city, sum(a) as a from t group by 1 order by sum(a) desc": [["y", 2], ["x", 1]],
    "(select -a as a from t order by a + 0)": [[-1], [-2]],
    "select a, n from (select -a as a, n, a + 1 from t order by a + 0 limit 1) x": [[-1, "9"]],
    "select sum(a) as total from t group by n order by -total": [[2], [1]],
    "select sum(a) as a from t group by n order by -a": [[2], [1]],
    "select x.*, -a as a from t, (select 0 as k) x order by a + 0": [[0, -1], [0, -2]],
    "select sum(a) as a from (select -a as a from t order by a + 0 limit 1) x order by -a": [[-1]],
    "select avg(a + 1)::int from t": [[3]],
    "select a from t where n = '100' and 10 / (a - 1) > 0": [[2]],
    "select a from (select a, replace(n, '9', 'x')::int v from t where n like '1%') x where v > 1": [[2]],
    "select count(oid), 1 from pg_catalog.pg_trigger": [[0, 1]],
    "select count(*) from pg_catalog.pg_trigger group by tgname": [],
    "select count(*) from pg_catalog.pg_trigger": [[0]],
    "select to_char(to_timestamp_millis(1700000000000), '%Y-%m-%d')": [["2023-11-14"]],
    "select date '2026-01-01' + interval '12 hours', date '2026-01-01' + interval '1 day'": [
        ["2026-01-01T12:00:00Z", "2026-01-02"]
    ],
    "select timestamp '2026-03-15' - timestamp '2026-01-01' > interval '2 days', interval '25 hours' > interval '1 day'": [
        [True, True]
    ],
    "select timestamptz '9999-12-31 23:59:59Z' > now(), date '9999-12-31' > now()": [[True, True]],
    "select date '2026-01-31' + max(x) from (values (interval '1 month'), (2 * interval '14 days')) v(x)": [
        ["2026-02-28T00:00:00Z"]
    ],
    "select date '2026-01-31' + -interval '1 year 2 days', extract(hour from timestamp '2026-01-03 05:00' - date '2026-01-01')": [
        ["2025-01-29", 5]
    ],
    "select (a + 1700000000)::timestamp, '1970-01-01 00:00:01'::timestamp::bigint from t where a = 1": [
        ["2023-11-14T22:13:21Z", 10**9]
    ],
    "select x between '2020-01-01' and '9999-12-31 23:59', now() between date '2020-01-01' and x::date, least(x, now()) < x from (select '9999-12-31'::timestamptz x) y": [
        [True] * 3
    ],
    "select t.n, (select count(*) from (select items from t) o cross join unnest(o.items) t(n)) from t where a = 1": [
        ["9", 2]
    ],
    "select a from t join unnest((select array_agg(a + 1) from t)) u(x) on x = a": [[2]],
    "select max(m / 2) from (select extract(month from date '2026-05-01') as m union all select 7.5) x": [[3.75]],
    "select distinct on (z) a, count(*) over (partition by z) from (select a, round(0.75 - a * 0.5) as z from t) x order by z, a": [
        [1, 2]
    ],
    "select string_agg(n, ',' order by z, a) from (select *, round(0.75 - a * 0.5) as z from t) x": [["9,100"]],
    "select upper(n), count(*) from t group by n order by 1": [["100", 1], ["9", 1]],
    "select distinct upper(n), sum(a) + 1 from t group by 1 order by 2 desc, 1": [["100", 3], ["9", 2]],
    "select o ->> 'city', items -> 0 ->> 'unitCount' from t order by a": [["x", "1"], ["y", "2"]],
    "select a, i.item.unitCount from t cross join unnest(items) as i(item) order by a": [[1, 1], [2, 2]],
    "select a, item.unitCount from t, unnest(t.items) item where a = 2": [[2, 2]],
    "select a from t where n = any('{100,\"x y\"}') and a <> all('{1}')": [[2]],
    "select a from t order by (1.5 - a) * 0, a": [[1], [2]],
    "select rank() over (order by (1.5 - a) * 0) from t": [[1], [1]],
    "select tablename from pg_tables where tablename = 't'": [["t"]],
}
WARNINGS = {
    "select a * 0.1 + 0.2 from t": "rounding error",
    "select round(x) from (select a + 1.5 as x from t) y": "even neighbour",
    "select extract(second from timestamp '2026-01-01 00:00:01.5')": "cut off a fraction",
    "select a / 7::numeric from t": "cut off digits",
    "select avg(a::numeric(10, 0)) from t": "an average of decimals",
    "select avg(a::numeric(10, 2)) over () from t": "an average of decimals",
    "select floor(-extract(month from date '2026-05-01') / 2)": "cut off a fraction",
    "select round(2.5::float8)": "even neighbour",
    "select distinct x from (values (interval '1 day'), (interval '24 hours')) v(x)": "count as different",
    "select * from pg_catalog.pg_locks": "has no table pg_locks",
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


@pytest.mark.parametrize("query", WARNINGS, ids=lambda it: it[:40])
def test_the_warning(cluster, query):
    assert WARNINGS[query] in str(cluster.sql(query).warnings)


def test_a_usual_calculation_gets_no_warning(cluster):
    assert cluster.sql("select round(a / 100.0), a / 3.0, extract(second from date '2026-01-01') from t").warnings == []
    assert cluster.sql("select avg(a), avg(n::numeric) from t").warnings == []


MAY = "extract(month from date '2026-05-01')"
# Each gives 2.5 in PostgreSQL.
DIVIDED_DECIMALS = [
    "select {may} / 2",
    "select {may} / (a + 1) from t where a = 1",
    "select m / 2 from (select {may} as m) x",
    "with x(m) as (select {may} + 0), y as (select * from x) select y.m / 2 from y join t on a = 1",
    "select sum(m) / count(*) from (select {may} as m union all select 0) x",
    "select max(m) / 2 from (select 0 as m union select {may}) x",
    "select {may} * a / 2 from t where a = 1 group by {may} * a",
    "select m / 2 from (select {may} as m) x group by grouping sets ((m))",
    "select w / 2 from (select max({may}) over () as w) x",
    "select (select {may}) / 2",
    "select (select max(m / 2) from (select {may} as m) x)",
    "select m / 2 from (select distinct on (a) {may} as m from t where a = 1) x",
    "select max(m) / 2 from (values (1), ({may})) v(m)",
    "select m / 2 from (select unnest(array[{may}]) as m) x",
    "select coalesce(case when a = 1 then m end, 0) / 2 from t, (select {may} as m) x where a = 1",
    "with recursive r(m, n) as (select {may}, 0 union all select m / 2, n + 1 from r where n < 1) select min(m) from r",
    "select sum(a + 1) / count(*) from t",
    "select m / 2 from (select 5 as m intersect select {may}) x",
    "select {may} / 2 + grouping({may} / 2) from t group by {may} / 2",
    "select {may}" + " / 1" * 30 + " / 2",
]
# Each gives 2 in PostgreSQL too.
DIVIDED_INTEGERS = [
    "select {may}::int / 2",
    "select m::bigint / 2 from (select {may} as m) x",
    "select (m - 1) / 2 from (select {may} as m) x",
    "select case when {may} = 5 then 5 end / 2",
    "select (count(m) + 4) / 2 from (select {may} as m) x",
    "select (t.a + 4) / 2 from t, (select {may} as a) x where t.a = 1",
    "with x as (select {may} as m), y as (select m::int as m from x) select m / 2 from y",
    "select floor({may} / 2)",
    "select sum(case when a = 1 then 5 else 0 end) / count(*) from t",
    "select sum(a + 1)::bigint / count(*) from t",
    "select a from t where a <> 1 and (a + {may} - 1) / (a - 1) = 6",
]


@pytest.mark.parametrize("query", DIVIDED_DECIMALS + DIVIDED_INTEGERS, ids=lambda it: it[:40])
def test_a_division_warns_wherever_postgresql_keeps_a_fraction(cluster, query):
    result = cluster.sql(query.format(may=MAY))
    assert result.rows == [[2]]
    assert ("has cut off a fraction" in str(result.warnings)) == (query in DIVIDED_DECIMALS)


def test_explain_analyze_counts_rows(cluster):
    assert "output_rows=1," in str(cluster.sql("explain analyze select a from t where a > 1").rows)


@pytest.mark.long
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


@pytest.mark.long
def test_comparing_with_short_and_long_texts(cluster):
    texts = ["", "a", "a\0", "failed", "faileD", "éééééé", "twelve bytes", "twelve bytez", "twelve bytes+"]
    values = [*texts, None] * 7
    cluster.topic("states", [{"s": it} for it in values])
    assert "equals" in str(cluster.sql("explain select s from states where s = 'failed'").rows)
    for has_files in False, True:
        if has_files:
            cluster.await_files("states", {"query.columns": "true"})
        for text in texts:
            for condition, wanted in [("s = $1", {text}), ("s not in ($1, 'a')", {*texts} - {text, "a"})]:
                found = cluster.sql(f"select _offset from states where _offset > 2 and {condition}", parameter=[text])
                assert found.rows == [[at] for at, it in enumerate(values) if at > 2 and it in wanted]
                assert bool(found.from_files) == has_files


@pytest.mark.parametrize(
    "query",
    [
        "select sum(x) from {}",
        "select sum(x) from {} group by x > 0",
        "select sum(distinct x), count(distinct -x) from {}",
        "select sum(x), count(distinct x) from {}",
        "select sum(x) over (order by x rows 40 preceding) from {} order by 1 desc",
    ],
)
def test_a_sum_of_decimals_is_exact_or_fails(cluster, query):
    query = query.format("(select (9000000000000000000 + value)::numeric(38, 18) x from generate_series(1, {})) y")
    for count in 3, 15:
        assert Decimal(cluster.sql(query.format(count)).rows[0][0]) == 9 * 10**18 * count + sum(range(count + 1))
    with pytest.raises(Refused, match="38 digits"):
        cluster.sql(query.format(30))
