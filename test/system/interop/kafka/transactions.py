"""The transactions of librdkafka, with the steps and the output that transactions.test.ts describes."""

import json
import sys

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

broker, name = sys.argv[1:]
source, target = f"{name}-in", f"{name}-out"
partitions = range(3)
wait = 60


def start_producer():
    producer = Producer({"bootstrap.servers": broker, "transactional.id": name})
    for topic in source, target:
        producer.list_topics(topic, wait)
    producer.init_transactions(wait)
    return producer


def begin(producer, topic, records):
    producer.begin_transaction()
    for partition, value in records:
        producer.produce(topic, value, partition=partition)
    assert producer.flush(wait) == 0


def in_each_partition(value):
    return [(partition, value) for partition in partitions]


def start_consumer():
    return Consumer(
        {
            "bootstrap.servers": broker,
            "group.id": name,
            "isolation.level": "read_committed",
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
            "check.crcs": True,
        }
    )


def read(consumer):
    """The records up to `last` in each partition."""
    records = []
    while sum(record.value() == b"last" for record in records) < len(partitions):
        record = consumer.poll(wait)
        assert record is not None and not record.error(), record and record.error()
        records.append(record)
    return records


def is_fenced(producer):
    try:
        producer.commit_transaction(wait)
    except KafkaException as error:
        return error.args[0].code() == KafkaError._FENCED
    return False


consumer = start_consumer()
consumer.subscribe([source])

older = start_producer()
begin(older, source, in_each_partition("first"))
older.commit_transaction(wait)
begin(older, source, in_each_partition("aborted"))
older.abort_transaction(wait)
begin(older, source, in_each_partition("fenced"))
producer = start_producer()
result = {"isFenced": is_fenced(older), "offsets": []}
begin(producer, source, in_each_partition("last"))
producer.commit_transaction(wait)

records = read(consumer)
offsets = [TopicPartition(source, one.partition(), one.offset() + 1) for one in records if one.value() == b"last"]
for end in producer.abort_transaction, producer.commit_transaction:
    begin(producer, target, [(record.partition(), record.value()) for record in records])
    producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), wait)
    end(wait)
    committed = consumer.committed([TopicPartition(source, partition) for partition in partitions], wait)
    result["offsets"].append([max(one.offset, -1) for one in committed])
consumer.close()
print(json.dumps(result))
