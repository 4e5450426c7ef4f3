"""One tab with the console, and what is checked of every view."""

import os
from pathlib import Path

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

from nodes import wait_until

LONG = bool(os.environ.get("TEST_LONG"))
SCREENSHOTS = os.environ.get("SCREENSHOTS")
WIDE, NARROW = {"width": 1360, "height": 900}, {"width": 400, "height": 800}


# HTML, a right-to-left override, and what a terminal takes for a command; then the same as the console must show it.
HOSTILE = "<img src=x onerror=alert(1)>\u202egnp\x1b[2J"
ESCAPED = r"<img src=x onerror=alert(1)>\u{202e}gnp\u{1b}[2J"


def state(page):
    return page.locator(".page-head .badge").first


def figure(page, label):
    return page.locator(".stat").filter(has=page.get_by_text(label, exact=True)).locator("strong")


def rows(page, table):
    """Those that are in view, without the heading."""
    return page.get_by_role("table", name=table, exact=True).get_by_role("rowgroup").get_by_role("row")


def button(within, name):
    return within.get_by_role("button", name=name, exact=True)


def downloaded(control):
    with control.page.expect_download() as download:
        control.click()
    return download.value.path().read_bytes()


class Console:
    def __init__(self, context, url):
        self.context, self.url, self.page = context, url, context.new_page()

    def open(self, path=""):
        self.page.goto(f"{self.url}/#/{path}")
        return self.page

    def new_tab(self):
        return Console(self.context, self.url)

    def log_in(self, user, password):
        """Fills in the login form, which the page shows or is on its way to."""
        self.page.get_by_label("User", exact=True).fill(user)
        self.page.get_by_label("Password").fill(password)
        self.page.get_by_role("button", name="Log in").click()

    def section(self, title):
        self.page.get_by_role("navigation", name="Sections").get_by_role("link", name=title, exact=True).click()

    def form(self, opener, **fields):
        """Clicks a button, or the one with that name, and fills in the dialog that it opens."""
        (button(self.page.get_by_role("main"), opener) if isinstance(opener, str) else opener).click()
        dialog = self.page.locator("dialog:has(form)")
        for name, text in fields.items():
            dialog.locator(f"[name={name}]").fill(text)
        return dialog

    def submit(self):
        """Sends the form in the dialog, and waits until it has succeeded."""
        form = self.page.locator("dialog form")
        form.locator("[type=submit]").click()
        expect(form.filter(has_not=self.page.get_by_role("alert"))).to_have_count(0)
        assert not form.count(), form.get_by_role("alert").all_inner_texts()

    def act(self, opener, **fields):
        self.form(opener, **fields)
        self.submit()

    def close_dialog(self):
        button(self.page.get_by_role("dialog").last, "Close").click()

    def copied(self, control):
        self.context.grant_permissions(["clipboard-read", "clipboard-write"])
        self.page.evaluate("navigator.clipboard.writeText('')")
        control.click()
        return wait_until("the clipboard", lambda: self.page.evaluate("navigator.clipboard.readText()"))

    def expect_connection(self, state):
        expect(self.page.get_by_role("status", name="Connection")).to_have_text(state)

    def check(self, name, long=False):
        """No violations of axe-core and no sideways scrolling; in the long form also dark, and 400 px wide.

        With `long`, the short form leaves this check out.
        """
        if long and not LONG:
            return
        expect(self.page.locator("h1")).to_be_visible()
        expect(self.page.locator(".loading")).to_have_count(0)
        others = [("dark", "dark", WIDE), ("narrow", "light", NARROW)] if LONG else []
        for variant, scheme, size in [*others, ("light", "light", WIDE)]:
            self.page.emulate_media(color_scheme=scheme)
            self.page.set_viewport_size(size)
            self.page.evaluate("new Promise(done => requestAnimationFrame(() => requestAnimationFrame(done)))")
            if SCREENSHOTS:
                self.page.screenshot(path=Path(SCREENSHOTS) / f"{name}-{variant}.png", caret="initial")
            results = Axe().run(self.page, options={"resultTypes": ["violations"], "preload": False})
            assert not results.violations_count, f"{name}, {variant}: {results.generate_report()}"
            assert self.page.evaluate("document.documentElement.scrollWidth <= innerWidth"), f"{name}, {variant}"
