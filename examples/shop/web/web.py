"""Takes an order with POST, and lists the stored orders with GET."""

from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from uuid import uuid4

from connections import KAFKA, TOPIC, database
from kafka import KafkaProducer

producer = KafkaProducer(bootstrap_servers=KAFKA, acks="all")


class Orders(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        item = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        producer.send(TOPIC, key=uuid4().hex.encode(), value=item).get(timeout=30)
        self.answer("ordered\n")

    def do_GET(self) -> None:
        with database() as connection:
            rows = connection.run("select item from orders order by item")
        self.answer("".join(f"{item}\n" for [item] in rows))

    def answer(self, text: str) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.end_headers()
        self.wfile.write(text.encode())


ThreadingHTTPServer(("", 8000), Orders).serve_forever()
