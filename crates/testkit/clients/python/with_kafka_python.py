"""kafka-python in the roles that ../README.md describes. It has only the classic group protocol."""

import contextlib
import itertools
import logging
import os
import signal
import sys
import time

from kafka import KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition
from kafka.errors import KafkaTimeoutError

import login
import samples

PARTITIONS = 3
PACE_MS = 100
STUCK_SECONDS = 8

brokers, role, topic, group, _protocol, stop = sys.argv[1:]
connection = {"bootstrap_servers": brokers, **login.for_kafka_python()}


def polls(consumer):
    """Yields the records of each poll that has some."""
    while not os.path.exists(stop):
        if records := list(itertools.chain(*consumer.poll(PACE_MS).values())):
            yield records
    consumer.close()


def new_consumer(auto_commit):
    return KafkaConsumer(
        topic,
        **connection,
        group_id=group,
        auto_offset_reset="earliest",
        isolation_level="read_committed",
        enable_auto_commit=auto_commit,
    )


def produce():
    producer = KafkaProducer(**connection)
    count = 0
    while not os.path.exists(stop):
        sent = [producer.send(topic, b"%d" % (count + at), partition=at) for at in range(PARTITIONS)]
        for acknowledgement in sent:
            acknowledgement.get()
        count += PARTITIONS
        print(count)
        time.sleep(PACE_MS / 1000)
    producer.close()


def consume():
    for records in polls(new_consumer(auto_commit=True)):
        for record in records:
            print(record.value.decode())


class Stuck(BaseException):
    """kafka-python 3.0.12 drops a transactional request if the coordinator refuses the connection, and waits forever."""


def raise_stuck(_signal, _frame):
    raise Stuck


@contextlib.contextmanager
def time_limit():
    signal.signal(signal.SIGALRM, raise_stuck)
    signal.alarm(STUCK_SECONDS)
    yield
    signal.alarm(0)


def abandon(producer):
    """Closing fails while records are under way. The next instance fences them."""
    with contextlib.suppress(KafkaTimeoutError):
        producer.close(timeout=0)


def transactional_producer():
    """A new instance, which ends the transaction of the previous one."""
    while True:
        producer = KafkaProducer(**connection, transactional_id=group)
        try:
            with time_limit():
                producer.init_transactions()
            return producer
        except Stuck:
            abandon(producer)


def transact(producer, consumer, records, commit):
    producer.begin_transaction()
    for record in records:
        producer.send(f"{topic}-copy", record.value, partition=record.partition)
    offsets = {TopicPartition(topic, it.partition): OffsetAndMetadata(it.offset + 1, "", -1) for it in records}
    producer.send_offsets_to_transaction(offsets, consumer.group_metadata())
    producer.flush()
    if commit:
        producer.commit_transaction()
    else:
        producer.abort_transaction()


def copy():
    producer = transactional_producer()
    consumer = new_consumer(auto_commit=False)
    for records, abort_first in zip(polls(consumer), itertools.cycle([True, False])):
        try:
            with time_limit():
                if abort_first:
                    transact(producer, consumer, records, commit=False)
                transact(producer, consumer, records, commit=True)
        except Stuck:
            abandon(producer)
            producer = transactional_producer()
            for partition in consumer.assignment():
                consumer.seek(partition, max(consumer.committed(partition) or 0, 0))
    producer.close()


def write():
    for codec in samples.CODECS:
        compression = None if codec == "none" else codec
        producer = KafkaProducer(
            **connection, compression_type=compression, batch_size=500_000, linger_ms=PACE_MS
        )
        for acknowledgement in [producer.send(topic, **record) for record in samples.batch(group, codec)]:
            acknowledgement.get()
        producer.close()


def read():
    consumer = KafkaConsumer(topic, **connection, auto_offset_reset="earliest")
    for record in consumer:
        if samples.show(record.offset, record.key, record.headers, record.value):
            break
    consumer.close()


logging.basicConfig(level=logging.INFO, format="%(asctime)s %(name)s %(message)s")
{"produce": produce, "consume": consume, "copy": copy, "write": write, "read": read}[role]()
