"""Real nodes, written to with librdkafka and asked through REST."""

import contextlib
import json
import subprocess
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from nodes import LIMIT_S, MUSTER, Cluster, Refused, free_address, http, wait_until

FILES = {"query.columns": "true", "query.index": "true"}
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "500", "max.compaction.lag.ms": "1000"}


class Result:
    def __init__(self, items):
        if "error" in items[-1]:
            raise Refused(json.dumps(items[-1]))
        self.columns = {it["name"]: it["type"] for it in items[0]["columns"]}
        self.types = [it["type"] for it in items[0]["columns"]]
        self.rows = [row for item in items for row in item.get("rows", [])]
        summary = items[-1]["summary"]
        self.warnings, self.truncated = summary["warnings"], summary["truncated"]
        self.from_log, self.from_files = summary["read_from_log"], summary["read_from_files"]


class SqlCluster(Cluster):
    def living(self):
        return [node for node in self.nodes if node.process.poll() is None]

    def post(self, path, body, node=None, token=None):
        headers = {"content-type": "application/json"}
        if token := token or self.token:
            headers["authorization"] = f"Bearer {token}"
        url = f"http://{(node or self.living()[0]).api}{path}"
        try:
            return http.open(Request(url, json.dumps(body).encode(), headers), timeout=4 * LIMIT_S)
        except HTTPError as error:
            raise Refused(error.read().decode()) from None

    def sql(self, query, node=None, token=None, **fields):
        with self.post("/v1/sql", {"query": query, **fields}, node, token) as answer:
            return Result([json.loads(line) for line in answer])

    def command(self, *words, **options):
        return subprocess.run(
            [MUSTER, *words], env=self.environment, capture_output=True, check=False, timeout=LIMIT_S, **options
        )

    def kafka(self, settings=()):
        return {"bootstrap.servers": ",".join(node.kafka for node in self.living()), "log_level": 0, **dict(settings)}

    def topic(self, name, values=(), partitions=1, config=()):
        self.call("topic.create", name=name, partitions=partitions, config={"retention.ms": "-1", **dict(config)})
        self.produce(name, [{"value": value} for value in values])

    def produce(self, topic, records, producer=None):
        if producer is None:
            producer = Producer(self.kafka({"enable.idempotence": True, "queue.buffering.max.messages": 0}))
        errors = set()
        for record in records:
            value = json.dumps(record["value"]) if isinstance(record["value"], dict) else record["value"]
            producer.produce(topic, **{**record, "value": value}, on_delivery=lambda error, _: errors.add(error))
        assert producer.flush(LIMIT_S) == 0 and errors <= {None}, errors

    def consume(self, topic, partitions=1):
        """The committed records, as librdkafka sees them."""
        settings = {"group.id": "none", "enable.auto.commit": False, "enable.partition.eof": True}
        with contextlib.closing(Consumer(self.kafka(settings))) as consumer:
            consumer.assign([TopicPartition(topic, number, -2) for number in range(partitions)])
            records, ended = [], set()
            while len(ended) < partitions:
                message = consumer.poll(LIMIT_S)
                if not message.error():
                    records.append(message)
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    ended.add(message.partition())
            return records

    def delete_records(self, topic, offset):
        admin = AdminClient(self.kafka())
        for done in admin.delete_records([TopicPartition(topic, 0, offset)]).values():
            done.result()

    def register(self, subject, kind, schema):
        body = {"schemaType": kind, "schema": schema if isinstance(schema, str) else json.dumps(schema)}
        number = json.load(self.post(f"/schema-registry/subjects/{subject}/versions", body))["id"]
        return b"\0" + number.to_bytes(4, "big")

    def await_files(self, topic, config=None, limit_s=2 * LIMIT_S):
        """Returns the node that keeps them, once they cover the whole topic."""
        if config:
            self.call("topic.configure", name=topic, config=config)

        def keeper():
            files = self.call("topic.files", name=topic)["files"]
            if any(it["behind"] for it in files):
                raise Refused(files)
            return next(node for node in self.nodes if node.name == files[0]["node"])

        return wait_until(f"the files of {topic}", keeper, limit_s)

    def engines(self):
        """The ids of the nodes' child processes."""
        parents = {node.process.pid for node in self.living()}
        found = []
        for stat in Path("/proc").glob("[0-9]*/stat"):
            with contextlib.suppress(OSError):
                state, parent = stat.read_text().rpartition(")")[2].split()[:2]
                if (
                    int(parent) in parents
                    and state != "Z"
                    and b"muster-query" in stat.with_name("cmdline").read_bytes()
                ):
                    found.append(int(stat.parent.name))
        return found


@contextlib.contextmanager
def started(folder, size, *flags):
    folder.mkdir(exist_ok=True)
    with contextlib.closing(SqlCluster(folder, size)) as cluster:
        for node in cluster.nodes:
            node.postgres = free_address()
            node.flags = ["--postgres-listen", node.postgres, *flags]
        cluster.start()
        yield cluster
