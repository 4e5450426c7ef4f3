"""The SQL view, and ranked search. They need the query engine."""

import json
from pathlib import Path

import pytest
from playwright.sync_api import expect

from nodes import MUSTER
from tab import ESCAPED, HOSTILE, button, rows

# The release contains the engine. An unoptimized build has it in the same folder, or not at all.
LACKS_ENGINE = Path(MUSTER).parent.name == "debug" and not Path(MUSTER).with_name("muster-query").exists()
pytestmark = pytest.mark.skipif(LACKS_ENGINE, reason="needs make sql")


def test_a_table_and_charts(cluster, login):
    cluster.call("topic.create", name="sales")
    for country, cents in ("de", 450), ("fr", -120), (HOSTILE, 300), ("de", "free"):
        sale = {"country": country, "cents": cents, HOSTILE: 2**63 - 1}
        cluster.call("topic.produce", name="sales", value=json.dumps(sale))
    console = login("viewer:sales")
    page = console.open("topics/sales")

    def run(query):
        page.get_by_role("textbox", name="Query").fill(query)
        page.keyboard.press("Control+Enter")

    button(page, "Query").click()
    button(page, "Run").click()
    expect(rows(page, "Result").nth(2)).to_contain_text(f"{ESCAPED}300{2**63 - 1}")
    expect(page.get_by_role("columnheader").nth(6)).to_have_text(ESCAPED)
    expect(page.get_by_text("in 1 record")).to_be_visible()
    console.check("sql-table")
    run("select country, sum(cents) from sales group by 1 order by 2")
    button(page, "Chart").click()
    expect(page.locator(".bars li")).to_have_text(["fr-120", f"{ESCAPED}300", "de450"])
    console.check("sql-bars")
    run("select to_timestamp(1800000000 + value * 60), value * value as square from generate_series(1, 30)")
    expect(page.locator(".legend")).to_have_text("square 900")
    console.check("sql-lines")
    run("select max(value % 7) from generate_series(1, 9000000000000000)")
    button(page, "Stop").click()
    expect(page.get_by_text("the result is incomplete")).to_be_visible()
    run("select cent from sales")
    expect(page.get_by_role("alert")).to_contain_text("line 1, column 8")
    console.check("sql-error")


@pytest.mark.long
def test_the_best_records_come_first_with_their_words_marked(cluster, console):
    cluster.call("topic.create", name="reviews", config={"query.index": "true"})
    for text in "Cold tea", "a teapot of tea that went cold long ago", "hot tea":
        cluster.call("topic.produce", name="reviews", value=text)
    page = console.open("topics/reviews?text=tea+cold")
    expect(rows(page, "Messages").locator("mark")).to_have_text(["Cold", "tea", "tea", "cold"])
    console.check("sql-search")
