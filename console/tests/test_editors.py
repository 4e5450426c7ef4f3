"""Forms whose operation replaces all settings, among them secrets that cannot be read back."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from playwright.sync_api import expect

pytestmark = pytest.mark.long


class Files(BaseHTTPRequestHandler):
    """Enough of S3 to set a schedule, and enough of an issuer to configure it."""

    def answer(self, status, body=b""):
        self.send_response(status)
        self.send_header("content-length", len(body))
        self.send_header("etag", '"1"')
        self.send_header("last-modified", self.date_time_string())
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        body = b"<ListBucketResult/>" if "list-type" in self.path else self.server.files.get(self.path)
        self.answer(404 if body is None else 200, body or b"")

    def do_PUT(self):
        self.server.files[self.path] = self.rfile.read(int(self.headers["content-length"]))
        self.answer(200)

    def do_DELETE(self):
        self.server.files.pop(self.path, None)
        self.answer(204)


@pytest.fixture
def url():
    with ThreadingHTTPServer(("127.0.0.1", 0), Files) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        discovery = json.dumps({"issuer": url, "jwks_uri": f"{url}/keys"}).encode()
        server.files = {"/.well-known/openid-configuration": discovery, "/keys": b'{"keys": []}'}
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield url
        server.shutdown()


def edit(page, shown, secrets, changes):
    """The form shows what is there, and asks for each secret again before it makes the changes."""
    for field, value in (shown | dict.fromkeys(secrets, "(hidden)")).items():
        expect(page.locator(f"[name={field}]")).to_have_value(str(value))
    page.locator("main details").evaluate_all("all => all.forEach(it => it.open = true)")
    for field, value in changes.items():
        page.locator(f"[name={field}]").fill(value)
    for field, value in secrets.items():
        page.locator("main [type=submit]").click()
        expect(page.locator(f"[name={field}]")).to_have_attribute("aria-invalid", "true")
        page.locator(f"[name={field}]").fill(value)
    page.locator("main [type=submit]").click()
    expect(page.get_by_text("Answered")).to_be_visible()


def test_a_schedule_keeps_its_s3_settings(cluster, console, url):
    shown = {"store": "s3://bucket/old", "endpoint": url, "region": "eu-west-1", "access_key_id": "ID", "keep": 3}
    secrets = {"secret_access_key": "hunter2", "session_token": "hunter3"}
    cluster.call("backup.schedule", at="2100-01-01T03:00:00Z", unencrypted_secrets=True, **shown, **secrets)
    before = cluster.call("backup.status", with_access="true")["schedule"]
    assert "hunter" not in str(before)
    edit(console.open("operations/backup.schedule"), shown, secrets, {"store": "s3://bucket/new"})
    after = cluster.call("backup.status", with_access="true")["schedule"]
    assert after == before | {"store": "s3://bucket/new", "next_in_ms": after["next_in_ms"]}
    cluster.call("backup.unschedule")


def test_single_sign_on_keeps_its_settings(cluster, console, url):
    shown = {"issuer": url, "client_id": "muster", "audience": "api", "scopes": "email roles", "session_minutes": 90}
    shown |= {"name_claim": "login", "groups_claim": "teams"}
    secrets = {"client_secret": "hunter2"}
    before = cluster.call("sso.configure", **shown, **secrets)["provider"]
    edit(console.open("operations/sso.configure"), shown, secrets, {"groups_claim": "roles"})
    assert cluster.call("sso.show")["provider"] == before | {"groups_claim": "roles"}
    cluster.call("sso.disable")
