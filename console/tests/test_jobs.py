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
