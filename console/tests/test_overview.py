"""The overview follows the cluster through failures."""

import contextlib
import re
import signal

import pytest
from playwright.sync_api import expect

from nodes import Cluster, wait_until
from tab import figure, rows


def expect_healthy(page):
    """But for the disk of the machine that runs the tests."""
    health = page.get_by_role("region", name="Health")
    expect(health).to_contain_text(re.compile("is healthy|disk"))
    expect(health.get_by_role("listitem").filter(has_not_text="disk")).to_have_count(0)


def test_the_page_follows_when_the_leader_is_killed(own_cluster, visit):
    name = wait_until("a leader", lambda: own_cluster.call("cluster.status")["meta"]["leader"])
    leader, other, _ = sorted(own_cluster.nodes, key=lambda node: node.name != name)
    wait_until("its address", lambda: f"The console is at http://{leader.api}" in leader.log.read_text())
    console, orphan = visit(other.url), visit(leader.url)
    page = console.open()
    health, peers = page.get_by_role("region", name="Health"), page.get_by_role("table", name="Peers")
    expect_healthy(orphan.open())
    expect(peers.get_by_text("hears it")).to_have_count(6)
    console.check("overview-empty")

    leader.kill()
    expect(figure(page, "Leader")).to_have_text(re.compile(rf"(?!{name})node\d"))
    expect(figure(page, "Nodes ready")).to_have_text("2 of 3")
    expect(health.get_by_role("listitem").filter(has_text=name).first).to_contain_text("What to do")
    expect(peers.get_by_text("silent")).to_have_count(2)
    console.check("overview-broken")
    orphan.expect_connection("Offline")
    expect(orphan.page.get_by_text("health is unknown")).to_be_visible()
    expect(orphan.page.get_by_text(re.compile(r"Last updated \d+ \w+ ago")).first).to_be_visible()
    orphan.check("overview-offline")

    own_cluster.call("topic.create", name="meanwhile")
    leader.start()
    orphan.expect_connection("Live")
    for tab in (console, orphan):
        expect(figure(tab.page, "Nodes ready")).to_have_text("3 of 3")
        expect(tab.open("events").get_by_role("link", name="meanwhile")).to_have_count(1)


@pytest.mark.long
def test_nodes_that_stop_answering(own_cluster, visit):
    first, *others = own_cluster.nodes
    console = visit(first.url)
    page = console.open()
    expect_healthy(page)
    for node in others:
        node.process.send_signal(signal.SIGSTOP)
    expect(page.get_by_text("has a serious problem")).to_be_visible()
    expect(figure(page, "Leader")).to_have_text("none")
    console.check("overview-no-majority")

    first.process.send_signal(signal.SIGSTOP)
    expect(page.get_by_role("link", name="Open on node2")).to_have_attribute("href", f"http://{others[0].api}/#/")
    expect(page.get_by_text("health is unknown")).to_be_visible()
    page.get_by_role("link", name="Nodes", exact=True).click()
    expect(page.get_by_text("this node does not answer", exact=True).first).to_be_visible()
    for node in own_cluster.nodes:
        node.process.send_signal(signal.SIGCONT)
    expect(page.get_by_role("table", name="Nodes").get_by_text("ready")).to_have_count(3)


@pytest.mark.long
def test_a_large_cluster_shows_its_problems_first(tmp_path, visit):
    with contextlib.closing(Cluster(tmp_path, 11)) as cluster:
        cluster.start()
        console = visit(cluster.nodes[0].url)
        page = console.open()
        expect(page.get_by_text("11 of 11 nodes hear all that answer")).to_be_visible()
        expect(page.get_by_role("table", name="Peers")).to_have_count(0)
        learners = cluster.call("cluster.status")["meta"]["learners"]
        hanging = [node for node in cluster.nodes if node.name in learners][-2:]
        for node in hanging:
            node.process.send_signal(signal.SIGSTOP)
        findings = page.get_by_role("region", name="Health").get_by_role("listitem")
        expect(findings.filter(has_text=hanging[0].name).filter(has_text=hanging[1].name).first).to_be_visible()
        expect(page.get_by_text("9 of 11 nodes hear all that answer")).to_be_visible()
        expect(rows(page, "Peers")).to_have_count(2)
        console.check("overview-large")
        links = console.open("nodes").get_by_role("table", name="Nodes").get_by_role("link")
        for place, node in enumerate(hanging):
            expect(links.nth(place)).to_have_text(node.name)
        console.check("nodes-large")
        expect(console.open("tasks").get_by_text("The first 25 of")).to_be_visible()


