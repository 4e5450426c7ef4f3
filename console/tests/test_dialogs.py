"""The dialogs for the most common actions, and the views of schemas, images, backups, secrets and webhooks."""

import base64
import contextlib
import json
import shutil
import time

import pytest
from playwright.sync_api import expect

from nodes import Cluster, free_address, wait_until
from tab import ESCAPED, HOSTILE, button, figure, rows


def test_a_topic_is_created_and_edited_in_units(cluster, console):
    def config():
        return cluster.call("topic.describe", name="units")["topic"]["config"]

    page = console.open("topics")
    form = console.form("Create topic", name="units")
    form.get_by_label("Keep records for", exact=True).fill("1.5")
    form.get_by_label("Cleanup").select_option("Both")
    console.check("topic-create", long=True)
    console.submit()
    assert config() == {"retention.ms": "129600000", "cleanup.policy": "compact,delete"}
    form = console.form("Edit")
    expect(form.get_by_label("Keep records for", exact=True)).to_have_value("36")
    form.get_by_label("Unit of Keep records for").select_option("for ever")
    console.check("topic-edit", long=True)
    console.submit()
    assert config() == {"retention.ms": "-1", "cleanup.policy": "compact,delete"}
    console.open("topics?q=muster.")
    expect(rows(page, "Topics").first).to_be_visible()
    page.get_by_label("Hide muster's own topics").check()
    expect(rows(page, "Topics")).to_have_count(0)
    cluster.call("topic.delete", name="units")


@pytest.mark.long
def test_an_app_keeps_what_was_not_edited(cluster, console):
    console.open("vms")
    form = console.form("Create VM", name="Not a name")
    console.check("vm-create")
    form.locator("[type=submit]").click()
    expect(form.locator("[name=name]")).to_have_attribute("aria-invalid", "true")
    console.check("vm-create-refused")
    console.open("apps")
    form = console.form("Deploy app", name="edited", replicas="0", memory_mib="1", env="A=1", command="sh -c 'a \"b\"'")
    form.get_by_label("Unit of Memory").select_option("GiB")
    console.check("app-create")
    console.submit()
    before = cluster.call("app.inspect", name="edited")
    assert (before["memory_mib"], before["settings"]["command"]) == (1024, ["sh", "-c", 'a "b"'])
    form = console.form("Edit", cpus="2")
    expect(form.get_by_label("Command", exact=True)).to_have_value("sh -c 'a \"b\"'")
    console.check("app-edit")
    console.submit()
    after = cluster.call("app.inspect", name="edited")
    assert (after["cpus"], after["replicas"], after["settings"]) == (2, 0, before["settings"])
    cluster.call("app.delete", name="edited")


@pytest.mark.long
def test_an_invitation_has_the_chosen_role(cluster, console):
    console.open("users")
    form = console.form("Invite", name="invited")
    form.get_by_label("Role").select_option("operator")
    form.get_by_label("Only names that begin with").fill("shop-")
    console.check("invite")
    console.submit()
    assert ["operator:shop-"] in [it["roles"] for it in cluster.call("user.list")["users"] if it["name"] == "invited"]


