"""Runs the services of a Compose file that use Quorate's image, without Docker.

Usage: compose.py FILE BUNDLE    see containers.py
"""

import contextlib
import os
import pathlib
import re
import socket
import subprocess
import sys
import threading
from typing import Any

import yaml
from containers import Container, Network, network, run, wait_for

HTTP_PORT = 7180
KAFKA_PORT = 9092
METRICS_PORT = 7380
ORDERS = "first order\nsecond order\nthird order\n"
METRIC_OF_JOB = {"quorate": "quorate_build_info", "quorate-services": "quorate_service_info"}

Service = dict[str, Any]


def read_services(file: pathlib.Path) -> dict[str, Service]:
    """The services with Quorate's image, for a user who has set no variable."""
    text = re.sub(r"\$\{\w+:-([^}]*)\}", r"\1", file.read_text())
    services = yaml.safe_load(text)["services"]
    for name, service in services.items():
        assert service["restart"] == "unless-stopped", f"{name} would stay down after Docker has restarted"
        for published in service.get("ports", []):
            assert published.startswith("127.0.0.1:"), f"other machines could use {name}"
    assert f"127.0.0.1:{HTTP_PORT}:{HTTP_PORT}" in services["gateway"]["ports"]
    return {name: service for name, service in services.items() if service["image"].startswith("quorate:")}


def create(net: Network, name: str, service: Service) -> Container:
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


def is_healthy(container: Container, service: Service) -> bool:
    form, *command = service["healthcheck"]["test"]
    assert form == "CMD", "the image has no shell"
    return subprocess.run(["runc", "exec", container.id, *command], check=False, capture_output=True).returncode == 0


def is_ready(gateway: Container, service: Service) -> bool:
    assert gateway.process.poll() is None, "the gateway has exited"
    return is_healthy(gateway, service)


def publish(container: Container, mapping: str) -> None:
    """Forwards a port of the host to the container until this program exits, as Docker's proxy does."""
    host, port, target = mapping.split(":")
    server = socket.create_server((host, int(port)))

    def copy(source: socket.socket, sink: socket.socket) -> None:
        # Either side may reset its connection, which has to end the other one too.
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def forward() -> None:
        while True:
            outer, _ = server.accept()
            inner = socket.create_connection((container.address, int(target)))
            for ends in ((outer, inner), (inner, outer)):
                threading.Thread(target=copy, args=ends, daemon=True).start()

    threading.Thread(target=forward, daemon=True).start()


def kcat_on_host(*options: str, input: str | None = None) -> str:
    """The host knows no container's name."""
    return run("timeout", "60", "kcat", "-b", f"127.0.0.1:{KAFKA_PORT}", *options, input=input)


def kcat_in(container: Container, net: Network, *options: str, input: str | None = None) -> str:
    """Runs in the network of `container`, with the names that it knows."""
    with_names = ["unshare", "--mount", "sh", "-ec", 'mount --bind "$0" /etc/hosts; exec "$@"', str(net.hosts)]
    client = ["timeout", "60", "kcat", "-b", f"gateway:{KAFKA_PORT}", *options]
    return run("nsenter", f"--net=/run/netns/{container.name}", *with_names, *client, input=input)


def start(services: dict[str, Service], containers: dict[str, Container]) -> None:
    """Starts the containers in the order of their dependencies."""
    needed = services["gateway"]["depends_on"]
    assert needed == {name: {"condition": "service_healthy"} for name in services if name != "gateway"}
    first, *others = [containers[name] for name in needed]
    first.start()
    wait_for("a node runs alone", lambda: first.request(7301, "GET", "/livez")[0] == 200)
    assert not is_healthy(first, services[first.name]), "a node is healthy before there is a cluster"
    for node in others:
        node.start()
    wait_for("all nodes are healthy", lambda: all(is_healthy(containers[name], services[name]) for name in needed))
    containers["gateway"].start()
    wait_for("the gateway is ready", lambda: is_ready(containers["gateway"], services["gateway"]))
    for mapping in services["gateway"]["ports"]:
        publish(containers["gateway"], mapping)


def use(net: Network, containers: dict[str, Container]) -> None:
    gateway = containers["gateway"]
    neighbour = containers["node1"]
    assert gateway.request(HTTP_PORT, "PUT", "/v1/logs/orders")[0] in (200, 201)
    status, body = gateway.append_over_http(HTTP_PORT, "first order")
    assert status == 200, (status, body)
    assert f"at 127.0.0.1:{KAFKA_PORT}" in kcat_on_host("-L")
    assert f"at gateway:{KAFKA_PORT}" in kcat_in(neighbour, net, "-L")
    kcat_on_host("-P", "-t", "orders", input="second order\n")
    kcat_in(neighbour, net, "-P", "-t", "orders", input="third order\n")
    assert neighbour.execute("quorate", "read", "orders") == ORDERS
    in_group = ["-X", "auto.offset.reset=earliest", "-e", "orders"]
    assert kcat_on_host("-G", "host", *in_group) == ORDERS
    assert kcat_in(neighbour, net, "-G", "containers", *in_group) == ORDERS


def scrape(settings: pathlib.Path, containers: dict[str, Container]) -> None:
    scraped = set()
    for job in yaml.safe_load(settings.read_text())["scrape_configs"]:
        [group] = job["static_configs"]
        for target in group["targets"]:
            name, port = target.split(":")
            status, body = containers[name].request(int(port), "GET", "/metrics")
            assert status == 200, (target, status, body)
            assert METRIC_OF_JOB[job["job_name"]] in body, f"{target} is in the wrong job"
            scraped.add(name)
    assert scraped == set(containers), f"Prometheus scrapes only {scraped}"


def stop(containers: list[Container]) -> None:
    codes = {container.name: container.stop() for container in containers}
    assert set(codes.values()) == {0}, f"exit codes: {codes}"


def restart_docker(services: dict[str, Service], containers: dict[str, Container]) -> None:
    """Docker ignores dependencies when it restarts, so the gateway can be the first to run."""
    gateway = containers["gateway"]
    survivor = containers["node1"]
    stop([gateway, containers["node2"], containers["node3"]])
    wait_for("a node without a majority is unhealthy", lambda: not is_healthy(survivor, services[survivor.name]))
    stop([survivor])
    gateway.start()
    wait_for("the gateway runs alone", lambda: gateway.request(METRICS_PORT, "GET", "/livez")[0] == 200)
    assert not is_ready(gateway, services["gateway"]), "the gateway is healthy without a cluster"
    for container in containers.values():
        if container is not gateway:
            container.start()
    wait_for("the gateway is ready after the nodes have started", lambda: is_ready(gateway, services["gateway"]))
    assert kcat_on_host("-C", "-t", "orders", "-e") == ORDERS


def main(file: pathlib.Path, bundle: pathlib.Path) -> None:
    services = read_services(file)
    with network(bundle) as net:
        containers = {name: create(net, name, service) for name, service in services.items()}
        start(services, containers)
        use(net, containers)
        scrape(file.parent / "prometheus.yml", containers)
        restart_docker(services, containers)
        stop(list(reversed(containers.values())))


main(pathlib.Path(sys.argv[1]), pathlib.Path(sys.argv[2]))
