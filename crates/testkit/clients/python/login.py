"""The settings in the file that KAFKA_LOGIN names, for either library."""

import json
import os
import ssl
import time
from pathlib import Path

path = os.environ.get("KAFKA_LOGIN")
settings = json.loads(Path(path).read_text()) if path else {}


def for_confluent_kafka():
    if settings.get("sasl.mechanism") == "OAUTHBEARER":
        return {**settings, "oauth_cb": lambda _: (settings["sasl.password"], time.time() + 3600)}
    return settings


def for_kafka_python():
    if not settings:
        return {}
    context = ssl.create_default_context(cadata=settings["ssl.ca.pem"])
    if "ssl.key.pem" in settings:
        pair = Path(f"{path}.pem")
        pair.write_text(settings["ssl.key.pem"] + settings["ssl.certificate.pem"])
        context.load_cert_chain(pair)
    return {
        "security_protocol": settings["security.protocol"],
        "ssl_context": context,
        "sasl_mechanism": settings.get("sasl.mechanism"),
        "sasl_plain_username": settings.get("sasl.username"),
        "sasl_plain_password": settings.get("sasl.password"),
    }
