"""The adapter for confluent-kafka."""

from __future__ import annotations

from contextlib import closing
from typing import Any

from adapter import Json, incoming, outgoing, serve
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewPartitions, NewTopic, OffsetSpec


def settings(request: Json) -> Json:
    common = {"bootstrap.servers": request["address"]}
    if login := request.get("login"):
        common |= {"security.protocol": "SASL_SSL", "ssl.ca.location": login["ca"], "sasl.mechanism": "PLAIN"}
        common |= {"sasl.username": login["user"], "sasl.password": login["password"]}
    return common


def produce(request: Json) -> list[int]:
    chosen = {"compression.type": request["codec"], "enable.idempotence": True} if "codec" in request else {}
    producer = Producer(settings(request) | chosen)
    reports = []
    for record in request["records"]:
        producer.produce(
            request["topic"],
            partition=request["partition"],
            timestamp=record["timestamp"],
            on_delivery=lambda error, message: reports.append((error, message.offset())),
            **outgoing(record),
        )
    producer.flush()
    for error, _ in reports:
        if error:
            raise KafkaException(error)
    return [offset for _, offset in reports]


def subscribe(request: Json) -> Any:
    group = {"group.id": request["group"], "auto.offset.reset": "earliest", "enable.auto.commit": False}
    if "protocol" in request:
        group["group.protocol"] = request["protocol"]
    consumer = Consumer(settings(request) | group)
    consumer.subscribe([request["topic"]])
    return consumer


def consume(request: Json) -> list[Json]:
    records = []
    with closing(subscribe(request)) as consumer:
        for m in consumer.consume(request["count"]):
            if m.error():
                raise KafkaException(m.error())
            records.append(
                incoming((m.partition(), m.offset()), m.timestamp()[1], m.key(), m.value(), m.headers() or [])
            )
        consumer.commit(asynchronous=False)
    return records


def transact(request: Json) -> None:
    transactional = settings(request) | {"transactional.id": request["group"]}
    producer = Producer(transactional)
    producer.init_transactions()
    with closing(subscribe(request)) as consumer:
        messages = consumer.consume(request["count"])
        producer.begin_transaction()
        for message in messages:
            if message.error():
                raise KafkaException(message.error())
            producer.produce(request["target"], key=request["end"], value=message.value())
        producer.flush()
        offsets = consumer.position(consumer.assignment())
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
        if request["end"] == "fence":
            Producer(transactional).init_transactions()
        if request["end"] == "abort":
            producer.abort_transaction()
        else:
            producer.commit_transaction()


def only(futures: dict[object, Any]) -> Any:
    (future,) = futures.values()
    return future.result()


def administer(request: Json) -> object:
    admin, topic = AdminClient(settings(request)), request["topic"]
    result: object = None
    match request["do"]:
        case "create":
            only(admin.create_topics([NewTopic(topic, request["partitions"], config=request["settings"])]))
        case "grow":
            only(admin.create_partitions([NewPartitions(topic, request["partitions"])]))
        case "delete":
            only(admin.delete_topics([topic]))
        case "topics":
            result = {name: len(found.partitions) for name, found in admin.list_topics().topics.items()}
        case "setting":
            result = only(admin.describe_configs([ConfigResource("topic", topic)]))[request["name"]].value
        case "offset_at":
            at = OffsetSpec.for_timestamp(request["timestamp"])
            result = only(admin.list_offsets({TopicPartition(topic, 0): at})).offset
        case "groups":
            result = [group.group_id for group in admin.list_consumer_groups().result().valid]
        case "committed":
            offsets = only(admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(request["group"])]))
            result = {found.partition: found.offset for found in offsets.topic_partitions}
    return result


def perform(request: Json) -> object:
    return {"produce": produce, "consume": consume, "transact": transact}.get(request["do"], administer)(request)


if __name__ == "__main__":
    serve(perform, lambda error: error.args[0].code() if isinstance(error, KafkaException) else None)
