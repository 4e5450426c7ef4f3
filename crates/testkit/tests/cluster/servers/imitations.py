"""Servers that no package has, as their documentation and source describe them. Each prints `ready`.

registry PORT SUBJECTS confluent|redpanda   allows 75 reads a second, and fails once in 100; Redpanda's has no `/schemas`
broker PORT BEHIND                          Redpanda's answers in front of a muster, from 40 ms away
doorman PORT MECHANISM...                   a broker that refuses each login after 6 s
"""

import collections
import http.server
import itertools
import json
import socket
import socketserver
import struct
import sys
import time
import urllib.parse
from pathlib import Path

kind, port, *arguments = sys.argv[1:]
recent = collections.deque(maxlen=75)
requests = itertools.count(1)


def version(subject, number):
    schema = json.dumps({"type": "record", "name": f"R{subject}", "doc": str(number), "fields": []})
    return {"subject": f"s/{subject}", "version": number, "id": 2 * subject + number, "schema": schema}


def registry_answer(words, query):
    """The first subject has two versions, of which the first is deleted. The file `level` has the last subject's level."""
    count, with_deleted = int(arguments[0]), query.get("deleted") == "true"

    def numbers(subject):
        return ([1, 2] if with_deleted else [2]) if subject == 0 else [1]

    match words:
        case ["schemas"] if arguments[1] == "confluent":
            rows = [version(subject, number) for subject in range(count) for number in numbers(subject)]
            return rows[int(query["offset"]) :][: min(int(query["limit"]), 200)]
        case ["subjects"]:
            return [f"s/{subject}" for subject in range(count)]
        case ["subjects", name, "versions"]:
            return numbers(int(name[2:]))
        case ["subjects", name, "versions", number] if int(number) in numbers(int(name[2:])):
            return version(int(name[2:]), int(number))
        case ["contexts"]:
            return [".", ".staging"]
        case ["config"]:
            return {"compatibilityLevel": "BACKWARD"}
        case ["config", name] if name == f"s/{count - 1}":
            return {"compatibilityLevel": Path("level").read_text().strip()}
    return None


class Registry(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def do_GET(self):
        url, found = urllib.parse.urlsplit(self.path), None
        if len(recent) == recent.maxlen and recent[0] > time.monotonic() - 1:
            status = 429
        elif next(requests) % 100 == 0:
            status = 500
        else:
            recent.append(time.monotonic())
            words = [urllib.parse.unquote(word) for word in url.path.strip("/").split("/")]
            found = registry_answer(words, dict(urllib.parse.parse_qsl(url.query)))
            status = 404 if found is None else 200
        body = json.dumps({"error_code": 40401} if found is None else found).encode()
        # A gateway loses the registry between two requests of a pass.
        if Path("lost").exists() and "deleted=true" not in url.query:
            status, body = 404, b"404 page not found"
        if url.path == "/schemas" and int(dict(urllib.parse.parse_qsl(url.query))["limit"]) > 250 and status == 200:
            status = 422
        self.send_response(status)
        self.send_header("content-length", str(len(body)))
        if status == 429:
            self.send_header("retry-after", "1")
        self.end_headers()
        self.wfile.write(body)


def frames(file):
    while len(size := file.read(4)) == 4:
        yield file.read(int.from_bytes(size))


def text(word):
    return struct.pack(">h", len(word)) + word.encode()


def framed(data):
    return len(data).to_bytes(4) + data


class Broker(socketserver.StreamRequestHandler):
    disable_nagle_algorithm = True

    def handle(self):
        host, behind_port = arguments[0].split(":")
        with socket.create_connection((host, int(behind_port))) as behind:
            answers = frames(behind.makefile("rb"))
            for request in frames(self.rfile):
                key, asked = struct.unpack(">hh", request[:4])
                if key == 2 and asked > 4:
                    return
                behind.sendall(framed(request))
                answer = bytearray(next(answers))
                if key == 18 and asked == 0:
                    for at in range(10, len(answer), 6):
                        if answer[at : at + 2] == b"\0\2":
                            answer[at + 4 : at + 6] = b"\0\4"
                if key == 3 and (at := answer.find(b"\7legacy")) >= 0:
                    answer[at + 7 : at + 23] = bytes(16)
                if key == 32:
                    for name, old, new in [("delete.retention.ms", "86400000", "-1"), ("cleanup.policy", "delete", "")]:
                        answer = answer.replace(text(name) + text(old), text(name) + text(new))
                time.sleep(0.04)
                self.wfile.write(framed(answer))


class Doorman(socketserver.StreamRequestHandler):
    def handle(self):
        for request in frames(self.rfile):
            key = int.from_bytes(request[:2])
            if key == 18:
                body = struct.pack(">hi", 0, 40) + b"".join(struct.pack(">hhh", api, 0, 13) for api in range(40))
            elif key == 17:
                error = 0 if any(request.endswith(text(name)) for name in arguments) else 33
                body = struct.pack(">hi", error, len(arguments)) + b"".join(map(text, arguments))
            else:
                time.sleep(6)
                body = struct.pack(">h", 58) + text("wrong password") + bytes(12)
            self.wfile.write(framed(request[4:8] + body))


handler = {"registry": Registry, "broker": Broker, "doorman": Doorman}[kind]
with http.server.ThreadingHTTPServer(("127.0.0.1", int(port)), handler) as server:
    print("ready", flush=True)
    server.serve_forever()
