"""The workloads of append.py without this package: with grpcio and protobuf, as a client in pure Python would do it.

pip install grpcio-tools google-crc32c
python client/python/bench/through_grpcio.py LEADER [RECORDS]        # the address of the leader, HOST:PORT
"""

from __future__ import annotations

import asyncio
import os
import sys
import tempfile
import time
from collections.abc import AsyncIterator
from pathlib import Path

import google_crc32c
import grpc
from grpc_tools import protoc

PROTO = Path(__file__).parents[3] / "proto" / "proto"
VALUE = b"7" * 128
AT_ONCE = 1000
IN_FLIGHT = 32

with tempfile.TemporaryDirectory() as folder:
    made = protoc.main(
        ["", f"-I{PROTO}", f"--python_out={folder}", f"--grpc_python_out={folder}", "quorate/v1/log.proto"]
    )
    assert made == 0
    # Without this file, Python would prefer an installed package of the same name.
    (Path(folder) / "quorate" / "__init__.py").touch()
    sys.path.insert(0, folder)
    from quorate.v1 import log_pb2 as wire
    from quorate.v1 import log_pb2_grpc as calls


def part(values: list[bytes], producer: bytes, sequence: int) -> wire.AppendRequest:
    """Packs records and makes the append repeatable."""
    batch = wire.RecordBatch(records=[wire.Record(value=value) for value in values]).SerializeToString()
    conditions = wire.AppendConditions(producer=wire.Producer(id=producer, sequence=sequence))
    checksum = google_crc32c.value(batch)
    return wire.AppendRequest(
        part=wire.AppendPart(log="bench", batch=batch, batch_crc32c=checksum, conditions=conditions)
    )


async def lists(service: calls.LogServiceStub, records: int) -> None:
    """One producer, with lists of records."""
    producer, window = os.urandom(16), asyncio.Semaphore(IN_FLIGHT)

    async def requests() -> AsyncIterator[wire.AppendStreamRequest]:
        for sequence in range(records // AT_ONCE):
            await window.acquire()
            yield wire.AppendStreamRequest(tag=sequence, append=part([VALUE] * AT_ONCE, producer, sequence))

    async for answer in service.AppendStream(requests()):
        assert answer.HasField("ok"), answer
        window.release()


async def callers(service: calls.LogServiceStub, records: int) -> None:
    """Many tasks, each of which waits for its append."""

    async def call() -> None:
        producer = os.urandom(16)
        for sequence in range(records // AT_ONCE):
            await service.Append(part([VALUE], producer, sequence))

    await asyncio.gather(*[call() for _ in range(AT_ONCE)])


async def main(leader: str, records: int) -> None:
    """Measures both."""
    async with grpc.aio.insecure_channel(leader) as channel:
        service = calls.LogServiceStub(channel)
        await service.CreateLog(wire.CreateLogRequest(name="bench", if_absent=True))
        for run, count in ((lists, records), (callers, records // 10)):
            began, cpu = time.perf_counter(), time.process_time()
            await run(service, count)
            seconds, cpu = time.perf_counter() - began, time.process_time() - cpu
            print(f"{count / seconds:>11,.0f} records/s, {cpu / count * 1e6:5.2f} us of processor each  {run.__doc__}")


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], int(sys.argv[2]) if len(sys.argv) > 2 else 1_000_000))
