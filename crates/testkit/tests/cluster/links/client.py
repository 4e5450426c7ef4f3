"""client.py BROKERS ACTION ARGUMENT...: does with librdkafka what kcat cannot."""

import os
import sys

from confluent_kafka import Consumer, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    NewPartitions,
    NewTopic,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

settings = {"bootstrap.servers": sys.argv[1], "log_level": 0}
admin = AdminClient(settings)


def finish(futures):
    for future in futures.values():
        future.result()


def create(topic, partitions, *config):
    finish(admin.create_topics([NewTopic(topic, int(partitions), config=dict(it.split("=") for it in config))]))


def delete(topic):
    finish(admin.delete_topics([topic]))


def grow(topic, partitions):
    finish(admin.create_partitions([NewPartitions(topic, int(partitions))]))


def trim(topic, offset):
    finish(admin.delete_records([TopicPartition(topic, 0, int(offset))]))


def password(user, text):
    info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)
    finish(admin.alter_user_scram_credentials([UserScramCredentialUpsertion(user, info, text.encode())]))


def commit(group, topic, offset):
    consumer = Consumer(settings | {"group.id": group})
    consumer.commit(offsets=[TopicPartition(topic, 0, int(offset))], asynchronous=False)


def position(group, topic):
    print(f"at {Consumer(settings | {'group.id': group}).committed([TopicPartition(topic, 0)])[0].offset}.")


def share(group, topic, count):
    consumer = ShareConsumer(settings | {"group.id": group})
    consumer.subscribe([topic])
    seen = set()
    while len(seen) < int(count):
        seen |= {(it.partition(), it.offset()) for it in consumer.poll(1) if not it.error()}


def transact(topic, *endings):
    producer = Producer(settings | {"transactional.id": "till", "compression.type": "zstd"})
    producer.init_transactions()
    for ending in endings:
        producer.begin_transaction()
        for number in range(10):
            producer.produce(topic, key=str(number), value=ending * 20, headers={"n": str(number)})
        producer.flush()
        if ending == "open":
            os._exit(0)
        getattr(producer, f"{ending}_transaction")()


globals()[sys.argv[2]](*sys.argv[3:])
