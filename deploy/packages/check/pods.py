"""Runs the pods of the chart on this machine, without Kubernetes: the image with the command, the environment, the
user, the volumes and the probes that the chart gives it.

Usage: pods.py open|secured MANIFEST BUNDLE    see containers.py; the manifest must have the gateway, the archiver
with a claim, and archived reads
"""

import json
import os
import pathlib
import re
import shutil
import sys
from typing import Any

import yaml
from containers import Container, Network, network, run, wait_for

Document = dict[str, Any]
ANN = ("quorate", "--certificate", "/var/lib/quorate/ann.crt", "--key", "/var/lib/quorate/ann.key")


class Pod(Container):
    def __init__(self, network: Network, owner: Document, name: str, host_name: str) -> None:
        super().__init__(network, name, host_name)
        spec = owner["spec"]["template"]["spec"]
        security = spec["securityContext"]
        [self.container] = spec["containers"]
        self.ports = {port["name"]: port["containerPort"] for port in self.container.get("ports", [])}
        self.config["process"]["user"] = {"uid": security["runAsUser"], "gid": security["runAsGroup"]}
        self.configure(self.container.get("command"), self.container.get("args", []), self._environment())
        volumes = {volume["name"]: volume for volume in spec.get("volumes", [])}
        group = security.get("fsGroup", 0)
        for mount in self.container.get("volumeMounts", []):
            source = volumes.get(mount["name"], {})
            claim = source.get("persistentVolumeClaim")
            volume = network.dir / claim["claimName"] if claim else self.dir / mount["name"]
            volume.mkdir(exist_ok=True)
            os.chown(volume, 0, group)
            if secret := source.get("secret"):
                copy_secret(network.dir / secret["secretName"], secret, volume, group)
            else:
                volume.chmod(0o2770)
            self.mount(mount["mountPath"], volume, "ro" if mount.get("readOnly") else "rw")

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

    def lose_volume(self) -> None:
        self.stop("KILL")
        for entry in (self.dir / "data").iterdir():
            shutil.rmtree(entry)

    def voters(self) -> set[int]:
        members = json.loads(self.execute("quorate", "member", "list", "--output", "json"))["members"]
        return {member["node"] for member in members if member["voter"]}

    def probe(self, name: str) -> int | None:
        """The status that one of the container's probes gets."""
        get = self.container[name]["httpGet"]
        return self.request(self.ports[get["port"]], "GET", get["path"], tls=get["scheme"] == "HTTPS")[0]


def copy_secret(source: pathlib.Path, secret: Document, volume: pathlib.Path, group: int) -> None:
    everything = [{"key": file.name, "path": file.name} for file in source.iterdir()]
    for item in secret.get("items", everything):
        file = volume / item["path"]
        shutil.copyfile(source / item["key"], file)
        os.chown(file, 0, group)
        file.chmod(secret.get("defaultMode", 0o644))


def issue_certificates(dir: pathlib.Path, nodes: str) -> None:
    """Makes the secret `certificates` as cert-manager would, and the certificate of the administrator `ann`."""

    def issue(name: str, subject: str, *options: str) -> None:
        key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-keyout", f"{dir}/{name}.key")
        run("openssl", "req", "-x509", *key, "-out", f"{dir}/{name}.crt", "-subj", f"/CN={subject}", *options)

    (dir / "certificates").mkdir()
    issue("ca", "authority")
    shutil.copy(dir / "ca.crt", dir / "certificates")
    leaf = ("-CA", f"{dir}/ca.crt", "-CAkey", f"{dir}/ca.key", "-addext", "basicConstraints=critical,CA:FALSE")
    names, usage = f"subjectAltName=DNS:{nodes}", "extendedKeyUsage=serverAuth,clientAuth"
    issue("certificates/tls", "nodes", *leaf, "-addext", names, "-addext", usage)
    issue("ann", "ann", *leaf, "-addext", "extendedKeyUsage=clientAuth")


def check_selectors(documents: list[Document], workloads: list[Document]) -> None:
    """Each service, budget, workload and scheduling rule selects only the pods of its own workload."""

    def selectors(part: Any) -> list[dict[str, str]]:
        if isinstance(part, list):
            return [found for item in part for found in selectors(item)]
        if not isinstance(part, dict):
            return []
        own = [part[key].get("matchLabels", part[key]) for key in ("selector", "labelSelector") if key in part]
        return own + selectors(list(part.values()))

    labels = {owner["metadata"]["name"]: owner["spec"]["template"]["metadata"]["labels"] for owner in workloads}
    for document in documents:
        name, found = document["metadata"]["name"], selectors(document)
        assert found, f"{document['kind']} {name} has no selector"
        for selector in found:
            selected = [owner for owner, pod in labels.items() if selector.items() <= pod.items()]
            assert selected == [name], f"{document['kind']} {name} selects the pods of {selected}"


def start(pods: list[Pod], gateway: Pod) -> None:
    gateway.start()
    probes = ("livenessProbe", "readinessProbe")
    wait_for("the gateway starts before the nodes", lambda: all(gateway.probe(name) == 200 for name in probes))
    pods[0].start()
    wait_for("a pod that waits for the others is alive", lambda: pods[0].probe("livenessProbe") == 200)
    assert pods[0].probe("readinessProbe") == 503, "it can't be ready alone"
    for pod in pods[1:]:
        pod.start()
    wait_for("all pods are ready", lambda: all(pod.probe("readinessProbe") == 200 for pod in pods))


