"""Fixtures: one browser and one cluster of three nodes for all tests, and a browser profile for each login."""

import contextlib
import itertools
import os
import shutil

import pytest
from playwright.sync_api import expect, sync_playwright

from nodes import LIMIT_S, Cluster, wait_until
from tab import LONG, WIDE, Console

# The browser talks to loopback only. `console.test` is a name for it that does not count as a secure origin.
FLAGS = [
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-gpu",
    "--disable-quic",
    "--disable-sync",
    "--no-first-run",
    "--no-proxy-server",
    "--host-resolver-rules=MAP console.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]
numbers = itertools.count(1)
expect.set_options(timeout=LIMIT_S * 1000)


def pytest_collection_modifyitems(items):
    for item in items:
        if item.get_closest_marker("long") and not LONG:
            item.add_marker(pytest.mark.skip(reason="part of the long suite"))


@pytest.fixture(scope="session")
def browser():
    path = shutil.which(os.environ.get("CHROMIUM", "chromium"))
    assert path, "Chromium is missing: run `scripts/setup --console`, or set CHROMIUM"
    with sync_playwright() as playwright, playwright.chromium.launch(executable_path=path, args=FLAGS) as browser:
        yield browser


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    with contextlib.closing(Cluster(tmp_path_factory.mktemp("cluster"), 3)) as cluster:
        cluster.start()
        cluster.require_logins()
        yield cluster


@pytest.fixture
def own_cluster(tmp_path):
    """A cluster to break, with logins off."""
    with contextlib.closing(Cluster(tmp_path, 3)) as cluster:
        cluster.start()
        yield cluster


@pytest.fixture
def visit(browser):
    """Opens a tab in a new profile. The test fails on an exception, a CSP violation, or a request to another site."""
    contexts, problems = [], []

    def on_message(message):
        if message.type == "error" and not message.text.startswith(("Failed to load resource", "WebSocket connection")):
            problems.append(message.text)

    def visit(url):
        context = browser.new_context(viewport=WIDE, ignore_https_errors=True)
        contexts.append(context)
        context.set_default_timeout(LIMIT_S * 1000)
        context.on("console", on_message)
        context.on("dialog", lambda it: problems.append(it.message) or it.dismiss())
        context.on("weberror", lambda it: problems.append(it.error))
        context.on("request", lambda it: it.url.removeprefix("blob:").startswith(url) or problems.append(it.url))
        return Console(context, url)

    yield visit
    for context in contexts:
        context.close()
    assert not problems


@pytest.fixture
def login(cluster, visit):
    """Logs a new user with these roles in; without any, `admin`."""

    def login(*roles, node=None):
        console = visit((node or cluster.nodes[0]).url)
        console.user, password = "admin", cluster.password
        if roles:
            console.user = f"user{next(numbers)}"
            password = cluster.call("user.create", name=console.user, role=roles)["password"]
        form, origin = {"user": console.user, "password": password}, {"origin": console.url}
        wait_until(
            "a login", lambda: console.context.request.post(f"{console.url}/login", form=form, headers=origin).ok
        )
        return console

    return login


@pytest.fixture
def console(login):
    return login()
