"""Jobs and templates."""

import pytest
from playwright.sync_api import expect

from tab import ESCAPED, HOSTILE, rows, state


@pytest.mark.long
def test_a_failed_run_of_a_clone(cluster, console):
    cluster.run("vm", "create", "warm", "--wait")
    cluster.run("template", "create", "base", "--from", "warm")
    cluster.run("vm", "delete", "warm")
    expect(rows(console.open("templates"), "Templates")).to_contain_text("VM warm")
    command = ["sh", "-c", 'echo "$TEXT"; exit 3']
    cluster.call("job.create", name="report", template="base", env=[f"TEXT={HOSTILE}"], command=command)
    page = console.open("jobs/report")
    console.act("Run now")
    expect(state(page)).to_have_text("Failed")
    expect(rows(page, "Attempts")).to_contain_text("code 3")
    expect(page.get_by_role("log")).to_contain_text(ESCAPED)
    console.act("Delete")
    expect(page.get_by_text("No jobs")).to_be_visible()


@pytest.mark.long
def test_editing_a_job_keeps_its_other_settings(cluster, console):
    cluster.call("job.create", name="tidy", schedule="0 3 * * *", retries=4, command=["echo", "tidy"])
    page = console.open("jobs/tidy")
    page.get_by_role("button", name="Edit").click()
    dialog = page.locator("dialog[open]")
    expect(dialog.locator("[name=schedule]")).to_have_value("0 3 * * *")
    dialog.locator("[name=retries]").fill("5")
    dialog.locator("[type=submit]").click()
    expect(dialog).to_have_count(0)
    exported = cluster.run("export", "--only", "jobs")
    assert all(it in exported for it in ("retries: 5", "0 3 * * *", "echo")), exported
    cluster.run("job", "delete", "tidy", "--wait")
