"""Stores each order of the topic in the database."""

import signal
import sys
from contextlib import closing

from connections import KAFKA, TOPIC, database
from kafka import KafkaConsumer

# An order that is read again after a crash is still stored only once.
STORE = "insert into orders values (:id, :item) on conflict do nothing"

# A consumer that ends without leaving its group holds up the next one.
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
consumer = KafkaConsumer(
    TOPIC,
    bootstrap_servers=KAFKA,
    group_id=TOPIC,
    auto_offset_reset="earliest",
    enable_auto_commit=False,
)
with closing(consumer), database() as connection:
    for record in consumer:
        item = record.value.decode(errors="replace").replace("\0", "")
        connection.run(STORE, id=record.key.decode(), item=item)
        consumer.commit()
