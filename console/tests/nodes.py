"""Real nodes of the binary that MUSTER_BIN names, on loopback."""

import contextlib
import json
import os
import random
import signal
import socket
import subprocess
import time
import urllib.error
import urllib.request
import uuid
from pathlib import Path
from urllib.parse import quote, urlencode

ROOT = Path(__file__).parents[2]
MUSTER = os.environ.get("MUSTER_BIN", str(ROOT / "target/debug/muster"))
LIMIT_S = int(os.environ.get("TEST_LIMIT_S", "90"))
# Below the ports that the kernel gives to outgoing connections, so that a node finds its own free after a restart.
# `cargo xtask test` names a range that no other test uses.
PORT_RANGE = range(*map(int, os.environ.get("TEST_PORTS", "12000..20000").split("..")))
PORTS = iter(random.sample(PORT_RANGE, len(PORT_RANGE)))
http = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Refused(Exception):
    """The API answered with a problem document."""


def wait_until(what, condition, limit_s=LIMIT_S):
    """The first true value of `condition`. Until then, calls may fail."""
    deadline = time.monotonic() + limit_s
    while True:
        try:
            if seen := condition():
                return seen
        except (OSError, Refused) as error:
            seen = error
        assert time.monotonic() < deadline, f"waited in vain for {what}; last seen: {seen!r}"
        time.sleep(0.1)


@contextlib.contextmanager
def running(command, **options):
    """A process that is interrupted at the end, and killed if that does not help."""
    process = subprocess.Popen(command, **options)
    try:
        yield process
    finally:
        process.send_signal(signal.SIGINT)
        try:
            process.wait(LIMIT_S)
        finally:
            process.kill()


def free_address():
    for port in PORTS:
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            try:
                tcp.bind(("127.0.0.1", port))
                udp.bind(("127.0.0.1", port))
            except OSError:
                continue
        return f"127.0.0.1:{port}"


class Node:
    def __init__(self, folder, name):
        self.name, self.data, self.log = name, folder / name, folder / f"{name}.log"
        self.api, self.kafka, self.peer = free_address(), free_address(), free_address()
        self.entrance = free_address()
        self.flags = []
        self.process = self.preview = None
        self.site = f"http://{self.api}"

    def start(self, *verb):
        addresses = ["--api-listen", self.api, "--kafka-listen", self.kafka, "--peer-listen", self.peer]
        addresses += ["--http-listen", self.entrance, "--history-interval", "1s", *self.flags]
        command = [MUSTER, *(verb or ["up"]), "--name", self.name, "--data-dir", self.data, *addresses]
        with self.log.open("a") as log:
            self.process = subprocess.Popen([*command, "--parent", str(os.getpid())], stdout=log, stderr=log)

    def wait_ready(self):
        wait_until(f"{self.name} ({self.log})", lambda: http.open(f"http://{self.api}/readyz", timeout=10).read())

    @property
    def url(self):
        """Of its console. With CONSOLE_BUILD=1, that of a server for console/build in front of the node."""
        if os.environ.get("CONSOLE_BUILD") and not self.preview:
            host, port = free_address().split(":")
            command = ["node_modules/.bin/vite", "preview", "--host", host, "--port", port, "--logLevel", "error"]
            self.preview = subprocess.Popen(command, cwd=ROOT / "console", env={**os.environ, "MUSTER_API": self.api})
            self.site = f"http://{host}:{port}"
            wait_until("the preview", lambda: self.preview.poll() or http.open(self.site).read())
            assert not self.preview.poll(), "Vite runs one preview at a time: run this test without CONSOLE_BUILD"
        return self.site

    def kill(self):
        self.process.kill()
        self.process.wait()


class Cluster:
    def __init__(self, folder, size):
        self.folder = folder
        self.nodes = [Node(folder, f"node{number + 1}") for number in range(size)]
        self.environment = {**os.environ, "XDG_CONFIG_HOME": str(folder), "MUSTER_API": self.nodes[0].api}
        self.environment.pop("MUSTER_TOKEN", None)
        self.token = self.password = None

    def start(self, *verb):
        first, *others = self.nodes
        first.start(*verb)
        first.wait_ready()
        paths = json.load(http.open(f"http://{first.api}/openapi.json"))["paths"]
        self.routes = {it["operationId"]: (method, path) for path in paths for method, it in paths[path].items()}
        described = [it for methods in paths.values() for it in methods.values()]
        self.keyed = {it["operationId"] for it in described if it.get("x-muster-idempotency") == "keyed"}
        for node in others:
            node.start("join", self.call("token.create")["token"])
            node.wait_ready()
        if others:
            wait_until("three voters", lambda: "survives" in self.call("cluster.status")["fault_tolerance"])

    def require_logins(self):
        self.password = self.call("access.enable")["password"]
        self.token = json.loads(self.run("api-token", "create", "tests", "--role", "admin", "-o", "json"))["token"]

    def close(self):
        """Nodes take their VMs with them on SIGINT."""
        processes = [process for node in self.nodes for process in (node.process, node.preview) if process]
        for process in processes:
            process.send_signal(signal.SIGCONT)
            process.send_signal(signal.SIGINT)
        for process in processes:
            try:
                process.wait(LIMIT_S)
            finally:
                process.kill()

    def call(self, operation, /, **fields):
        """The output of an operation that an administrator calls; of a stream, the list of its items."""
        method, path = self.routes[operation]
        for name in [name for name in fields if f"{{{name}}}" in path]:
            path = path.replace(f"{{{name}}}", quote(str(fields.pop(name)), safe=""))
        body = json.dumps(fields).encode() if method in ("post", "put") else None
        if body is None:
            query = {name: json.dumps(it) if isinstance(it, bool) else it for name, it in fields.items()}
            path += "?" + urlencode(query, doseq=True)
        node = next(node for node in self.nodes if node.process.poll() is None)
        headers = {"content-type": "application/json"} | (
            {"authorization": f"Bearer {self.token}"} if self.token else {}
        )
        if operation in self.keyed:
            headers["idempotency-key"] = str(uuid.uuid4())
        request = urllib.request.Request(f"http://{node.api}{path}", body, headers, method=method.upper())
        deadline = time.monotonic() + LIMIT_S
        while True:
            try:
                with http.open(request, timeout=LIMIT_S) as answer:
                    streams = "ndjson" in answer.headers["content-type"]
                    return list(map(json.loads, answer)) if streams else json.load(answer)
            except urllib.error.HTTPError as error:
                # On a busy machine, a call can meet an election or a disk that stalls.
                if error.code not in (503, 504) or time.monotonic() > deadline:
                    raise Refused(f"{operation}: {error.read().decode()}") from None
            time.sleep(0.1)

    def kcat(self, *words):
        """The command line of a Kafka client that is logged in."""
        settings = self.folder / "kcat.conf"
        if not settings.exists():
            settings.write_text(self.run("user", "client-config", "admin", "--for", "librdkafka"))
        return ["kcat", "-q", "-F", settings, *words]

    def run(self, *words, input=None):
        """What the command line prints."""
        done = subprocess.run(
            [MUSTER, *words],
            input=input,
            cwd=self.folder,
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=4 * LIMIT_S,
            check=False,
        )
        assert done.returncode == 0, done.stderr
        return done.stdout
