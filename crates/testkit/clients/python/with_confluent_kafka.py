"""confluent-kafka (librdkafka) in the roles that ../README.md describes."""

import itertools
import os
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

import login
import samples

PARTITIONS = 3
PACE_SECONDS = 0.1
HANG_SECONDS = 10

brokers, role, topic, group, protocol, stop = sys.argv[1:]
connection = {"bootstrap.servers": brokers, **login.for_confluent_kafka()}


def fail_unless_delivered(error, _record):
    if error:
        raise KafkaException(error)


def polls(consumer):
    """Yields the records of each poll that has some."""
    consumer.subscribe([topic])
    while not os.path.exists(stop):
        events = consumer.consume(500, PACE_SECONDS)
        for event in events:
            if event.error():
                print(event.error(), file=sys.stderr)
        if records := [event for event in events if not event.error()]:
            yield records
    consumer.close()


def new_consumer(auto_commit):
    return Consumer(
        {
            **connection,
            "group.id": group,
            "group.protocol": protocol,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": auto_commit,
        }
    )


def retried(call, *arguments):
    while True:
        try:
            return call(*arguments)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def produce():
    producer = Producer({**connection, "enable.idempotence": True})
    count = 0
    while not os.path.exists(stop):
        for partition in range(PARTITIONS):
            producer.produce(topic, str(count + partition), partition=partition, on_delivery=fail_unless_delivered)
        producer.flush()
        count += PARTITIONS
        print(count)
        time.sleep(PACE_SECONDS)


def consume():
    for records in polls(new_consumer(auto_commit=True)):
        for record in records:
            print(record.value().decode())


def transactional_producer():
    producer = Producer({**connection, "transactional.id": group})
    retried(producer.init_transactions)
    return producer


def sent_offsets(producer, offsets, membership):
    """False if the call hangs, as it can once the group's coordinator has died (confluentinc/librdkafka#5511)."""
    errors = []

    def send():
        try:
            retried(producer.send_offsets_to_transaction, offsets, membership)
        except KafkaException as error:
            errors.append(error)

    thread = threading.Thread(target=send, daemon=True)
    thread.start()
    thread.join(HANG_SECONDS)
    hangs = thread.is_alive()
    if errors:
        raise errors[0]
    return not hangs


def copy():
    producer = transactional_producer()
    consumer = new_consumer(auto_commit=False)
    commits = itertools.cycle([False, True, True])
    for records in polls(consumer):
        ends = {record.partition(): record.offset() + 1 for record in records}
        offsets = [TopicPartition(topic, partition, end) for partition, end in ends.items()]
        for commit in commits:
            producer.begin_transaction()
            for record in records:
                producer.produce(f"{topic}-copy", record.value(), partition=record.partition())
            if not sent_offsets(producer, offsets, consumer.consumer_group_metadata()):
                print("replacing a producer that hangs; that aborts its transaction", file=sys.stderr)
                producer = transactional_producer()
                continue
            producer.flush()
            if commit:
                retried(producer.commit_transaction)
                break
            retried(producer.abort_transaction)


def await_commits():
    consumer = Consumer(
        {
            **connection,
            "group.id": group,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "fetch.wait.max.ms": 10,
        }
    )
    for partition in range(PARTITIONS):
        while True:
            # It begins at the group's offset, without joining the group.
            consumer.assign([TopicPartition(topic, partition)])
            event = consumer.poll()
            consumer.unassign()
            if event.error() and event.error().code() == KafkaError._PARTITION_EOF:
                break
            print(f"{group} is at {event.offset()} in partition {partition}", event.error(), file=sys.stderr)
            time.sleep(PACE_SECONDS)
    consumer.close()


def write():
    for codec in samples.CODECS:
        producer = Producer({**connection, "enable.idempotence": True, "compression.type": codec})
        for record in samples.batch(group, codec):
            producer.produce(topic, **record, on_delivery=fail_unless_delivered)
        producer.flush()


def read():
    consumer = new_consumer(auto_commit=False)
    consumer.assign([TopicPartition(topic, 0, 0)])
    while True:
        event = consumer.poll()
        if event.error():
            raise KafkaException(event.error())
        if samples.show(event.offset(), event.key(), event.headers(), event.value()):
            break
    consumer.close()


ROLES = {it.__name__.replace("_", "-"): it for it in [produce, consume, copy, await_commits, write, read]}
ROLES[role]()
