"""The adapter for kafka-python."""

from __future__ import annotations

from contextlib import closing
from itertools import islice

from adapter import Json, incoming, outgoing, serve
from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition
from kafka.admin import ConfigResource


def settings(request: Json) -> Json:
    common = {"bootstrap_servers": request["address"].split(",")}
    if version := request.get("version"):
        common["api_version"] = tuple(map(int, version.split(".")[:2]))
    if login := request.get("login"):
        common |= {"security_protocol": "SASL_SSL", "ssl_cafile": login["ca"], "sasl_mechanism": "PLAIN"}
        common |= {"sasl_plain_username": login["user"], "sasl_plain_password": login["password"]}
    return common


def produce(request: Json) -> list[int]:
    codec = request.get("codec", "none")
    with closing(KafkaProducer(**settings(request), compression_type=None if codec == "none" else codec)) as producer:
        sent = [
            producer.send(request["topic"], partition=request["partition"], timestamp_ms=r["timestamp"], **outgoing(r))
            for r in request["records"]
        ]
        return [future.get().offset for future in sent]


def consume(request: Json) -> list[Json]:
    group = {"group_id": request["group"], "auto_offset_reset": "earliest"}
    with closing(KafkaConsumer(request["topic"], **settings(request), **group)) as consumer:
        messages = list(islice(consumer, request["count"]))
        consumer.commit()
    return [incoming((m.partition, m.offset), m.timestamp, m.key, m.value, m.headers) for m in messages]


def offset_at(request: Json) -> object:
    partition = TopicPartition(request["topic"], 0)
    with closing(KafkaConsumer(**settings(request))) as consumer:
        return consumer.offsets_for_times({partition: request["timestamp"]})[partition].offset


def transact(request: Json) -> None:
    transactional = settings(request) | {"transactional_id": request["group"]}
    group = {"group_id": request["group"], "auto_offset_reset": "earliest", "enable_auto_commit": False}
    with (
        closing(KafkaProducer(**transactional)) as producer,
        closing(KafkaConsumer(request["topic"], **settings(request), **group)) as consumer,
    ):
        producer.init_transactions()
        messages = list(islice(consumer, request["count"]))
        producer.begin_transaction()
        for message in messages:
            producer.send(request["target"], key=request["end"].encode(), value=message.value)
        producer.flush()
        offsets = {TopicPartition(m.topic, m.partition): OffsetAndMetadata(m.offset + 1, "", -1) for m in messages}
        producer.send_offsets_to_transaction(offsets, consumer.group_metadata())
        if request["end"] == "fence":
            with closing(KafkaProducer(**transactional)) as successor:
                successor.init_transactions()
        if request["end"] == "abort":
            producer.abort_transaction()
        else:
            producer.commit_transaction()


def administer(request: Json) -> object:
    topic, group = request["topic"], request["group"]
    result: object = None
    with closing(KafkaAdminClient(**settings(request))) as admin:
        match request["do"]:
            case "create":
                admin.create_topics({topic: {"num_partitions": request["partitions"], "configs": request["settings"]}})
            case "grow":
                admin.create_partitions({topic: request["partitions"]})
            case "delete":
                admin.delete_topics([topic])
            case "topics":
                result = {found["name"]: len(found["partitions"]) for found in admin.describe_topics()}
            case "setting":
                described = admin.describe_configs([ConfigResource("topic", topic)])
                result = described["topic"][topic][request["name"]]["value"]
            case "groups":
                result = [found["group_id"] for found in admin.list_groups()]
            case "committed":
                result = {at.partition: found.offset for at, found in admin.list_group_offsets(group)[group].items()}
    return result


def perform(request: Json) -> object:
    steps = {"produce": produce, "consume": consume, "offset_at": offset_at, "transact": transact}
    return steps.get(request["do"], administer)(request)


serve(perform, lambda error: getattr(error, "errno", None))
