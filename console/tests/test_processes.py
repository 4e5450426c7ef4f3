"""The tasks inside the nodes, and the processes of an attached Erlang cluster."""

import os
import re
import subprocess

import pytest
from playwright.sync_api import expect

from nodes import LIMIT_S, MUSTER, free_address, running, wait_until
from tab import figure, rows


def test_tasks(console):
    page = console.open("tasks")
    expect(rows(page, "Nodes")).to_contain_text(["node1", "node2", "node3"])
    console.check("tasks")
    page.get_by_label("Kind").select_option("Replicas")
    page.get_by_label("Name contains").fill("__meta")
    page.keyboard.press("Enter")
    expect(rows(page, "Tasks")).to_have_count(3)
    rows(page, "Tasks").filter(has_text="Leader").click()
    expect(page.get_by_role("dialog")).to_contain_text("replica")
    console.close_dialog()
    console.section("Tree")
    expect(rows(page, "Tree").first).to_contain_text("node1")
    console.check("tasks-tree", long=True)


class Erlang:
    """Two Erlang nodes, a and b. They get a home of their own, and so a cookie that nobody else has."""

    def __init__(self, folder):
        self.folder, self.epmd_port = folder, free_address().split(":")[1]
        self.environment = {**os.environ, "HOME": str(folder), "XDG_CONFIG_HOME": str(folder)}

    def command(self, *words):
        return [MUSTER, "beam", *words, "--dir", self.folder]

    def run(self, *words):
        subprocess.run(self.command(*words), env=self.environment, check=True, timeout=LIMIT_S)

    @property
    def cookie(self):
        return (self.folder / "cluster/private/cookie").read_text().strip()


@pytest.fixture
def erlang(tmp_path):
    it, output = Erlang(tmp_path), tmp_path / "output"
    start = it.command("cluster", "start", "--foreground", "--size", "2", "--app", "sasl", "--epmd-port", it.epmd_port)
    with output.open("w") as log, running(start, env=it.environment, stdout=log, stderr=log):
        wait_until(f"the Erlang nodes ({output})", lambda: "Ready" in output.read_text())
        yield it


@pytest.mark.long
def test_an_erlang_cluster(console, erlang):
    page = console.open("erlang")
    dialog = console.form(
        "Attach cluster", name="shop", node="a@127.0.0.1", cookie=erlang.cookie, epmd_port=erlang.epmd_port
    )
    assert erlang.cookie not in dialog.inner_text()
    console.submit()
    expect(figure(page, "Nodes answering")).to_have_text("2 of 2")
    console.check("erlang-nodes")
    console.section("Processes")
    page.get_by_label("Filter these processes").fill("code_server")
    expect(rows(page, "Processes")).to_have_count(2)
    console.check("erlang-processes")
    console.section("History")
    expect(page.locator(".legend").first).to_contain_text("MiB")
    console.check("erlang-history")
    for section, table, text in [("Tables", "ETS tables", "code_server"), ("Ports", "Ports", "tcp_inet")]:
        console.section(section)
        expect(rows(page, table).filter(has_text=text).first).to_be_visible()
        console.check(f"erlang-{section}")
    console.section("Supervisors")
    page.get_by_label("Application").fill("sasl")
    page.get_by_label("Node", exact=True).fill("b")
    page.keyboard.press("Enter")
    expect(rows(page, "Supervision trees")).to_have_count(4)
    console.check("erlang-supervisors")

    handler = rows(page, "Supervision trees").filter(has_text="alarm_handler")
    pid = re.search("<.*>", handler.inner_text())[0]
    handler.click()
    expect(page.get_by_role("dialog")).to_contain_text("gen_event")
    console.check("erlang-process")
    console.act("Send message", message='{notify, {set_alarm, {disk, "<b>full</b>"}}}')
    console.form("Show state")
    expect(page.get_by_role("region", name="Result")).to_contain_text("<b>full</b>")
    console.check("erlang-state")
    console.close_dialog()
    console.act("Restart")
    expect(handler).not_to_contain_text(pid)

    erlang.run("partition", "a", "b")
    console.section("Nodes")
    expect(page.locator(".notice.bad").first).to_contain_text("b@127.0.0.1")
    console.check("erlang-partition")
    erlang.run("cluster", "kill", "b")
    expect(figure(page, "Nodes answering")).to_have_text("1 of 2")
    page.get_by_role("main").get_by_role("link", name="Erlang clusters").click()
    expect(rows(page, "Erlang clusters")).to_contain_text(["1 of 2"])
    console.check("erlang")
    page.get_by_role("link", name="shop").click()
    console.act("Detach")
    expect(page.get_by_text("No Erlang clusters")).to_be_visible()
