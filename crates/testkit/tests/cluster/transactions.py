"""Copies records from one topic to another, each exactly once: what is read, written and committed belongs to one transaction.

Now and then it aborts a transaction on purpose, and begins anew as another instance. Prints what it does; never ends.
"""

import sys
import time

from confluent_kafka import Consumer, KafkaException, Producer

brokers, source, target = sys.argv[1:]
common = {"bootstrap.servers": brokers, "reconnect.backoff.max.ms": 200}


def start():
    producer = Producer({**common, "transactional.id": "copier", "transaction.timeout.ms": 10_000})
    producer.init_transactions(60)
    consumer = Consumer(
        {
            **common,
            "group.id": "copiers",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "isolation.level": "read_committed",
            "session.timeout.ms": 6_000,
        }
    )
    consumer.subscribe([source])
    return producer, consumer


producer, consumer = start()
round = 0
last_assigned = time.monotonic()
while True:
    received = consumer.consume(20, 0.5)
    for error in filter(None, (record.error() for record in received)):
        print("consumer:", error, flush=True)
    records = [record for record in received if not record.error()]
    if consumer.assignment():
        last_assigned = time.monotonic()
    elif time.monotonic() - last_assigned > 20:
        # A consumer of librdkafka 2.0 goes on asking a broker that has died for its topic, and does not join meanwhile.
        print("again: no partitions", flush=True)
        consumer.close()
        producer, consumer = start()
        last_assigned = time.monotonic()
    if not records:
        continue
    round += 1
    try:
        producer.begin_transaction()
        for record in records:
            producer.produce(target, record.value(), partition=record.partition())
        if round % 5 == 0:
            # Records that were never sent would leave nothing to abort.
            producer.flush(60)
            raise RuntimeError("aborted on purpose")
        producer.send_offsets_to_transaction(
            consumer.position(consumer.assignment()), consumer.consumer_group_metadata(), 60
        )
        producer.commit_transaction(60)
        print("copied", len(records), flush=True)
    except (KafkaException, RuntimeError) as error:
        # Whatever became of it: a new instance ends it, and goes on where the last committed one ended.
        print("again:", error, flush=True)
        consumer.close()
        producer, consumer = start()
