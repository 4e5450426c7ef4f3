"""change_topics.py BROKERS USER PASSWORD VERB:TOPIC...: prints `done`, or `refused` and the error, for each request."""

import sys
from concurrent.futures import Future

from confluent_kafka import KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewPartitions, NewTopic

brokers, user, password, *requests = sys.argv[1:]
config = {
    "bootstrap.servers": brokers,
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "SCRAM-SHA-256",
    "sasl.username": user,
    "sasl.password": password,
}
admin = AdminClient(config)


def write(topic):
    producer, outcome = Producer(config), Future()

    def delivered(error, _):
        outcome.set_exception(KafkaException(error)) if error else outcome.set_result(None)

    producer.produce(topic, b"{}", on_delivery=delivered)
    producer.flush()
    return {topic: outcome}


VERBS = {
    "write": write,
    "create": lambda topic: admin.create_topics([NewTopic(topic, 1)]),
    "delete": lambda topic: admin.delete_topics([topic]),
    "truncate": lambda topic: admin.delete_records([TopicPartition(topic, 0, 1)]),
    "expire": lambda topic: admin.alter_configs([ConfigResource("topic", topic, {"retention.ms": "1"})]),
    "compact": lambda topic: admin.alter_configs([ConfigResource("topic", topic, {"cleanup.policy": "compact"})]),
    "grow": lambda topic: admin.create_partitions([NewPartitions(topic, 9)]),
}

for request in requests:
    verb, topic = request.split(":")
    (outcome,) = VERBS[verb](topic).values()
    print(f"refused {outcome.exception()}" if outcome.exception() else "done")
