"""Seeded rows and expressions over times, intervals, numbers, nulls, text and nested data."""

import re

# Each kind of value with its columns and literals, and then with the expressions that give it. {kind} is another expression.
LEAVES = {
    "int": ["i", "j", "0", "1", "-3", "7", "null::int", "(o ->> 'n')::int"],
    "real": ["f", "f", "0.1", "2.5", "-1.5", "i::float", "null::float"],
    "exact": ["f::numeric(12, 2)", "1.25::numeric(6, 2)", "j::numeric"],
    "text": ["s", "u", "'a'", "''", "'Éa b'", "null::text", "tags[1]", "tags[2]", "(o ->> 'city')"],
    "bool": ["b", "true", "false", "null::bool"],
    "date": ["day::date", "date '2026-01-31'", "date '2024-02-29'"],
    "time": ["at::timestamptz", "at::timestamptz", "timestamptz '2026-03-15 12:30:00Z'"],
    "span": [f"interval '{it}'" for it in ["1 day", "25 hours", "-90 minutes", "1 month", "30 days", "1 year 2 days"]],
}
COMPARED = ["int", "real", "exact", "text", "date", "time", "span"]
FORMS = {
    "int": """{int} + {int}; {int} - {int}; {int} * {int}; {int} / nullif({int}, 0); {int} % nullif({int}, 0); abs({int});
        {real}::bigint; {exact}::bigint; length({text}); position({text} in {text}); cardinality(tags);
        array_length(tags, 1); array_position(tags, {text}); {date} - {date}; {bool}::int; ascii({text});
        extract(year from {time}); extract(dow from {date}); extract(week from {date}); extract(doy from {time});
        extract(hour from {time}); extract(isodow from {date}); extract(quarter from {date}); octet_length({text})""",
    "real": """{real} + {real}; {real} * {int}; {real} / nullif({real}, 0); round({real}); floor({real}); ceil({real});
        trunc({real}); sqrt(abs({real})); power({int}, 2); extract(epoch from {time});
        extract(second from {time}); extract(epoch from {span}); extract(day from {span}); extract(hour from {span})""",
    "exact": "{exact} + {exact}; {exact} * {int}; round({exact}, 1); round({exact}); trunc({exact}, 1); ceil({exact})",
    "text": """{text} || {text}; concat({text}, {int}); concat_ws('-', {text}, {text}); upper({text}); lower({text});
        substr({text}, {int}::int); substring({text} from {int}::int for 2); left({text}, {int}::int); right({text}, {int}::int);
        replace({text}, {text}, 'x'); trim({text}); lpad({text}, 4, 'xy'); reverse({text}); {int}::text; {date}::text;
        split_part({text}, ' ', 2); repeat({text}, 2); initcap({text}); {bool}::text; array_to_string(tags, ',');
        regexp_replace({text}, 'a+', '-'); translate({text}, 'ab', 'x'); {time}::date::text""",
    "bool": """{bool} and {bool}; {bool} or {bool}; not {bool}; {bool} is true; {text} like 'a%'; {text} ilike '_A%';
        {text} ~ '^a.'; {int} in (1, {int}); {int} not in (1, {int}); {text} = any(tags); starts_with({text}, {text});
        {int} = {real}; {exact} < {real}; {date} < {time}; {time} >= '2026-02-01'; {span} between {span} and {span}""",
    "date": "{date} + {int}::int; {date} - 1; {time}::date; make_date(2026, 2, 28)",
    "time": """{time} + {span}; {time} - {span}; {date} + {span}; {date} - {span}; date_trunc('day', {time});
        date_trunc('week', {time}); date_trunc('month', {date}); {date}::timestamptz; to_timestamp({int} * 1000)""",
    "span": "{time} - {time}; {time} - {date}; {span} + {span}; {span} - {span}; - {span}; {span} * {int}",
}
FOR_ANY = [
    "coalesce({}, {})",
    "nullif({}, {})",
    "case when {bool} then {} else {} end",
    "greatest({}, {})",
    "least({}, {})",
]
AGGREGATES = {
    "int": ["sum", "avg", "min", "count", "stddev"],
    "real": ["sum", "avg", "max"],
    "exact": ["sum", "min"],
    "text": ["min", "max", "count"],
    "bool": ["bool_and", "bool_or"],
    "date": ["min"],
    "time": ["max"],
}


def row(chance, number):
    def some(*values):
        return None if number and chance.random() < 0.15 else chance.choice(values)

    day = f"202{chance.randrange(4, 7)}-{chance.choice(['01-31', '02-28', '03-01', '12-31', '01-01'])}"
    return {
        "id": number,
        "i": some(*range(-9, 10)),
        "j": some(0, 2, 5, 100, -7),
        "f": some(0.25, 0.5, 1.5, -2.5, 19.99, 1000.125),
        "s": some("a", "ab c", "", " A ", "éa", "日本"),
        "u": some("a", "b", "aa", "B"),
        "b": some(True, False),
        "day": some(day),
        "at": some(*(f"{day}T{it}" for it in ["00:00:00Z", "23:59:59.5Z", "01:30:00+02:00"])),
        "tags": some(["a"], ["b", "a", "aa"], ["b", None], *[[]] * bool(number)),
        "o": some({"city": "Lyon", "n": 3}, {"city": "a", "n": None if number else 1}),
    }


def expression(chance, kind, depth):
    if depth == 0 or chance.random() < 0.15:
        return chance.choice(LEAVES[kind])
    forms = [it.strip() for it in FORMS[kind].split(";")] + [chance.choice(FOR_ANY).replace("{}", f"{{{kind}}}")]
    if kind == "bool":
        operators = ["<", "=", ">=", "<>", "is distinct from"]
        forms += [f"{{{it}}} {chance.choice(operators)} {{{it}}}" for it in COMPARED]
    return "(" + re.sub(r"\{(\w+)\}", lambda it: expression(chance, it[1], depth - 1), chance.choice(forms)) + ")"


def query(chance):
    kind = chance.choice(list(LEAVES))
    value = expression(chance, kind, chance.choice([1, 2, 2]))
    if kind == "span":
        # Intervals are text in muster's results, so their effects are compared.
        shown = chance.choice([f"date '2026-01-31' + {value}", f"rank() over (order by {value})"])
        return f"select {shown} from generated order by id"
    return chance.choice(
        [
            *[f"select {value} from generated order by id"] * 4,
            f"select {chance.choice(AGGREGATES[kind])}({value}) from generated group by b order by b",
            f"select id from generated where {expression(chance, 'bool', 2)} order by {value} desc, id",
            f"select count(distinct {value}) from generated",
        ]
    )
