"""with_oauth.py SETTINGS TOPIC [TOKEN]: writes one record with OAUTHBEARER. Prints `written`, or the first error.

SETTINGS is a JSON object. Without TOKEN, librdkafka gets one from the issuer that the settings name.
"""

import json
import sys
import time

from confluent_kafka import Producer

settings, topic, *token = sys.argv[1:]
outcomes = []
config = {**json.loads(settings), "error_cb": outcomes.append}
if token:
    config["oauth_cb"] = lambda _: (token[0], time.time() + 3600)
producer = Producer(config)
producer.produce(topic, b"from librdkafka", on_delivery=lambda error, _: outcomes.append(error or "written"))
while not outcomes:
    producer.poll(0.1)
print(outcomes[0])