@pytest.mark.long
def test_a_large_cluster_shows_messages_before_all_have_answered(tmp_path, visit):
    with contextlib.closing(Cluster(tmp_path, 10)) as cluster:
        cluster.start()
        cluster.call("topic.create", name="wide", partitions=20, replication_factor=1)
        cluster.call("topic.produce", name="wide", partition=0, value="first")
        holders = [it["replicas"][0] for it in cluster.call("topic.describe", name="wide")["partitions"]]
        learners = set(cluster.call("cluster.status")["meta"]["learners"]) - {holders[0]}
        console = visit(cluster.nodes[0].url)
        page = console.open()
        # The notice is shown too briefly to poll for it.
        page.evaluate("""() => new MutationObserver(() => {
          window.previewed ||= document.body.textContent.includes("Showing only partition 0");
        }).observe(document.body, { childList: true, subtree: true })""")
        hanging = next(node for node in cluster.nodes[1:] if node.name in learners)
        hanging.process.send_signal(signal.SIGSTOP)
        page.evaluate("location.hash = '#/topics/wide'")
        expect(page.get_by_text("no leader answered in time").first).to_be_visible()
        expect(rows(page, "Messages")).to_have_count(1)
        expect(page.get_by_text("Showing only")).to_have_count(0)
        assert page.evaluate("window.previewed")


@pytest.mark.long
def test_throughput_nodes_and_events(cluster, console):
    cluster.call("topic.create", name="rate")
    page = console.open()

    def rate_shows():
        cluster.call("topic.produce", name="rate", value="x\n" * 1000, lines=True)
        return re.search(r"Written [\d,]{3,}/s", page.locator(".legend").first.inner_text())

    wait_until("a rate", rate_shows)
    console.check("overview-full")
    page.get_by_role("button", name="Run the doctor").click()
    expect(page.get_by_role("dialog")).to_contain_text("checks passed")
    console.check("doctor")
    page.keyboard.press("Escape")
    console.open("nodes").get_by_role("button", name="Node", exact=True).dblclick()
    page.reload()
    first = page.get_by_role("table", name="Nodes").get_by_role("link").first
    expect(first).to_have_text("node3")
    console.check("nodes")
    first.click()
    expect(page.get_by_text(cluster.nodes[2].kafka)).to_be_visible()
    console.check("node")
    console.open("events").get_by_label("Filter events").fill("created rate")
    page.reload()
    expect(page.get_by_role("table", name="Events").get_by_role("link")).to_have_text(["rate"])
    console.check("events")


@pytest.mark.long
def test_every_view_empty_and_with_a_silent_node(own_cluster, visit):
    console = visit(own_cluster.nodes[0].url)
    page = console.open()
    console.expect_connection("Live")
    views = page.get_by_role("navigation", name="Views").get_by_role("link")
    paths = [link.get_attribute("href")[2:] for link in views.all()]
    for path in ("topics?q=none", "groups", "keys", "apps", "vms", "volumes", "erlang", "users", "audit"):
        expect(console.open(path).locator(".empty")).to_be_visible()
        console.check(f"{path.split('?')[0]}-empty")

    silent = own_cluster.nodes[2]
    own_cluster.call("topic.create", name="spread", partitions=3, replication_factor=1)
    for partition in range(3):
        own_cluster.call("topic.produce", name="spread", partition=partition, value=f"in {partition}")
    own_cluster.call("group.reset", name="readers", topic="spread", to="earliest")
    own_cluster.call("vm.create", name="far", node=silent.name)
    own_cluster.call("vm.wait", name="far")
    expect(console.open("vms/far?tab=terminal").locator(".xterm-rows")).to_contain_text("hello from far")
    silent.process.send_signal(signal.SIGSTOP)
    expect(page.get_by_text("Disconnected")).to_be_visible()
    expect(page.locator(".xterm-rows")).to_contain_text("hello from far")
    console.check("vm-silent")
    for path in ("topics/spread", "topics/spread?tab=partitions", "tasks"):
        expect(console.open(path).get_by_text("Some answers are missing")).to_be_visible()
        console.check(f"{re.split('[/=]', path)[-1]}-silent")
    expect(rows(console.open("topics/spread"), "Messages")).to_have_count(2)
    expect(console.open("groups/readers").get_by_text("some offsets are unknown")).to_be_visible()
    for path in paths:
        console.open(path)
        expect(page.locator("[aria-current=page]").first).to_have_attribute("href", f"#/{path}")
        expect(page.locator(".loading")).to_have_count(0)
        expect(page.get_by_role("alert")).to_have_count(0)

    console.open("topics/spread")
    silent.process.send_signal(signal.SIGCONT)
    expect(rows(page, "Messages")).to_have_count(3)
    expect(page.get_by_text("Some answers are missing")).to_have_count(0)
