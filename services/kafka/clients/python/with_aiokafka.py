"""The adapter for aiokafka."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Iterable
from contextlib import AsyncExitStack
from typing import Any

from adapter import Json, incoming, outgoing, serve
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewPartitions, NewTopic
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType
from aiokafka.errors import InvalidProducerEpoch, ProducerFenced, for_code


def settings(request: Json) -> Json:
    common = {"bootstrap_servers": request["address"]}
    if login := request.get("login"):
        common |= {"security_protocol": "SASL_SSL", "ssl_context": ssl.create_default_context(cafile=login["ca"])}
        common |= {"sasl_plain_username": login["user"], "sasl_plain_password": login["password"]}
    return common


async def produce(request: Json) -> object:
    codec = request.get("codec")
    chosen = {"compression_type": None if codec == "none" else codec, "enable_idempotence": True} if codec else {}
    async with AIOKafkaProducer(**settings(request), **chosen) as producer:
        where = {"topic": request["topic"], "partition": request["partition"]}
        sent = [await producer.send(**where, timestamp_ms=r["timestamp"], **outgoing(r)) for r in request["records"]]
        return [(await future).offset for future in sent]


async def consume(request: Json) -> object:
    group = {"group_id": request["group"], "auto_offset_reset": "earliest"}
    async with AIOKafkaConsumer(request["topic"], **settings(request), **group) as consumer:
        messages = [await consumer.getone() for _ in range(request["count"])]
        await consumer.commit()
    return [incoming((m.partition, m.offset), m.timestamp, m.key, m.value, m.headers) for m in messages]


async def offset_at(request: Json) -> object:
    partition = TopicPartition(request["topic"], 0)
    async with AIOKafkaConsumer(request["topic"], **settings(request)) as consumer:
        return (await consumer.offsets_for_times({partition: request["timestamp"]}))[partition].offset


async def transact(request: Json) -> None:
    transactional = settings(request) | {"transactional_id": request["group"]}
    group = {"group_id": request["group"], "auto_offset_reset": "earliest", "enable_auto_commit": False}
    async with (
        AIOKafkaProducer(**transactional) as producer,
        AIOKafkaConsumer(request["topic"], **settings(request), **group) as consumer,
    ):
        messages = [await consumer.getone() for _ in range(request["count"])]
        await producer.begin_transaction()
        for message in messages:
            await producer.send_and_wait(request["target"], key=request["end"].encode(), value=message.value)
        offsets = {TopicPartition(message.topic, message.partition): message.offset + 1 for message in messages}
        await producer.send_offsets_to_transaction(offsets, request["group"])
        if request["end"] == "fence":
            async with AIOKafkaProducer(**transactional):
                pass
        if request["end"] == "abort":
            await producer.abort_transaction()
        else:
            await producer.commit_transaction()


def raise_errors(results: Iterable[Any]) -> None:
    for _, code, *_ in results:
        if code:
            raise for_code(code)


async def administer(request: Json) -> object:
    topic = request["topic"]
    result: object = None
    admin = AIOKafkaAdminClient(**settings(request))
    async with AsyncExitStack() as cleanup:
        cleanup.push_async_callback(admin.close)
        await admin.start()
        match request["do"]:
            case "create":
                new = NewTopic(topic, request["partitions"], 1, topic_configs=request["settings"])
                raise_errors((await admin.create_topics([new])).topic_errors)
            case "grow":
                await admin.create_partitions({topic: NewPartitions(request["partitions"])})
            case "delete":
                raise_errors((await admin.delete_topics([topic])).topic_error_codes)
            case "topics":
                result = {found["topic"]: len(found["partitions"]) for found in await admin.describe_topics()}
            case "setting":
                (answer,) = await admin.describe_configs([ConfigResource(ConfigResourceType.TOPIC, topic)])
                result = next(value for name, value, *_ in answer.resources[0][-1] if name == request["name"])
            case "groups":
                result = [name for name, _ in await admin.list_consumer_groups()]
            case "committed":
                offsets = await admin.list_consumer_group_offsets(request["group"])
                result = {at.partition: found.offset for at, found in offsets.items()}
    return result


def perform(request: Json) -> object:
    steps = {"produce": produce, "consume": consume, "offset_at": offset_at, "transact": transact}
    return asyncio.run(steps.get(request["do"], administer)(request))


def code_of(error: Exception) -> int | None:
    # The library replaces this error of the broker with one that has no code.
    return getattr(InvalidProducerEpoch if isinstance(error, ProducerFenced) else error, "errno", None)


serve(perform, code_of)
