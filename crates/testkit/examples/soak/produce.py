"""BROKER TOPIC COUNT BYTES: writes records at full speed, each to a random partition."""

import os
import sys

from confluent_kafka import Producer

broker, topic, count, size = sys.argv[1:]
failures: list[object] = []
producer = Producer(
    {
        "bootstrap.servers": broker,
        "acks": "all",
        "queue.buffering.max.kbytes": 32768,
        "sticky.partitioning.linger.ms": 0,
        "on_delivery": lambda error, _: failures.extend([error] if error else []),
    }
)
# If it connects before the first record names the topic, librdkafka waits a second to look it up (its issue 3202).
producer.list_topics(topic, timeout=30)
value = os.urandom(int(size) // 2).hex().encode()
left = int(count)
while left:
    try:
        producer.produce(topic, value)
        left -= 1
    except BufferError:
        producer.poll(0.002)
producer.flush()
if failures:
    sys.exit(f"{len(failures)} records failed: {failures[0]}")
