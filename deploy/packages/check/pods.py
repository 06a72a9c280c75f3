"""Runs the pods of the chart on this machine, without Kubernetes: the image with the command, the environment, the
user, the volumes and the probes that the chart gives it.

Usage: pods.py open|secured MANIFEST BUNDLE    see containers.py; the manifest must have the gateway, the archiver
with a claim, and archived reads
"""

import json
import pathlib
import shutil
import sys
from typing import Any

import yaml
from authority import Authority
from containers import Network, network, wait_for
from pod import Document, Files, Pod

ANN = ("quorate", "--certificate", "/var/lib/quorate/ann.crt", "--key", "/var/lib/quorate/ann.key")


class Manifest:
    """The objects that pods refer to: the manifest's config maps, and a folder for each secret and claim."""

    def __init__(self, documents: list[Document], dir: pathlib.Path) -> None:
        self.dir = dir
        self.config_maps = by_name(documents, "ConfigMap")

    def secret(self, name: str) -> Files:
        return {file.name: file.read_bytes() for file in (self.dir / name).iterdir()}

    def config_map(self, name: str) -> dict[str, str]:
        return dict(self.config_maps[name]["data"])

    def claim(self, name: str) -> pathlib.Path:
        return self.dir / name

    def token(self, pod: Document, projection: Document) -> str:
        raise AssertionError("only an API server issues the tokens of service accounts")


def by_name(documents: list[Document], kind: str) -> dict[str, Document]:
    return {document["metadata"]["name"]: document for document in documents if document["kind"] == kind}


def create_pod(net: Network, objects: Manifest, owner: Document, name: str, host_name: str) -> Pod:
    template = owner["spec"]["template"]
    document = {"metadata": template["metadata"] | {"name": name}, "spec": template["spec"]}
    return Pod(net, document, objects, name=name, host_name=host_name)


def lose_volume(node: Pod) -> None:
    node.stop("KILL")
    for entry in (node.dir / "data").iterdir():
        shutil.rmtree(entry)


def voters(node: Pod) -> set[int]:
    members = json.loads(node.execute("quorate", "member", "list", "--output", "json"))["members"]
    return {member["node"] for member in members if member["voter"]}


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
    wait_for("all pods vote", lambda: len(voters(pods[1])) == len(pods))

    # The first pod created the cluster, and must not create another one.
    before = voters(pods[1])
    lose_volume(pods[0])
    pods[0].start()
    wait_for("the gateway appends without that pod", lambda: gateway.append_over_http(port, "second order")[0] == 200)
    wait_for("a pod that has lost its volume is ready again", lambda: pods[0].probe("readinessProbe") == 200)
    wait_for("it votes under a new id, in place of its old one", lambda: len(voters(pods[1]) ^ before) == 2)
    own = pods[0].execute("quorate", "read", "orders", "--node", "http://127.0.0.1:7101")
    assert own == "first order\nsecond order\n", own


def use_secured_cluster(pods: list[Pod], gateway: Pod, port: int, ann: pathlib.Path) -> None:
    for suffix in ("crt", "key"):
        shutil.copyfile(ann / f"tls.{suffix}", pods[0].dir / "data" / f"ann.{suffix}")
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
    files = [file.name for file in (gateway.dir / "tls/..data").iterdir()]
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
    deployments = by_name(documents, "Deployment")
    services = by_name(documents, "Service")
    assert stateful_set["spec"]["serviceName"] in services
    selecting = [document for document in documents if document["kind"] not in ("ConfigMap", "Job", "ServiceAccount")]
    check_selectors(selecting, [stateful_set, *deployments.values()])

    with network(bundle) as net:
        domain = f"{stateful_set['spec']['serviceName']}.default.svc"
        objects = Manifest(documents, net.dir)
        authority = Authority(net.dir)
        authority.issue("certificates", f"DNS:*.{domain}")
        names = [f"{stateful_set['metadata']['name']}-{n}" for n in range(stateful_set["spec"]["replicas"])]
        pods = [create_pod(net, objects, stateful_set, name, f"{name}.{domain}") for name in names]
        name = "quorate-gateway"
        gateway = create_pod(net, objects, deployments[name], name, f"{name}.default.svc")
        [service_port] = services[name]["spec"]["ports"]
        port = gateway.ports[service_port["targetPort"]]

        start(pods, gateway)
        if mode == "secured":
            use_secured_cluster(pods, gateway, port, authority.issue("ann"))
            create_archiver_token(pods[0], net.dir / "archiver-token")
        else:
            use_open_cluster(pods, gateway, port)
        name = "quorate-archiver"
        archiver = create_pod(net, objects, deployments[name], name, name)
        use_archive(pods[0], ANN if mode == "secured" else ("quorate",), archiver)
        codes = [pod.stop() for pod in (archiver, gateway, *pods)]
        assert set(codes) == {0}, f"exit codes: {codes}"


main(sys.argv[1], pathlib.Path(sys.argv[2]), pathlib.Path(sys.argv[3]))
