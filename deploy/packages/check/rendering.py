"""Renders the chart with `helm template`, and finds the parts of its pods."""

import pathlib
import subprocess
from typing import Any

import yaml

Document = dict[str, Any]
# By KIND/NAME.
Manifest = dict[str, Document]

OPEN = "settings.listen.plaintext=allow"
KAFKA = "gateway.kafka.enabled=true"
SECURED = "tls.secret=certificates,tls.administrators={ann}"


class Chart:
    def __init__(self, helm: str, folder: pathlib.Path) -> None:
        self.helm = helm
        self.folder = folder

    def _template(self, options: tuple[str, ...]) -> subprocess.CompletedProcess[str]:
        command = [self.helm, "template", "quorate", str(self.folder), "--kube-version", "1.35.0", *options]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def render(self, *options: str) -> Manifest:
        done = self._template(options)
        assert done.returncode == 0, f"the chart refuses {options}: {done.stderr}"
        documents = [document for document in yaml.safe_load_all(done.stdout) if document]
        manifest = {f"{document['kind']}/{document['metadata']['name']}": document for document in documents}
        assert len(manifest) == len(documents), "two objects have the same name"
        return manifest

    def refuses(self, message: str, values: str, *options: str) -> None:
        done = self._template(("--set", values, *options))
        assert done.returncode != 0, f"the chart accepts {values}"
        assert message in done.stderr, f"{values}: {done.stderr}"


def pods(manifest: Manifest) -> dict[str, Document]:
    """The template of each workload's pods, by the workload's name."""
    workloads = [document for document in manifest.values() if "template" in document.get("spec", {})]
    return {workload["metadata"]["name"]: workload["spec"]["template"] for workload in workloads}


def container(pod: Document) -> Document:
    containers: list[Document] = pod["spec"]["containers"]
    [only] = containers
    return only


def variables(pod: Document) -> dict[str, Any]:
    listed = container(pod).get("env", [])
    found = {variable["name"]: variable.get("value", variable.get("valueFrom")) for variable in listed}
    assert len(found) == len(listed), f"Helm 4 refuses a variable that is set twice: {listed}"
    return found
