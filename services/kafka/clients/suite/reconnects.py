"""One producer runs transactions through aborts, closed connections, and gateways that restart or are replaced.

KafkaJS and kafka-go repeat few requests or none, so any error that a healthy cluster answers fails a step.
"""

from __future__ import annotations

import json
from collections.abc import Callable

from .libraries import Adapter, record
from .processes import attempt, until
from .servers import Quorate
from .trial import Trial

PARTITIONS = 2


class Producer:
    """Each transaction has its number as its record, and as its group's offset."""

    def __init__(self, trial: Trial, library: Adapter) -> None:
        self._trial = trial
        self._library = library
        self._count = 0
        self._committed: list[int] = []
        library.call("create", partitions=PARTITIONS, settings={})
        # Kafka itself asks for repetitions, at its first transaction and right after each end.
        library.call("open", retries=not isinstance(trial.server, Quorate))

    def transact(self, end: str, meanwhile: Callable[[], None] = lambda: None) -> None:
        self._count += 1
        self._library.call("stage", partition=self._count % PARTITIONS, records=[record(None, str(self._count))])
        meanwhile()
        self._library.call("end", offset=self._count, end=end)
        if end == "commit":
            self._committed.append(self._count)

    def survive(self, what: str, event: Callable[[], None]) -> None:
        """The event happens before a commit, within one, and within an abort."""
        event()
        self.transact("commit")
        self.transact("commit", event)
        self.transact("abort", event)
        self.transact("commit")
        self.compare(what)

    def compare(self, what: str) -> None:
        def stored() -> list[int]:
            return sorted(map(int, self._trial.records(self._trial.name, "%s")))

        # Kafka answers a commit before it is visible.
        last = self._committed[-1]
        until("the last record", lambda: last in stored())
        until("the last offset", lambda: self._library.call("committed").get("0") == last)
        self._trial.expect(f"the records after {what}", stored(), self._committed)


def check(trial: Trial, library: str) -> None:
    with Adapter(trial, library) as adapter:
        producer = Producer(trial, adapter)
        for end in "commit", "abort", "commit", "abort", "abort", "commit":
            producer.transact(end)
        producer.compare("aborts")
        producer.survive("closed connections", trial.server.traffic.disconnect)
        if isinstance(server := trial.server, Quorate):
            producer.survive("restarts", lambda: restart_gateways(server, adapter))
            producer.survive("new gateways", lambda: replace_gateways(server, adapter))


def restart_gateways(server: Quorate, adapter: Adapter) -> None:
    brokers = brokers_at(server.address)
    for gateway in server.gateways:
        gateway.kill()
        gateway.start()
        server.wait_for_gateway(gateway)
    wait_until_healthy(server, adapter, brokers)


def replace_gateways(server: Quorate, adapter: Adapter) -> None:
    brokers = {server.replace_gateway(number) for number in range(len(server.gateways))}
    wait_until_healthy(server, adapter, brokers)


def brokers_at(address: str) -> set[int]:
    printed = attempt("kcat", "-b", address, "-L", "-J").stdout
    return {broker["id"] for broker in json.loads(printed)["brokers"]} if printed else set()


def wait_until_healthy(server: Quorate, adapter: Adapter, brokers: set[int]) -> None:
    until("the brokers", lambda: all(brokers_at(address) == brokers for address in server.address.split(",")))
    # This takes a new client, so the producer learns nothing from it.
    until("the group's coordinator", lambda: "error" not in adapter.answer("committed"))
