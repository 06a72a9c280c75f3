"""Runs `quorate dev` in the image, and uses it from outside its container.

Usage: dev.py BUNDLE    see containers.py
"""

import os
import pathlib
import socket
import struct
import sys

from containers import VOLUME, Container, network, wait_for

HTTP_PORT = 7180
KAFKA_PORT = 9092
METADATA_KEY = 3


def kafka_metadata(address: str) -> bytes:
    """The answer to version 1 of Kafka's Metadata request, without a client id and for no topic."""
    request = struct.pack(">hhihi", METADATA_KEY, 1, 0, -1, 0)
    with socket.create_connection((address, KAFKA_PORT), timeout=30) as connection, connection.makefile("rb") as answer:
        connection.sendall(struct.pack(">i", len(request)) + request)
        return answer.read(int.from_bytes(answer.read(4), "big"))


def main(bundle: pathlib.Path) -> None:
    with network(bundle) as net:
        dev = Container(net, "dev", "dev.example")
        dev.configure(["quorate"], ["dev", "--listen", "0.0.0.0", "--advertise", dev.host_name], {})
        # Docker gives a new volume the owner of the image's directory.
        owner = (net.bundle / "rootfs" / VOLUME.lstrip("/")).stat()
        volume = dev.dir / "volume"
        volume.mkdir()
        os.chown(volume, owner.st_uid, owner.st_gid)
        dev.mount(VOLUME, volume, "rw")
        dev.start()
        wait_for("quorate dev is ready", lambda: "Quorate is ready" in dev.log.read_text())

        assert dev.request(HTTP_PORT, "PUT", "/v1/logs/orders")[0] in (200, 201)
        assert dev.append_over_http(HTTP_PORT, "first order")[0] == 200
        status, body = dev.request(HTTP_PORT, "GET", "/v1/logs", headers={"Host": f"{dev.host_name}:{HTTP_PORT}"})
        assert status == 200, (status, body)
        assert dev.host_name.encode() + struct.pack(">i", KAFKA_PORT) in kafka_metadata(dev.address)
        assert dev.execute("quorate", "--endpoints", f"{dev.address}:7101", "read", "orders") == "first order\n"
        dev.execute("quorate", "dev", "--", "quorate", "log", "create", "users", "--table")

        assert dev.stop() == 0
        assert not list(volume.iterdir()), "files are left in the volume"


main(pathlib.Path(sys.argv[1]))
