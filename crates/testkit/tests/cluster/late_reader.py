"""Commits offset 1 of a topic's first partition, waits for SIGINT, and then reads from the committed offset.

It sends no heartbeats, so it asks the node that took its commit for the offset.
"""

import signal
import sys

from confluent_kafka import Consumer, TopicPartition

brokers, group, topic = sys.argv[1:]
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
consumer = Consumer({"bootstrap.servers": brokers, "group.id": group, "enable.auto.commit": False})
consumer.commit(offsets=[TopicPartition(topic, 0, 1)], asynchronous=False)
print("committed", flush=True)
signal.sigwait([signal.SIGINT])
consumer.assign([TopicPartition(topic, 0)])
while True:
    record = consumer.poll()
    print(record.error() or f"read offset {record.offset()}", flush=True)
