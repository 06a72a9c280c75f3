"""Logs in with OAUTHBEARER, produces to each partition of a topic, and reads these records in a new group.

Usage: python -m kube.kafka_client BOOTSTRAP CA TOKEN_FILE TOPIC

Prints the brokers' addresses. If the login is refused, it exits with the reason.
"""

import pathlib
import sys
import time
import uuid
from typing import Any

import confluent_kafka as kafka  # type: ignore[import-not-found, unused-ignore]

DEADLINE_S = 120
# librdkafka asks for the token again before this time has passed.
READ_TOKEN_EVERY_S = 60


def produce(settings: dict[str, Any], topic: str, value: str) -> Any:
    """Returns the cluster's metadata."""
    problems: list[Any] = []
    producer = kafka.Producer(settings | {"enable.idempotence": True, "error_cb": problems.append})
    end = time.monotonic() + DEADLINE_S
    while True:
        producer.poll(0.1)
        for problem in problems:
            if problem.code() == kafka.KafkaError._AUTHENTICATION:
                sys.exit(problem.str())
        try:
            metadata = producer.list_topics(topic, timeout=2)
            break
        except kafka.KafkaException:
            if time.monotonic() > end:
                raise
    errors: list[Any] = []
    partitions = metadata.topics[topic].partitions
    for partition in partitions:
        producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
    producer.flush(DEADLINE_S)
    assert partitions, metadata.topics[topic].error
    assert errors == [None] * len(partitions), errors
    return metadata


def consume(settings: dict[str, Any], topic: str, value: str, count: int) -> None:
    consumer = kafka.Consumer(settings | {"group.id": value, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    end = time.monotonic() + DEADLINE_S
    while count:
        assert time.monotonic() < end, f"{count} records have not arrived"
        message = consumer.poll(1)
        if message is not None:
            assert not message.error(), message.error()
            count -= message.value() == value.encode()
    consumer.close()


def main(bootstrap: str, ca: str, token_file: str, topic: str) -> None:
    settings = {
        "bootstrap.servers": bootstrap,
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": ca,
        "sasl.mechanism": "OAUTHBEARER",
        "oauth_cb": lambda _: (pathlib.Path(token_file).read_text().strip(), time.time() + READ_TOKEN_EVERY_S),
    }
    value = str(uuid.uuid4())
    metadata = produce(settings, topic, value)
    consume(settings, topic, value, len(metadata.topics[topic].partitions))
    for broker in metadata.brokers.values():
        print(f"{broker.host}:{broker.port}")


main(*sys.argv[1:])