@pytest.mark.long
def test_views_full_and_broken(own_cluster, visit, tmp_path):
    console, call = visit(own_cluster.nodes[0].url), own_cluster.call
    for view in ["schemas", "images", "secrets", "links", "webhooks"]:
        expect(console.open(view).get_by_text(f"No {view}")).to_be_visible()
    schema = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "item", "type": "string"}]})
    subject = f"{console.url}/schema-registry/subjects/orders-value/versions"
    assert console.context.request.post(subject, data={"schema": schema}).ok
    call("topic.create", name="orders", partitions=3)
    for data in [b"\x06tea", b"\x06t", bytes([2 * len(HOSTILE.encode())]) + HOSTILE.encode()]:
        value = base64.b64encode(b"\0\0\0\0\1" + data).decode()
        call("topic.produce", name="orders", partition=0, value=value, encoding="base64")
    page = console.open("topics/orders")
    expect(rows(page, "Messages")).to_contain_text([ESCAPED[:39], "Not decoded", '{"item":"tea"}'])
    console.check("decoded")
    rows(page, "Messages").nth(1).click()
    expect(page.get_by_role("dialog")).to_contain_text("it ends too early")
    console.check("not-decoded")
    console.open("schemas")
    console.check("schemas")
    page.get_by_role("link", name="orders-value").click()
    expect(page.get_by_role("region", name="Schema")).to_contain_text('"Order"')
    console.check("schema")

    console.open("backups")
    console.form("Back up now", store=str(tmp_path / "store"), passphrase="a long passphrase")
    console.check("backup-create")
    console.submit()
    console.close_dialog()
    expect(rows(page, "Backups")).to_contain_text(["1 topic"])
    console.check("backups")
    console.form(button(rows(page, "Backups"), "Restore"), topic="orders", **{"as": "again"})
    console.check("backup-restore")
    console.submit()
    console.close_dialog()
    assert call("topic.consume", name="again") == call("topic.consume", name="orders")
    shutil.rmtree(tmp_path / "store")
    call("topic.delete", name="again")
    expect(rows(page, "Backups")).to_have_count(0)
    console.check("backups-broken")

    console.open("secrets")
    console.act("Create secret", name="db", value="hunter2")
    expect(rows(page, "Secrets")).to_contain_text(["db"])
    console.check("secrets")
    console.open("webhooks")
    console.act("Create webhook", name="chat", url=f"http://{free_address()}/hook")
    expect(rows(page, "Webhooks")).to_contain_text(["Failed"])
    console.check("webhooks")
    (tmp_path / "root/bin").mkdir(parents=True)
    shutil.copy("/bin/sh", tmp_path / "root/bin")
    own_cluster.run("image", "import", "tiny", tmp_path / "root")
    expect(rows(console.open("images"), "Images")).to_contain_text(["iB"])
    console.check("images")
    expect(figure(console.open("nodes/node3"), "Memory")).to_contain_text("iB")
    expect(rows(page, "On disk").filter(has_text="orders")).to_have_count(1)
    console.check("node-use")

    own_cluster.nodes[2].kill()
    expect(page.get_by_text("The node does not tell")).to_be_visible()
    console.check("node-dead")
    expect(rows(console.open("topics/orders?tab=partitions"), "Partitions").first).to_contain_text("node3 down")
    console.check("partitions-dead")
    expect(rows(console.open("topics?q=orders"), "Topics")).to_contain_text(["3 down"])
    console.check("topics-dead")


# Playwright's own waiting looks only every half second.
UNTIL_SHOWN = """async () => {
  const end = Date.now() + 10000;
  while (!document.querySelector("main:has(h1):not(:has(.loading))") && Date.now() < end)
    await new Promise((go) => setTimeout(go, 20));
  await new Promise(requestAnimationFrame);
}"""


@pytest.mark.skipif("not os.environ.get('TIMED')", reason="needs a release build and a quiet machine")
def test_views_open_within_a_second_with_many_partitions(own_cluster, visit):
    for number in range(1000):
        own_cluster.call("topic.create", name=f"t{number}", partitions=10)
    wait_until("leaders", lambda: all(all(it["leaders"]) for it in own_cluster.call("cluster.status")["topics"]), 300)
    console = visit(own_cluster.nodes[0].url)
    links = console.open("operations").locator("nav a")
    expect(links.first).to_be_visible()
    paths = [it.get_attribute("href")[2:] for it in links.all()] + ["nodes/node2", "topics/t7", "topics/t7?tab=partitions"]
    seconds = {}
    for path in paths * 5:
        console.page.goto("about:blank")
        began = time.monotonic()
        console.open(path).evaluate(UNTIL_SHOWN)
        seconds.setdefault(path, []).append(round(time.monotonic() - began, 2))
    medians = {path: sorted(times)[2] for path, times in seconds.items()}
    print(medians)
    assert max(medians.values()) <= 1


@pytest.mark.long
def test_a_link_is_created_and_promoted(own_cluster, visit, tmp_path_factory):
    with contextlib.closing(Cluster(tmp_path_factory.mktemp("source"), 1)) as source:
        source.start()
        source.call("topic.create", name="orders")
        console = visit(own_cluster.nodes[0].url)
        links = rows(console.open("links"), "Links")
        console.act("Create link", **{"name": "old", "from": source.nodes[0].kafka})
        expect(links).to_contain_text(["Ready"])
        console.check("links")
        console.act("Promote")
        expect(links).to_contain_text(["Promoted"])


@pytest.mark.long
def test_a_store_is_set_and_the_balance_is_shown(own_cluster, visit, tmp_path):
    console = visit(own_cluster.nodes[0].url)
    topics = rows(console.open("tiers"), "Tiered topics")
    console.act("Set store", store=str(tmp_path / "store"))
    wait_until("the store is set", lambda: own_cluster.call("tier.status")["settings"])
    own_cluster.call("topic.create", name="clicks", config={"remote.storage.enable": "true"})
    expect(topics).to_contain_text(["clicks"])
    console.check("tiers")
    expect(rows(console.open("balance"), "Nodes")).to_have_count(len(own_cluster.nodes))
    console.check("balance")
