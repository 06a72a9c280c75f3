"""Runs the pods of a StatefulSet on this machine, without Kubernetes: the image with the environment, the user and
the probes that the chart gives it, each pod in a network of its own, and a file for the names that a headless service
would give them.

Usage: pods.py MANIFEST BUNDLE    in a network and mount namespace made for this; BUNDLE is from `umoci unpack`
"""

import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from typing import Any

import yaml

NETWORK = "192.0.2"


def run(*command: str, input: str | None = None) -> str:
    return subprocess.run(command, check=True, text=True, capture_output=True, input=input).stdout


class Pod:
    def __init__(self, stateful_set: dict[str, Any], number: int, bundle: pathlib.Path, hosts: pathlib.Path) -> None:
        spec = stateful_set["spec"]["template"]["spec"]
        self.name = f"{stateful_set['metadata']['name']}-{number}"
        self.address = f"{NETWORK}.{number + 10}"
        self.id = f"quorate-check-{os.getpid()}-{number}"
        self.container: dict[str, Any] = spec["containers"][0]
        self.dir = bundle.parent / self.name
        self.data = self.dir / "data"
        self.data.mkdir(parents=True)
        user = spec["securityContext"]["runAsUser"]
        os.chown(self.data, 0, spec["securityContext"]["fsGroup"])
        self.data.chmod(0o2770)
        self._connect()

        config = json.loads((bundle / "config.json").read_text())
        config["root"] = {"path": str(bundle / "rootfs"), "readonly": True}
        process = config["process"]
        process["terminal"] = False
        process["user"] = {"uid": user, "gid": spec["securityContext"]["runAsGroup"]}
        process["capabilities"] = {}
        process["env"] += [f"{key}={value}" for key, value in self._environment().items()]
        mounts = {mount["destination"]: mount for mount in config["mounts"]}
        mounts["/etc/hosts"] = bound("/etc/hosts", hosts, "ro")
        [volume] = self.container["volumeMounts"]
        mounts[volume["mountPath"]] = bound(volume["mountPath"], self.data, "rw")
        config["mounts"] = list(mounts.values())
        for namespace in config["linux"]["namespaces"]:
            if namespace["type"] == "network":
                namespace["path"] = f"/run/netns/{self.name}"
        (self.dir / "config.json").write_text(json.dumps(config))

    def _connect(self) -> None:
        run("ip", "netns", "add", self.name)
        run("ip", "link", "add", self.name, "type", "veth", "peer", "name", "eth0", "netns", self.name)
        run("ip", "link", "set", self.name, "master", "pods", "up")
        run("ip", "-n", self.name, "address", "add", f"{self.address}/24", "dev", "eth0")
        for device in ("lo", "eth0"):
            run("ip", "-n", self.name, "link", "set", device, "up")

    def _environment(self) -> dict[str, str]:
        """As Kubernetes makes it: a variable can refer to those before it."""
        values: dict[str, str] = {}
        for variable in self.container["env"]:
            if "valueFrom" in variable:
                assert variable["valueFrom"] == {"fieldRef": {"fieldPath": "metadata.name"}}, variable
                value = self.name
            else:
                value = re.sub(r"\$\((\w+)\)", lambda found: values[found[1]], variable["value"])
            values[variable["name"]] = value
        return values

    def start(self) -> None:
        with open(self.dir / "log", "a") as log:
            self.process = subprocess.Popen(
                ["runc", "run", "--bundle", self.dir, self.id], stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def stop(self) -> int:
        subprocess.run(["runc", "kill", self.id, "TERM"], check=False, capture_output=True)
        return self.process.wait(timeout=30)

    def lose_volume(self) -> None:
        run("runc", "kill", self.id, "KILL")
        self.process.wait(timeout=30)
        for entry in self.data.iterdir():
            shutil.rmtree(entry)

    def voters(self) -> set[int]:
        members = json.loads(self.execute("quorate", "member", "list", "--output", "json"))["members"]
        return {member["node"] for member in members if member["voter"]}

    def probe(self, name: str) -> int | None:
        """The answer to one of the container's probes."""
        get = self.container[name]["httpGet"]
        ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        url = f"{get['scheme'].lower()}://{self.address}:{ports[get['port']]}{get['path']}"
        try:
            status: int = urllib.request.urlopen(url, timeout=2).status
            return status
        except urllib.error.HTTPError as answer:
            return answer.code
        except OSError:
            return None

    def execute(self, *command: str, input: str | None = None) -> str:
        return run("runc", "exec", self.id, *command, input=input)


def bound(destination: str, source: pathlib.Path, mode: str) -> dict[str, str | list[str]]:
    return {"destination": destination, "type": "bind", "source": str(source), "options": ["bind", mode]}


def wait_for(what: str, condition: Callable[[], bool]) -> None:
    end = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < end, f"not within a minute: {what}"
        time.sleep(0.1)
    print(f"  - {what}", flush=True)


def main(manifest: pathlib.Path, bundle: pathlib.Path) -> None:
    documents = {document["kind"]: document for document in yaml.safe_load_all(manifest.read_text()) if document}
    stateful_set, service = documents["StatefulSet"], documents["Service"]
    assert stateful_set["spec"]["serviceName"] == service["metadata"]["name"]

    # The names of networks and containers are files in /run, and others' are not touched.
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    os.mkdir("/run/netns")
    run("ip", "link", "add", "pods", "type", "bridge")
    run("ip", "address", "add", f"{NETWORK}.1/24", "dev", "pods")
    run("ip", "link", "set", "pods", "up")
    numbers = range(stateful_set["spec"]["replicas"])
    name, domain = stateful_set["metadata"]["name"], f"{service['metadata']['name']}.default.svc"
    hosts = bundle.parent / "hosts"
    hosts.write_text("".join(f"{NETWORK}.{n + 10} {name}-{n}.{domain}\n" for n in numbers))
    pods = [Pod(stateful_set, n, bundle, hosts) for n in numbers]

    try:
        pods[0].start()
        wait_for("a pod that waits for the others is alive", lambda: pods[0].probe("livenessProbe") == 200)
        assert pods[0].probe("readinessProbe") == 503, "it can't be ready alone"
        for pod in pods[1:]:
            pod.start()
        wait_for("all pods are ready", lambda: all(pod.probe("readinessProbe") == 200 for pod in pods))
        pods[0].execute("quorate", "log", "create", "orders")
        pods[1].execute("quorate", "append", "orders", input="first order\n")
        assert pods[2].execute("quorate", "read", "orders") == "first order\n"
        wait_for(
            "all nodes answer the command line", lambda: "did not answer" not in pods[2].execute("quorate", "status")
        )
        wait_for("all pods vote", lambda: len(pods[1].voters()) == len(pods))

        # The first pod created the cluster, and must not create another one.
        before = pods[1].voters()
        pods[0].lose_volume()
        pods[0].start()
        pods[1].execute("quorate", "append", "orders", input="second order\n")
        wait_for("a pod that has lost its volume is ready again", lambda: pods[0].probe("readinessProbe") == 200)
        wait_for("it votes under a new id, in place of its old one", lambda: len(pods[1].voters() ^ before) == 2)
        own = pods[0].execute("quorate", "read", "orders", "--node", "http://127.0.0.1:7101")
        assert own == "first order\nsecond order\n", own

        codes = [pod.stop() for pod in pods]
        assert codes == [0] * len(pods), f"exit codes: {codes}"
    except BaseException:
        for pod in pods:
            if (pod.dir / "log").exists():
                print(f"{pod.name}:\n{(pod.dir / 'log').read_text()[-3000:]}", file=sys.stderr)
        raise
    finally:
        for pod in pods:
            subprocess.run(["runc", "delete", "--force", pod.id], check=False, capture_output=True)


main(pathlib.Path(sys.argv[1]), pathlib.Path(sys.argv[2]).resolve())
