"""The addresses of the topic and the database."""

import os

from pg8000.native import Connection

# muster sets this variable in every VM that has a role.
KAFKA = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
TOPIC = "shop-orders"


def database() -> Connection:
    return Connection("postgres", host="db", password=os.environ["POSTGRES_PASSWORD"])
