"""Runs the image with runc, each container in a network namespace of its own, with a hosts file in place of DNS.

The caller must be in network and mount namespaces that were made for this.
"""

import contextlib
import http.client
import json
import os
import pathlib
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator

NETWORK = "192.0.2"
VOLUME = "/var/lib/quorate"


def run(*command: str, input: str | None = None) -> str:
    done = subprocess.run(command, check=False, text=True, capture_output=True, input=input)
    assert done.returncode == 0, f"{' '.join(command)}: {done.stderr}"
    return done.stdout


def wait_for(what: str, condition: Callable[[], bool]) -> None:
    end = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < end, f"not within a minute: {what}"
        time.sleep(0.1)
    print(f"  - {what}", flush=True)


class Network:
    def __init__(self, bundle: pathlib.Path) -> None:
        self.bundle = bundle
        self.dir = pathlib.Path(tempfile.mkdtemp(dir=bundle.parent))
        self.hosts = self.dir / "hosts"
        self.hosts.touch(0o644)
        self.containers: list[Container] = []
        # The names of networks and containers are files in /run, and others' are not touched.
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        os.mkdir("/run/netns")
        run("ip", "link", "add", "containers", "type", "bridge")
        run("ip", "address", "add", f"{NETWORK}.1/24", "dev", "containers")
        run("ip", "link", "set", "containers", "up")

    def connect(self, container: "Container", host_name: str) -> str:
        """Makes the container's network namespace, and returns its address."""
        number, name = len(self.containers), container.name
        self.containers.append(container)
        address, link = f"{NETWORK}.{number + 10}", f"veth{number}"
        run("ip", "netns", "add", name)
        run("ip", "link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", name)
        run("ip", "link", "set", link, "master", "containers", "up")
        run("ip", "-n", name, "address", "add", f"{address}/24", "dev", "eth0")
        for device in ("lo", "eth0"):
            run("ip", "-n", name, "link", "set", device, "up")
        with open(self.hosts, "a") as hosts:
            print(address, host_name, file=hosts)
        return address


@contextlib.contextmanager
def network(bundle: pathlib.Path) -> Iterator[Network]:
    """Removes its containers at the end, and shows their logs after a failure. `bundle` is from `umoci unpack`."""
    made = Network(bundle.resolve())
    try:
        yield made
    except BaseException:
        for container in made.containers:
            if container.log.exists():
                print(f"{container.name}:\n{container.log.read_text()[-3000:]}", file=sys.stderr)
        raise
    finally:
        for container in made.containers:
            subprocess.run(["runc", "delete", "--force", container.id], check=False, capture_output=True)


class Container:
    """Has a read-only root and no capabilities, and runs the image's entry point as the image's user."""

    def __init__(self, network: Network, name: str, host_name: str) -> None:
        self.name, self.host_name = name, host_name
        self.id = f"quorate-check-{network.dir.name}-{name}"
        self.dir = network.dir / name
        self.dir.mkdir()
        self.log = self.dir / "log"
        self.address = network.connect(self, host_name)
        self.config = json.loads((network.bundle / "config.json").read_text())
        self.config["root"] = {"path": str(network.bundle / "rootfs"), "readonly": True}
        self.config["process"] |= {"terminal": False, "capabilities": {}}
        for namespace in self.config["linux"]["namespaces"]:
            if namespace["type"] == "network":
                namespace["path"] = f"/run/netns/{name}"
        # umoci mounts a tmpfs of root's at the image's volume. Engines keep the owner that it has in the image.
        self.mount(VOLUME, network.bundle / "rootfs" / VOLUME.lstrip("/"), "ro")
        self.mount("/etc/hosts", network.hosts, "ro")

    def configure(self, entry_point: list[str] | None, arguments: list[str], environment: dict[str, str]) -> None:
        process = self.config["process"]
        process["args"] = (entry_point or process["args"]) + arguments
        process["env"] += [f"{key}={value}" for key, value in environment.items()]

    def mount(self, destination: str, source: pathlib.Path, mode: str) -> None:
        mounts = [mount for mount in self.config["mounts"] if mount["destination"] != destination]
        new = {"destination": destination, "type": "bind", "source": str(source), "options": ["bind", mode]}
        self.config["mounts"] = [*mounts, new]

    def start(self) -> None:
        (self.dir / "config.json").write_text(json.dumps(self.config))
        with open(self.log, "a") as log:
            self.process = subprocess.Popen(
                ["runc", "run", "--bundle", self.dir, self.id], stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def stop(self, signal: str = "TERM") -> int:
        run("runc", "kill", self.id, signal)
        return self.process.wait(timeout=60)

    def execute(self, *command: str, input: str | None = None) -> str:
        return run("runc", "exec", self.id, *command, input=input)

    def request(
        self,
        port: int,
        method: str,
        path: str,
        *,
        body: str | None = None,
        headers: dict[str, str] | None = None,
        tls: bool = False,
    ) -> tuple[int | None, str]:
        """The status and the body of the response, or None and the reason why there was none."""
        connection = http.client.HTTPConnection(self.address, port, timeout=30)
        if tls:
            # Like the kubelet, whose probes don't verify certificates.
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            connection = http.client.HTTPSConnection(self.address, port, timeout=30, context=context)
        try:
            connection.request(method, path, body, headers or {})
            response = connection.getresponse()
            return response.status, response.read().decode()
        except OSError as error:
            return None, str(error)
        finally:
            connection.close()

    def append_over_http(self, port: int, line: str, token: str | None = None) -> tuple[int | None, str]:
        """Appends to the log `orders`, calling the gateway by its DNS name."""
        headers = {"Host": f"{self.host_name}:{port}", "Content-Type": "text/plain", "Idempotency-Key": line}
        if token:
            headers["Authorization"] = f"Bearer {token}"
        return self.request(port, "POST", "/v1/logs/orders/records", body=line, headers=headers)
