"""Forwards the node ports of services to their ready pods. All machines have the address of this host."""

import contextlib
import functools
import random
import select
import socket
import time

from containers import HOST

from .api import Watch, in_background

CONNECT_TIMEOUT_S = 5


class NodePorts:
    def __init__(self, services: Watch, slices: Watch) -> None:
        self._services = services
        self._slices = slices
        self._open: set[int] = set()
        in_background(self._run)

    def _run(self) -> None:
        while True:
            ports = {port.get("nodePort") for service in self._services.all() for port in service["spec"]["ports"]}
            for port in ports - self._open - {None}:
                self._open.add(port)
                in_background(functools.partial(self._accept, socket.create_server((HOST, port)), port))
            time.sleep(0.2)

    def _accept(self, server: socket.socket, port: int) -> None:
        while True:
            client, _ = server.accept()
            in_background(functools.partial(_forward, client, self._targets(port)))

    def _targets(self, node_port: int) -> list[tuple[str, int]]:
        targets = []
        for endpoint_slice in self._slices.all():
            metadata = endpoint_slice["metadata"]
            service = self._services.get(metadata["namespace"], metadata["labels"]["kubernetes.io/service-name"])
            ports = service["spec"]["ports"] if service else []
            names = [port["name"] for port in ports if port.get("nodePort") == node_port]
            numbers = [port["port"] for port in endpoint_slice.get("ports") or [] if port["name"] in names]
            for endpoint in endpoint_slice.get("endpoints") or []:
                if endpoint["conditions"]["ready"]:
                    targets += [(address, number) for address in endpoint["addresses"] for number in numbers]
        return targets


def _forward(client: socket.socket, targets: list[tuple[str, int]]) -> None:
    """If there is no pod, or it fails, the client's connection is closed."""
    with client, contextlib.suppress(OSError):
        if not targets:
            return
        with socket.create_connection(random.choice(targets), CONNECT_TIMEOUT_S) as pod:
            other = {client: pod, pod: client}
            while True:
                for readable in select.select(list(other), [], [])[0]:
                    data = readable.recv(1 << 16)
                    if not data:
                        return
                    other[readable].sendall(data)
