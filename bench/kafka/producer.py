"""Produces records of 100 bytes with librdkafka as fast as it can, and prints their number and the seconds as JSON.

Usage: producer.py BROKER TOPIC SECONDS idempotent|transactional. The transactional producer commits each 100 ms.
"""

import json
import sys
import time

from confluent_kafka import Producer

broker, topic, seconds, mode = sys.argv[1:]
is_transactional = mode == "transactional"
value = b"x" * 100
errors = []
producer = Producer(
    {
        "bootstrap.servers": broker,
        "enable.idempotence": True,
        "delivery.report.only.error": True,
        "on_delivery": lambda error, _: errors.append(error),
        # With the default of 100,000, a commit first waits for a backlog that takes much longer than 100 ms.
        "queue.buffering.max.messages": 10000,
        **({"transactional.id": topic} if is_transactional else {}),
    }
)


def produce_until(end):
    records = 0
    while time.monotonic() < end:
        try:
            for _ in range(100):
                producer.produce(topic, value)
                records += 1
        except BufferError:
            producer.poll(0.001)
    return records


def run(seconds):
    began, records, commits = time.monotonic(), 0, 0
    if not is_transactional:
        records = produce_until(began + seconds)
    while time.monotonic() < began + seconds:
        producer.begin_transaction()
        commits += 1
        records += produce_until(began + commits * 0.1)
        producer.commit_transaction(60)
    assert producer.flush(60) == 0 and not errors, errors[:1]
    return {"records": records, "commits": commits, "seconds": time.monotonic() - began}


producer.list_topics(topic, 60)
if is_transactional:
    producer.init_transactions(60)
run(float(seconds) / 2)  # The broker's code is compiled meanwhile.
print(json.dumps(run(float(seconds))))
