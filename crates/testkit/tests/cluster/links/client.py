"""client.py BROKERS ACTION ARGUMENT...: does with librdkafka what kcat cannot."""

import os
import sys
import time

from confluent_kafka import AcknowledgeType, Consumer, KafkaError, KafkaException, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    OffsetSpec,
    ResourceType,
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


def configure_group(group, setting):
    entry = ConfigEntry(*setting.split("="), incremental_operation=AlterConfigOpType.SET)
    finish(admin.incremental_alter_configs([ConfigResource(ResourceType.GROUP, group, incremental_configs=[entry])]))


def password(user, text):
    info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)
    finish(admin.alter_user_scram_credentials([UserScramCredentialUpsertion(user, info, text.encode())]))


def commit(group, topic, offset):
    """A new Kafka creates and loads its topic of offsets at the first commit, for longer than librdkafka retries."""
    not_ready = (KafkaError.COORDINATOR_LOAD_IN_PROGRESS, KafkaError.COORDINATOR_NOT_AVAILABLE, KafkaError.NOT_COORDINATOR)
    consumer = Consumer(settings | {"group.id": group})
    end = time.monotonic() + 30
    while True:
        try:
            consumer.commit(offsets=[TopicPartition(topic, 0, int(offset))], asynchronous=False)
            return
        except KafkaException as error:
            if error.args[0].code() not in not_ready or time.monotonic() > end:
                raise


def position(group, topic):
    print(f"at {Consumer(settings | {'group.id': group}).committed([TopicPartition(topic, 0)])[0].offset}.")


def share(group, topic, count):
    consumer = ShareConsumer(settings | {"group.id": group})
    consumer.subscribe([topic])
    seen = set()
    while len(seen) < int(count):
        seen |= {(it.partition(), it.offset()) for it in consumer.poll(1) if not it.error()}


def accept(group, topic, count):
    """Commits after every poll, and prints the partition of each record."""
    with ShareConsumer(settings | {"group.id": group, "max.poll.records": 10}) as consumer:
        consumer.subscribe([topic])
        left = int(count)
        while left > 0:
            for message in consumer.poll(1):
                print(message.partition())
                left -= 1
            assert not any(consumer.commit_sync().values())


def reject(group, topic, count):
    with ShareConsumer(settings | {"group.id": group, "share.acknowledgement.mode": "explicit"}) as consumer:
        consumer.subscribe([topic])
        left = int(count)
        while left > 0:
            for message in consumer.poll(1):
                consumer.acknowledge(message, AcknowledgeType.REJECT)
                left -= 1
            assert not any(consumer.commit_sync().values())


def stamp(topic, *timestamps):
    """Writes a batch for each timestamp."""
    producer = Producer(settings)
    for timestamp in timestamps:
        producer.produce(topic, timestamp, timestamp=int(timestamp))
        producer.flush()


def greatest(topic):
    for future in admin.list_offsets({TopicPartition(topic, 0): OffsetSpec.max_timestamp()}).values():
        print(f"{future.result().timestamp} at {future.result().offset}.")


def trickle(topic, seconds):
    """Writes and prints ten records of 1 kB a second. Each must be acknowledged within 30 s."""
    failures = []
    producer = Producer(settings | {"enable.idempotence": True, "message.timeout.ms": 30_000})
    end = time.monotonic() + int(seconds)
    while time.monotonic() < end:
        for _ in range(10):
            value = os.urandom(500).hex()
            producer.produce(topic, value, value[:8], on_delivery=lambda error, _: error and failures.append(error))
            print(value)
        producer.flush()
        assert not failures, failures
        # No event is left, so this sets the pace.
        producer.poll(1)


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
