"""The share consumer of confluent-kafka, in the role `work` that ../README.md describes. It cannot renew locks."""

import sys
from pathlib import Path

from confluent_kafka import AcknowledgeType, ShareConsumer

VERDICTS = {"release": AcknowledgeType.RELEASE, "reject": AcknowledgeType.REJECT}

brokers, _, topic, group, _, stop = sys.argv[1:]
settings = {"bootstrap.servers": brokers, "group.id": group, "share.acknowledgement.mode": "explicit"}
with ShareConsumer(settings) as consumer:
    consumer.subscribe([topic])
    while not Path(stop).exists():
        lines = []
        for message in consumer.poll(0.1):
            value = message.value().decode()
            consumer.acknowledge(message, VERDICTS.get(value.split("-")[0], AcknowledgeType.ACCEPT))
            lines.append(f"{value} {message.delivery_count()}")
        confirmed = all(error is None for error in consumer.commit_sync().values())
        for line in lines:
            print(line, "confirmed" if confirmed else "unconfirmed")
