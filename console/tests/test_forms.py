"""The search, and the forms that are drawn from schemas."""

import base64
import shlex
import subprocess

import pytest
from playwright.sync_api import expect

from nodes import LIMIT_S, MUSTER


def search(page, text):
    expect(page.locator("h1")).to_be_visible()
    page.keyboard.press("Control+k")
    page.get_by_role("combobox", name="Object or operation").fill(text)
    return page.get_by_role("listbox").get_by_role("option")


def shown_as(page, title):
    return page.get_by_role("group", name=f"As {title}").locator("pre")


def test_create_find_and_delete_a_topic(cluster, console):
    page = console.open("operations/topic.list")
    expect(search(page, "create topic").first).to_contain_text("topic.create")
    console.check("search")
    page.keyboard.press("Enter")
    page.get_by_label("Name", exact=True).fill("by-form")
    page.get_by_label("Config").fill("retention.ms=86400000")
    page.get_by_label("Partitions").fill("many")
    page.keyboard.press("Enter")
    expect(page.get_by_label("Partitions")).to_have_attribute("aria-invalid", "true")
    console.check("form-refused", long=True)
    page.get_by_label("Partitions").fill("2")
    page.keyboard.press("Enter")
    expect(page.get_by_role("region", name="Result")).to_contain_text("86400000")
    command = "muster topic create by-form --config retention.ms=86400000 --partitions 2"
    expect(shown_as(page, "Command line")).to_have_text(command)
    expect(search(page, "by-fo").first).to_have_attribute("href", "#/topics/by-form")
    page.keyboard.press("Escape")

    cluster.call("topic.produce", name="by-form", value="a\nb\nc", lines=True)
    console.open("operations/topic.delete?name=by-form")
    expect(page.get_by_text("2 partitions with up to 3 records")).to_be_visible()
    console.check("form-delete")
    page.get_by_role("button", name="Delete").click()
    expect(page.get_by_role("heading", name="Done")).to_be_visible()
    assert "by-form" not in cluster.run("topic", "list")


def test_text_stays_text_in_the_page_and_in_a_shell(cluster, console):
    key, value = "odd/<img src=x>\u202egnp", '--it\'s "$HOME" \\ \x1b[2J\n\u200f'
    page = console.open("operations/kv.put")
    page.get_by_label("Key", exact=True).fill(key)
    page.get_by_label("Value").fill(value)
    for title in ("Command line", "curl"):
        cluster.call("kv.delete", key=key)
        script = f'muster() {{ {shlex.quote(MUSTER)} "$@"; }}; {shown_as(page, title).inner_text()}'
        environment = {**cluster.environment, "MUSTER_TOKEN": cluster.token, "no_proxy": "*"}
        subprocess.run(["bash", "-c", script], env=environment, check=True, timeout=LIMIT_S)
        assert base64.b64decode(cluster.call("kv.get", key=key)["value"]).decode() == value, script
    expect(search(page, "odd/<img src=x>").first).to_contain_text(r"odd/<img src=x>\u{202e}gnp")
    page.keyboard.press("Escape")

    page.get_by_label("Lease").fill("9007199254740993")
    page.keyboard.press("Enter")
    expect(page.get_by_role("alert").filter(has_text="9007199254740993")).to_be_visible()
    page.get_by_label("Lease").clear()
    # Too large for a message on the WebSocket.
    page.get_by_label("Value").fill("ä " * 10_000)
    page.get_by_role("button", name="Put").click()
    expect(page.get_by_role("heading", name="Done")).to_be_visible()
    assert cluster.call("kv.get", key=key)["value"] == "ä " * 10_000

    for operation, field in (("secret.put", "Value"), ("user.create", "Password")):
        expect(console.open(f"operations/{operation}").get_by_text(operation)).to_be_visible()
        page.get_by_label(field).fill("hunter2")
        assert "hunter2" not in page.url + page.locator("main").inner_text()


@pytest.mark.long
def test_every_operation_has_a_form(cluster, console):
    page = console.open("operations")
    names = [name for name, (_, path) in cluster.routes.items() if path.startswith("/v1/")]
    expect(page.locator(".operations a")).to_have_count(len(names))
    console.check("operations")
    for name in names:
        console.open(f"operations/{name}")
        expect(page.locator(".page-head .badge")).to_have_text(name)
        words = shlex.split(shown_as(page, "Command line").inner_text())[1:]
        usage = cluster.run(*[word for word in words if word.islower() and word[0] != "-"], "--help")
        assert all(word in usage for word in words if word.startswith("--")), words
    console.open("operations/vm.create").get_by_text("More options").click()
    console.check("form-long")


@pytest.mark.long
def test_a_dialog_by_keyboard(console):
    page = console.open("nodes")
    button = page.get_by_role("button", name="Add a node")
    button.press("Enter")
    expect(page.get_by_label("Number of new nodes")).to_be_focused()
    console.check("dialog")
    page.keyboard.press("Enter")
    expect(page.get_by_role("dialog")).to_contain_text("It is not shown again")
    console.check("dialog-result")
    page.keyboard.press("Escape")
    expect(button).to_be_focused()


@pytest.mark.long
def test_forms_that_change_something_show_what_is_there(cluster, console, tmp_path):
    def change(path, field, old, new):
        page = console.open(f"operations/{path}")
        expect(page.locator(f"[name={field}]")).to_have_value(old)
        page.locator(f"[name={field}]").fill(new)
        page.locator("main [type=submit]").click()
        expect(page.get_by_text("Answered")).to_be_visible()

    cluster.call("topic.create", name="tuned", partitions=2, config={"retention.ms": "60000"})
    change("topic.grow?name=tuned", "partitions", "2", "3")
    change("topic.configure?name=tuned", "config", "retention.ms=60000", "max.message.bytes=2000")
    settings = cluster.call("topic.describe", name="tuned")["settings"]
    assert [it["name"] for it in settings if it["source"] == "topic"] == ["max.message.bytes"]
    cluster.call("topic.delete", name="tuned")

    cluster.call("cluster.configure", config={"log.retention.ms": "-1"})
    change("cluster.configure", "config", "log.retention.ms=-1", "log.retention.ms=default")

    cluster.call("volume.create", name="grown", size="64M")
    cluster.call("volume.wait", name="grown")
    change("volume.grow?name=grown", "size", "64M", "80M")
    cluster.call("volume.delete", name="grown")

    store = {"store": str(tmp_path), "passphrase": "a long passphrase"}
    before = cluster.call("backup.schedule", keep=30, keep_for="90d", at="2100-01-01T03:00:00Z", **store)["schedule"]
    change("backup.schedule", "every", "1d", "6h")
    after = cluster.call("backup.status")["schedule"]
    assert after == before | {"every_ms": 6 * 3_600_000, "next_in_ms": pytest.approx(before["next_in_ms"], abs=60_000)}
    cluster.call("backup.unschedule")
