"""Runs the services of a Compose file that use Quorate's image, without Docker.

Usage: compose.py FILE BUNDLE    see containers.py
"""

import os
import pathlib
import sys
from typing import Any

import yaml
from containers import Container, Network, network, wait_for


def create(net: Network, name: str, service: dict[str, Any]) -> Container:
    container = Container(net, name, name)
    container.configure(service.get("entrypoint"), service.get("command", []), service["environment"])
    for volume in service.get("volumes", []):
        source, destination = volume.split(":")
        # Docker gives a new volume the owner of the image's directory.
        owner = (net.bundle / "rootfs" / destination.lstrip("/")).stat()
        (container.dir / source).mkdir()
        os.chown(container.dir / source, owner.st_uid, owner.st_gid)
        container.mount(destination, container.dir / source, "rw")
    return container


def main(file: pathlib.Path, bundle: pathlib.Path) -> None:
    services = yaml.safe_load(file.read_text())["services"]
    [published] = services["gateway"]["ports"]
    address, _, target = published.split(":")
    assert address == "127.0.0.1", "other machines could use the open cluster"
    port = int(target)

    with network(bundle) as net:
        ours = {name: create(net, name, one) for name, one in services.items() if one["image"].startswith("quorate:")}
        for container in ours.values():
            container.start()
        gateway = ours["gateway"]
        nodes = [container for container in ours.values() if container is not gateway]
        wait_for("all nodes are ready", lambda: all(node.request(7301, "GET", "/readyz")[0] == 200 for node in nodes))
        wait_for("the gateway creates a log", lambda: gateway.request(port, "PUT", "/v1/logs/orders")[0] in (200, 201))
        status, body = gateway.append_over_http(port, "first order")
        assert status == 200, (status, body)
        assert ours["node1"].execute("quorate", "read", "orders") == "first order\n"
        codes = {name: container.stop() for name, container in ours.items()}
        assert set(codes.values()) == {0}, f"exit codes: {codes}"


main(pathlib.Path(sys.argv[1]), pathlib.Path(sys.argv[2]))
