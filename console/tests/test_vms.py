"""Virtual machines with real guests, their terminals, and volumes."""

import re

import pytest
from playwright.sync_api import expect

from nodes import wait_until
from tab import button, rows, state


def screen(page):
    return page.locator(".xterm-rows")


def type_line(page, line):
    """Once the shell is ready for it."""
    expect(screen(page)).to_contain_text(re.compile(r"#\s*$"))
    page.locator(".xterm").click()
    page.keyboard.type(f"{line}\n")


def test_create_a_vm_type_and_find_the_line_in_its_topic(cluster, console, login):
    page = console.open("vms")
    console.act("Create VM", name="web")
    expect(state(page)).to_have_text("Running")
    console.section("Terminal")
    expect(screen(page)).to_contain_text("hello from web")
    page.keyboard.press("Enter")
    type_line(page, "echo sum-$((6*7))")
    expect(screen(page)).to_contain_text("sum-42")
    console.check("vm-terminal")

    page.reload()
    expect(screen(page)).to_contain_text("sum-42")
    second = login("operator", node=cluster.nodes[1]).open("vms/web?tab=terminal")
    expect(screen(second)).to_contain_text("sum-42")
    type_line(second, "echo second-$((1+1))")
    expect(screen(page)).to_contain_text("second-2")
    type_line(page, "echo first-$((0+1))")
    expect(screen(second)).to_contain_text("first-1")
    second.close()
    page.keyboard.press("Control+]")
    expect(page.get_by_label("Screen reader mode")).to_be_focused()

    page.get_by_role("link", name="vm.web.console").click()
    expect(rows(page, "Messages").filter(has_text="first-1")).to_have_count(1)
    page.get_by_label("Text in key, value or headers").fill("sum-42")
    page.keyboard.press("Enter")
    expect(rows(page, "Messages").locator("mark")).to_have_text(["sum-42"])

    node = cluster.call("vm.inspect", name="web")["node"]
    console.open("vms/web?tab=why-here")
    expect(page.get_by_role("heading", name=f"Why it is on {node}")).to_be_visible()
    console.check("vm-why-here", long=True)
    console.section("Summary")
    expect(page.locator(".legend").nth(1)).to_contain_text(re.compile(r"[1-9][\d.]* MiB"))
    console.check("vm")

    console.open("vms?q=web")
    row = rows(page, "Virtual machines")
    expect(row).to_contain_text([node])
    console.check("vms")
    console.act(button(row, "Stop"))
    expect(row).to_contain_text(["Stopped"])
    console.open("vms/web?tab=history")
    expect(page.get_by_role("list", name="History").locator(".badge")).to_contain_text(
        ["Stopped", "Running", "Pending"]
    )
    console.check("vm-history", long=True)
    console.section("Terminal")
    expect(page.get_by_text("The VM is not running")).to_be_visible()
    expect(screen(page)).to_contain_text("first-1")
    expect(console.form("Delete")).to_contain_text("Its root disk")
    console.submit()
    expect(page.locator("h1")).to_have_text("Virtual machines")
    expect(page.get_by_role("link", name="web", exact=True)).to_have_count(0)


@pytest.mark.long
def test_a_viewer_watches_a_guest_that_misbehaves(cluster, console, login):
    cluster.call("vm.create", name="noisy")
    page = console.open("vms/noisy?tab=terminal")
    expect(page.get_by_text("Interactive")).to_be_visible()
    expect(screen(page)).to_contain_text("hello from noisy")
    viewer = login("viewer")
    watching = viewer.open("vms/noisy?tab=terminal")
    expect(watching.get_by_text("Typing requires the operator role")).to_be_visible()
    expect(watching.get_by_role("button", name=re.compile("^(Stop|Edit|Delete)$"))).to_have_count(0)
    watching.locator(".xterm").click()
    watching.keyboard.type("poweroff\n")

    page.keyboard.press("Enter")
    type_line(page, r"seq 200; printf '\033]0;title\007\377\376\033[38;2;90;9;9m<b>\033[0m%s</b>\n' end")
    for tab in (page, watching):
        expect(screen(tab)).to_contain_text("<b>end</b>")
        expect(tab).to_have_title("noisy · muster")
    viewer.check("vm-terminal-viewer")
    # While the shell still edits the line, Ctrl-C is a character and not a signal.
    type_line(page, "sh -c 'echo asleep-$((1+1)); exec sleep 1000'")
    expect(screen(page)).to_contain_text("asleep-2")
    page.keyboard.press("Control+c")
    type_line(page, "echo still-$((1+2))")
    expect(screen(watching)).to_contain_text("still-3")

    console.act("Stop")
    expect(state(page)).to_have_text("Stopped")
    console.act("Start")
    expect(state(page)).to_have_text("Running")
    expect(page.get_by_text("Interactive")).to_be_visible()
    wait_until(
        "a prompt",
        lambda: page.locator(".xterm").click() or page.keyboard.press("Enter") or "#" in screen(page).inner_text(),
    )
    type_line(page, "echo again-$((2+2))")
    for tab in (page, watching):
        expect(screen(tab)).to_contain_text("again-4")
    cluster.call("vm.delete", name="noisy")


