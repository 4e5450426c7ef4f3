"""busy.py BROKERS TOPIC KIND: writes to TOPIC until the file `stop` exists, and prints each record once it is committed.

With KIND `transactions`, every third transaction is aborted, and that of another producer stays open until the end.
Meanwhile the group TOPIC keeps committing the offset of the last committed record.
"""

import contextlib
import itertools
import os
import sys
import threading

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

brokers, topic, kind = sys.argv[1:]
settings = {"bootstrap.servers": brokers, "enable.idempotence": True, "linger.ms": 5}
numbers = itertools.count()
confirmed = []
stopped = threading.Event()


def confirm(lines):
    confirmed.extend(lines)
    print("\n".join(lines), flush=True)


def commit_offsets():
    consumer = Consumer({"bootstrap.servers": brokers, "group.id": topic})
    while not stopped.wait(0.05):
        if confirmed:
            position = TopicPartition(topic, 0, int(confirmed[-1].split()[0]))
            with contextlib.suppress(KafkaException):
                consumer.commit(offsets=[position], asynchronous=False)


def transactional(name):
    producer = Producer({**settings, "transactional.id": name, "transaction.timeout.ms": 900_000})
    producer.init_transactions(120)
    return producer


def write(producer):
    """Returns the offset and the key of the record."""
    number = next(numbers)
    delivered = []
    value = f"{number}-{'x' * 500}"
    producer.produce(topic, key=str(number % 50), value=value, on_delivery=lambda *both: delivered.extend(both))
    producer.flush()
    error, record = delivered
    assert error is None, error
    return f"{record.offset()} {record.key().decode()}"


committer = threading.Thread(target=commit_offsets, daemon=True)
committer.start()
if kind == "transactions":
    slow = transactional("slow")
    slow.begin_transaction()
    last = write(slow)
    quick = transactional("quick")
    for commits in itertools.cycle([True, True, False]):
        if os.path.exists("stop"):
            break
        quick.begin_transaction()
        written = [write(quick) for _ in range(4)]
        if commits:
            quick.commit_transaction()
            confirm(written)
        else:
            quick.abort_transaction()
    slow.commit_transaction()
    print(last)
else:
    plain = Producer(settings)
    while not os.path.exists("stop"):
        confirm([write(plain)])
stopped.set()
committer.join()
