"""Apps and their roll-outs."""

import pytest
from playwright.sync_api import expect

from tab import ESCAPED, HOSTILE, button, figure, rows, state

# A replica becomes ready only when the test lets it, so each step of a roll-out can be observed.
SERVER = 'echo "$TEXT"; until [ -e /tmp/go ]; do sleep 0.2; done; exec httpd -f -h /tmp'


def test_an_app_without_replicas(console):
    page = console.open("apps")
    expect(page.locator(".empty")).to_contain_text("muster app deploy")
    console.act("Deploy app", name="idle", replicas="0")
    expect(state(page)).to_have_text("Stopped")
    console.act("Delete")
    expect(page.get_by_text("No apps")).to_be_visible()


@pytest.mark.long
def test_a_rollout_a_failure_and_a_rollback(cluster, console, login):
    def let_serve(revision):
        starting = rows(page, "Replicas").filter(has=page.get_by_role("cell", name=str(revision), exact=True))
        vm = starting.get_by_role("link").first.inner_text()
        cluster.call("vm.wait", name=vm)
        cluster.run("vm", "exec", vm, "--", "touch", "/tmp/go")
        expect(state(page)).to_have_text("Ready")
        expect(progress).to_have_count(0)
        return vm

    cluster.call(
        "app.deploy", name="store", command=["sh", "-c", SERVER], env=[f"TEXT={HOSTILE}"], host=["store.test/api"]
    )
    page = console.open("apps/store")
    progress = page.get_by_role("status", name="Roll-out")
    expect(progress).to_have_text("0 of 1 new replica ready")
    let_serve(1)
    console.act("Restart")
    expect(progress).to_have_text("0 of 1 new replica ready · being replaced: 1 ready")
    console.check("app-rollout")
    vm = let_serve(2)
    for target in (vm, cluster.call("vm.inspect", name=vm)["node"]):
        rows(page, "Replicas").get_by_role("link", name=target).click()
        expect(page.locator("h1")).to_have_text(target)
        page.go_back()
    console.section("Routes")
    expect(rows(page, "HTTP routes")).to_contain_text(["store.test/api"])
    console.check("app-routes")

    viewer = login("viewer:store").open("apps/store?tab=logs")
    expect(viewer.get_by_role("log")).to_contain_text(ESCAPED)
    expect(viewer.locator(".page-head button")).to_have_count(0)
    viewer.close()

    cluster.call("app.deploy", name="store", command=["sh", "-c", "echo broken-$((6*7)); exit 1"])
    expect(page.locator(".notice").first).to_contain_text("revision 3 failed")
    expect(progress).to_have_count(0)
    console.section("Logs")
    page.get_by_label("Replicas", exact=True).select_option("all")
    expect(page.get_by_role("log")).to_contain_text("broken-42")
    console.check("app-logs")
    expect(rows(console.open("apps?q=store.test"), "Apps")).to_contain_text(["1/1"])
    console.check("apps")

    revisions = rows(console.open("apps/store?tab=revisions"), "Revisions")
    expect(revisions).to_contain_text(["Failed", "Current", "Succeeded"])
    console.check("app-revisions")
    console.act("Scale", replicas="0")
    expect(state(page)).to_have_text("Stopped")
    console.act(button(revisions.last, "Redeploy"))
    console.section("Summary")
    expect(figure(page, "Revision")).to_have_text("4")
    expect(console.form("Delete")).to_contain_text("Its routes: store.test/api")
    console.submit()
    expect(page.get_by_text("No apps")).to_be_visible()


@pytest.mark.long
def test_a_sleeping_app_says_why(cluster, console):
    cluster.call("app.deploy", name="dozy", sleep_after="1s", command=["sleep", "9999"])
    cluster.run("app", "wait", "dozy")
    page = console.open("apps/dozy")
    expect(state(page)).to_have_text("Sleeping")
    expect(page.get_by_text("Scaled to 0 replicas, because it was idle for")).to_be_visible()
    cluster.run("app", "delete", "dozy", "--wait")