@pytest.mark.long
def test_a_vm_that_fits_nowhere_is_edited(cluster, console):
    cluster.call("vm.create", name="picky", node_label={"gpu": "yes"})
    page = console.open("vms/picky?tab=why-here")
    expect(page.get_by_text("Cannot run it")).to_have_count(3)
    console.check("vm-pending")
    console.section("Summary")
    console.act("Edit", cpus="2")
    expect(page.get_by_text("2 CPUs")).to_be_visible()
    cluster.call("vm.delete", name="picky")
    expect(page.get_by_role("alert")).to_contain_text("picky")


def test_editing_a_vm_keeps_what_was_not_changed(cluster, console):
    def settings():
        return cluster.call("manifest.export", only="vms", prefix="edited", with_values="true")["vms"][0]

    script = ["sh", "-c", "echo 1\necho 2", ""]
    given = {"publish": ["18080:80"], "env": ["A=1", "B=2"], "workdir": "/tmp", "egress": ["none"], "command": script}
    cluster.call("vm.create", name="edited", node_label={"gpu": "yes"}, cpus=2, **given)
    before = settings()
    console.open("vms/edited")
    form = console.form("Edit")
    for section, name in [("More options", "workdir"), ("Network and access", "egress")]:
        form.get_by_text(section).click()
        form.locator(f"[name={name}]").fill("")
    console.check("vm-edit", long=True)
    expect(form.locator("[name=cpus]")).to_have_value("2")
    for name, old, new in [("publish", ":80", ":80\n18443:443"), ("env", "B=(hidden)", "C=3"), ("command", "2", "3")]:
        field = form.locator(f"[name={name}]")
        field.fill(field.input_value().replace(old, new))
    form.locator("[type=submit]").click()
    expect(form.get_by_role("alert")).to_contain_text("all or none")
    form.locator("[name=egress]").fill("none")
    form.locator("[type=submit]").click()
    expect(form).to_have_count(0)
    del before["workdir"]
    assert settings() == before | {
        "publish": ["127.0.0.1:18080:80", "127.0.0.1:18443:443"],
        "env": ["A=1", "C=3"],
        "command": ["sh", "-c", "echo 1\necho 3", ""],
    }
    cluster.call("vm.delete", name="edited")


@pytest.mark.long
def test_a_volume_with_a_snapshot(cluster, console):
    page = console.open("volumes")
    console.act("Create volume", name="data", size="64M")
    expect(rows(page, "Volumes").filter(has_text="data")).to_contain_text("Ready")
    console.check("volumes")
    page.get_by_role("link", name="data", exact=True).click()
    console.act("Take snapshot", snapshot="monday")
    snapshot = rows(page, "Snapshots")
    expect(snapshot).to_contain_text(["monday"])
    console.check("volume")
    expect(console.form(button(snapshot, "Restore"))).to_contain_text("Everything written to data in the last")
    console.submit()

    cluster.call("vm.create", name="db", volume=["data:/var/lib/db"], node_label={"gpu": "yes"})
    expect(rows(console.open("vms/db?tab=volumes"), "Volumes")).to_contain_text(["/var/lib/db"])
    expect(console.form("Delete")).to_contain_text("Its volumes are kept: data")
    console.submit()
    cluster.call("vm.wait", name="db", until="gone")
    console.open("volumes/data")
    expect(console.form(button(page.locator(".page-head"), "Delete"))).to_contain_text("Its snapshots: monday")
    console.submit()
    expect(page.locator("h1")).to_have_text("Volumes")
    expect(page.get_by_role("link", name="data", exact=True)).to_have_count(0)


@pytest.mark.long
def test_a_volume_gets_replicas(cluster, console):
    cluster.call("volume.create", name="mirrored", size="64M")
    page = console.open("volumes/mirrored")
    console.act("Replicate or move", replicas="3")
    expect(rows(page, "Replicas")).to_contain_text(["Ready"] * 3)
    console.check("replicas")
    cluster.call("volume.delete", name="mirrored")
