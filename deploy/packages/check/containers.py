"""Runs the image with runc, each container in a network namespace of its own, with a hosts file in place of DNS.

The caller must be in network and mount namespaces that were made for this.
"""

import contextlib
import http.client
import itertools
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
# The address of the caller, as the containers see it.
HOST = f"{NETWORK}.1"
VOLUME = "/var/lib/quorate"


def run(*command: str, input: str | None = None) -> str:
    done = subprocess.run(command, check=False, text=True, capture_output=True, input=input)
    assert done.returncode == 0, f"{' '.join(command)}: {done.stderr}"
    return done.stdout


def wait_for(what: str, condition: Callable[[], bool], seconds: int = 60, pause: float = 0.1) -> None:
    end = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < end, f"not within {seconds} s: {what}"
        time.sleep(pause)
    print(f"  - {what}", flush=True)


class Network:
    def __init__(self, bundle: pathlib.Path) -> None:
        self.bundle = bundle
        self.dir = pathlib.Path(tempfile.mkdtemp(dir=bundle.parent))
        self.hosts = self.dir / "hosts"
        self.hosts.touch(0o644)
        self.containers: list[Container] = []
        self._numbers = itertools.count(10)
        # The names of networks and containers are files in /run, and others' are not touched.
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        os.mkdir("/run/netns")
        # Without a hardware address of its own, the bridge would change it when containers come and go.
        run("ip", "link", "add", "containers", "address", "02:00:00:00:00:01", "type", "bridge")
        run("ip", "address", "add", f"{HOST}/24", "dev", "containers")
        for device in ("lo", "containers"):
            run("ip", "link", "set", device, "up")

    def connect(self, container: "Container", host_name: str) -> str:
        """Makes the container's network namespace, and returns its address. No address is used twice."""
        number = next(self._numbers)
        assert number < 255, "the network has no address left"
        name = container.name
        address = f"{NETWORK}.{number}"
        link = f"veth{number}"
        self.containers.append(container)
        run("ip", "netns", "add", name)
        run("ip", "link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", name)
        run("ip", "link", "set", link, "master", "containers", "up")
        run("ip", "-n", name, "address", "add", f"{address}/24", "dev", "eth0")
        for device in ("lo", "eth0"):
            run("ip", "-n", name, "link", "set", device, "up")
        if host_name:
            with open(self.hosts, "a") as hosts:
                print(address, host_name, file=hosts)
        return address

    def disconnect(self, container: "Container") -> None:
        """Removes the network namespace of a container that has exited."""
        run("ip", "-n", container.name, "link", "delete", "eth0")
        run("ip", "netns", "delete", container.name)
        self.containers.remove(container)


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

    def __init__(self, network: Network, name: str, host_name: str, bundle: pathlib.Path | None = None) -> None:
        """`host_name` goes into the hosts file, unless it is empty. `bundle` is another image than the network's."""
        bundle = bundle or network.bundle
        self.name, self.host_name = name, host_name
        self.id = f"quorate-check-{network.dir.name}-{name}"
        self.dir = network.dir / name
        self.dir.mkdir()
        self.log = self.dir / "log"
        self.address = network.connect(self, host_name)
        self.config = json.loads((bundle / "config.json").read_text())
        self.config["root"] = {"path": str(bundle / "rootfs"), "readonly": True}
        self.config["process"] |= {"terminal": False, "capabilities": {}}
        self._image_entry_point: list[str] = self.config["process"]["args"]
        self._image_environment: list[str] = self.config["process"]["env"]
        for namespace in self.config["linux"]["namespaces"]:
            if namespace["type"] == "network":
                namespace["path"] = f"/run/netns/{name}"
        # umoci mounts a tmpfs of root's at the image's volume. Engines keep the owner that it has in the image.
        self.mount(VOLUME, bundle / "rootfs" / VOLUME.lstrip("/"), "ro")
        self.mount("/etc/hosts", network.hosts, "ro")

    def configure(self, entry_point: list[str] | None, arguments: list[str], environment: dict[str, str]) -> None:
        """Replaces what an earlier call has configured."""
        process = self.config["process"]
        process["args"] = (entry_point or self._image_entry_point) + arguments
        process["env"] = self._image_environment + [f"{key}={value}" for key, value in environment.items()]

    def mount(self, destination: str, source: pathlib.Path, mode: str) -> None:
        mounts = [mount for mount in self.config["mounts"] if mount["destination"] != destination]
        new = {"destination": destination, "type": "bind", "source": str(source), "options": ["bind", mode]}
        self.config["mounts"] = [*mounts, new]

    def start(self) -> None:
        """Returns once the container can get signals, or has exited."""
        (self.dir / "config.json").write_text(json.dumps(self.config))
        pid_file = self.dir / "pid"
        pid_file.unlink(missing_ok=True)
        command = ["runc", "run", "--bundle", str(self.dir), "--pid-file", str(pid_file), self.id]
        with open(self.log, "a") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        while not pid_file.exists() and self.process.poll() is None:
            time.sleep(0.05)

    def signal(self, signal: str) -> None:
        """Does nothing if the container has exited."""
        if subprocess.run(["runc", "kill", self.id, signal], check=False, capture_output=True).returncode != 0:
            self.process.wait(timeout=60)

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
        timeout: float = 30,
    ) -> tuple[int | None, str]:
        """The status and the body of the response, or None and the reason why there was none."""
        connection = http.client.HTTPConnection(self.address, port, timeout=timeout)
        if tls:
            # Like the kubelet, whose probes don't verify certificates.
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            connection = http.client.HTTPSConnection(self.address, port, timeout=timeout, context=context)
        try:
            connection.request(method, path, body, headers or {})
            response = connection.getresponse()
            return response.status, response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return None, str(error)
        finally:
            connection.close()

    def append_over_http(self, port: int, line: str, token: str | None = None) -> tuple[int | None, str]:
        """Appends to the log `orders`, calling the gateway by its DNS name."""
        headers = {"Host": f"{self.host_name}:{port}", "Content-Type": "text/plain", "Idempotency-Key": line}
        if token:
            headers["Authorization"] = f"Bearer {token}"
        return self.request(port, "POST", "/v1/logs/orders/records", body=line, headers=headers)