def use_open_cluster(pods: list[Pod], gateway: Pod, port: int) -> None:
    pods[0].execute("quorate", "log", "create", "orders")
    pods[1].execute("quorate", "append", "orders", input="first order\n")
    assert pods[2].execute("quorate", "read", "orders") == "first order\n"
    wait_for("all nodes answer the command line", lambda: "did not answer" not in pods[2].execute("quorate", "status"))
    wait_for("all pods vote", lambda: len(pods[1].voters()) == len(pods))

    # The first pod created the cluster, and must not create another one.
    before = pods[1].voters()
    pods[0].lose_volume()
    pods[0].start()
    wait_for("the gateway appends without that pod", lambda: gateway.append_over_http(port, "second order")[0] == 200)
    wait_for("a pod that has lost its volume is ready again", lambda: pods[0].probe("readinessProbe") == 200)
    wait_for("it votes under a new id, in place of its old one", lambda: len(pods[1].voters() ^ before) == 2)
    own = pods[0].execute("quorate", "read", "orders", "--node", "http://127.0.0.1:7101")
    assert own == "first order\nsecond order\n", own


def use_secured_cluster(pods: list[Pod], gateway: Pod, port: int, certificates: pathlib.Path) -> None:
    for name in ("ann.crt", "ann.key"):
        shutil.copyfile(certificates / name, pods[0].dir / "data" / name)
    pods[0].execute(*ANN, "log", "create", "orders")
    pods[0].execute(*ANN, "access", "add", "shop", "--allow", "append:orders")
    token = pods[0].execute(*ANN, "access", "token", "shop").strip()

    status, problem = gateway.append_over_http(port, "no token")
    assert status == 401, (status, problem)
    assert "only callers that send a token" in problem, "the gateway itself requires no token"
    wait_for("the gateway appends with a token", lambda: gateway.append_over_http(port, "an order", token)[0] == 200)
    status, problem = gateway.request(port, "DELETE", "/v1/logs/orders", headers={"Authorization": f"Bearer {token}"})
    assert status == 403, (status, problem)
    assert pods[0].execute(*ANN, "read", "orders") == "an order\n"
    files = [file.name for file in (gateway.dir / "tls").iterdir()]
    assert files == ["ca.crt"], f"the gateway can read {files}"


def create_archiver_token(node: Pod, secret: pathlib.Path) -> None:
    node.execute(*ANN, "access", "add", "archiver", "--allow", "read,configure:*")
    secret.mkdir()
    (secret / "token").write_text(node.execute(*ANN, "access", "token", "archiver"))


def use_archive(node: Pod, quorate: tuple[str, ...], archiver: Pod) -> None:
    """A record that retention has removed is read from the archiver's volume."""
    node.execute(*quorate, "log", "create", "history")
    node.execute(*quorate, "log", "archive-reads", "history", "on")
    for record in ("old", "new"):
        node.execute(*quorate, "append", "history", input=f"{record}\n")
    archiver.start()

    def is_reported() -> bool:
        tls = node.container["readinessProbe"]["httpGet"]["scheme"] == "HTTPS"
        return bool(json.loads(node.request(node.ports["http"], "GET", "/overview", tls=tls)[1])["archives"])

    def is_trimmed() -> bool:
        [log] = json.loads(node.execute(*quorate, "log", "list", "history", "--output", "json"))["logs"]
        return bool(log["start_offset"] == 1)

    wait_for("the status page shows the archive", is_reported)
    archiver.execute("quorate", "archive", "status", "/var/lib/quorate-archive/archive")
    node.execute(*quorate, "log", "retention", "history", "--max-records", "1")
    wait_for("retention removes an archived record", is_trimmed)
    assert node.execute(*quorate, "read", "history", "--from", "0") == "old\nnew\n"
    assert not list(archiver.dir.glob("tls/*.key")), "the archiver can read the nodes' key"


def main(mode: str, manifest: pathlib.Path, bundle: pathlib.Path) -> None:
    documents = [document for document in yaml.safe_load_all(manifest.read_text()) if document]
    [stateful_set] = [document for document in documents if document["kind"] == "StatefulSet"]
    deployments = {document["metadata"]["name"]: document for document in documents if document["kind"] == "Deployment"}
    services = {document["metadata"]["name"]: document for document in documents if document["kind"] == "Service"}
    assert stateful_set["spec"]["serviceName"] in services
    check_selectors(documents, [stateful_set, *deployments.values()])

    with network(bundle) as net:
        domain = f"{stateful_set['spec']['serviceName']}.default.svc"
        issue_certificates(net.dir, f"*.{domain}")
        names = [f"{stateful_set['metadata']['name']}-{n}" for n in range(stateful_set["spec"]["replicas"])]
        pods = [Pod(net, stateful_set, name, f"{name}.{domain}") for name in names]
        name = "quorate-gateway"
        gateway = Pod(net, deployments[name], name, f"{name}.default.svc")
        [service_port] = services[name]["spec"]["ports"]
        port = gateway.ports[service_port["targetPort"]]

        start(pods, gateway)
        if mode == "secured":
            use_secured_cluster(pods, gateway, port, net.dir)
            create_archiver_token(pods[0], net.dir / "archiver-token")
        else:
            use_open_cluster(pods, gateway, port)
        name = "quorate-archiver"
        archiver = Pod(net, deployments[name], name, name)
        use_archive(pods[0], ANN if mode == "secured" else ("quorate",), archiver)
        codes = [pod.stop() for pod in (archiver, gateway, *pods)]
        assert set(codes) == {0}, f"exit codes: {codes}"


main(sys.argv[1], pathlib.Path(sys.argv[2]), pathlib.Path(sys.argv[3]))
