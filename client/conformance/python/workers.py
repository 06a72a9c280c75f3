"""The command `work`."""

from __future__ import annotations

from collections import Counter
from functools import partial
from typing import Any

import quorate

Json = dict[str, Any]

POSTPONEMENTS = 4


async def work(client: quorate.Client, command: Json) -> Json:
    """Settles each record as the command says, until `count` of them are done or dead letters."""
    worker = _Worker(command)
    dead: list[quorate.DeadLetter] = []
    retry_ms, job_timeout_ms = command.get("retry_ms"), command.get("job_timeout_ms")
    of_log = partial(client.consume, shared=command.get("shared", False))
    async with (client.consume_topic if command.get("topic") else of_log)(
        command["log"],
        command["cursor"],
        dead_letter=(command["attempts"], command["to"]),
        retry_delay=None if retry_ms is None else quorate.RetryDelay(retry_ms[0] / 1000, retry_ms[1] / 1000),
        job_timeout=None if job_timeout_ms is None else job_timeout_ms / 1000,
        on_dead_letter=dead.append,
    ) as deliveries:
        while len(worker.done) + len(dead) < command["count"]:
            await worker.handle_next(deliveries)
    letters = await client.read(command["to"]).collect()
    return {
        "done": worker.done,
        "dead": [{"offset": letter.offset, "attempts": letter.attempts, "error": letter.error} for letter in dead],
        "letters": [{name: value.decode() for name, value in letter.headers} for letter in letters],
    }


class _Worker:
    def __init__(self, command: Json) -> None:
        self.done: list[str] = []
        self._command = command
        self._seen: Counter[str] = Counter()
        self._expects_loss = False

    async def handle_next(self, deliveries: quorate.Consumer) -> None:
        try:
            delivery = await anext(deliveries)
        except quorate.ClaimLost:
            if not self._expects_loss:
                raise
            self._expects_loss = False
            return
        for record in delivery:
            value = record.value.decode()
            self._seen[value] += 1
            if value not in self._command.get("hang", []) or self._seen[value] > 1:
                await self._settle(delivery, record, value)
            elif not self._command.get("shared"):
                # Acknowledging a later record would acknowledge this one too.
                self._expects_loss = True
                return

    async def _settle(self, delivery: quorate.Delivery, record: quorate.ReadRecord, value: str) -> None:
        command, error = self._command, f"cannot process {value}"
        if value in command.get("reject", []):
            await delivery.reject(record, error)
        elif value in command.get("postpone", []) and self._seen[value] <= POSTPONEMENTS:
            await delivery.postpone(record, delay=0.01)
        elif value not in command.get("fail", []):
            delivery.done(record)
            self.done.append(value)
        elif "retry_ms" in command:
            await delivery.retry(record, error)
        else:
            await delivery.fail(record, error)
