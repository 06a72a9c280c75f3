"""A pod's container, with the command, the environment, the user, the volumes and the probes of its specification."""

import os
import pathlib
import re
import shutil
import tempfile
import time
from typing import Any, Protocol

from containers import Container, Network

Document = dict[str, Any]
Files = dict[str, bytes]

# The kubelet asks for a new token after this part of the old one's lifetime.
RENEW_TOKEN_AFTER = 0.8


class Objects(Protocol):
    """What a pod refers to by name."""

    def secret(self, name: str) -> Files: ...

    def config_map(self, name: str) -> dict[str, str]: ...

    def claim(self, name: str) -> pathlib.Path: ...

    def token(self, pod: Document, projection: Document) -> str:
        """A new token of the pod's service account."""


class FileVolume:
    """Laid out as by the kubelet: each file is a link into `..data`, a link that is replaced at each change."""

    def __init__(self, dir: pathlib.Path, pod: Document, volume: Document, group: int) -> None:
        """`volume` is a secret or a projected volume."""
        self.dir = dir
        self.pod = pod
        self.source = volume.get("secret") or volume["projected"]
        self.group = group
        self.files: Files = {}
        # When each token is due for renewal, by its path.
        self._renewals: dict[str, float] = {}

    def _read(self, objects: Objects) -> Files:
        if "secretName" in self.source:
            return _select(objects.secret(self.source["secretName"]), self.source)
        files: Files = {}
        for part in self.source["sources"]:
            if config_map := part.get("configMap"):
                data = objects.config_map(config_map["name"])
                files |= _select({key: text.encode() for key, text in data.items()}, config_map)
            else:
                projection = part["serviceAccountToken"]
                files[projection["path"]] = self._token(objects, projection)
        return files

    def _token(self, objects: Objects, projection: Document) -> bytes:
        path = projection["path"]
        if path in self.files and time.monotonic() < self._renewals[path]:
            return self.files[path]
        self._renewals[path] = time.monotonic() + projection["expirationSeconds"] * RENEW_TOKEN_AFTER
        return objects.token(self.pod, projection).encode()

    def update(self, objects: Objects) -> None:
        files = self._read(objects)
        if files == self.files:
            return
        version = pathlib.Path(tempfile.mkdtemp(prefix="..", dir=self.dir))
        version.chmod(0o755)
        for path, content in files.items():
            (version / path).write_bytes(content)
            os.chown(version / path, 0, self.group)
            (version / path).chmod(self.source.get("defaultMode", 0o644))

        current = self.dir / "..data"
        previous = current.resolve() if self.files else None
        (self.dir / "..new").symlink_to(version.name)
        (self.dir / "..new").replace(current)
        for path in files.keys() - self.files.keys():
            (self.dir / path).symlink_to(f"..data/{path}")
        for path in self.files.keys() - files.keys():
            (self.dir / path).unlink()
        if previous:
            shutil.rmtree(previous)
        self.files = files


class Pod(Container):
    def __init__(
        self,
        network: Network,
        document: Document,
        objects: Objects,
        *,
        name: str,
        host_name: str,
        bundle: pathlib.Path | None = None,
    ) -> None:
        super().__init__(network, name, host_name, bundle)
        self.document = document
        self.metadata = document["metadata"]
        self.objects = objects
        spec = document["spec"]
        assert not spec.get("initContainers"), "init containers are not implemented"
        [self.container] = spec["containers"]
        self.ports = {port["name"]: port["containerPort"] for port in self.container.get("ports", [])}
        security = spec["securityContext"]
        self.config["process"]["user"] = {"uid": security["runAsUser"], "gid": security["runAsGroup"]}

        self._file_volumes: list[FileVolume] = []
        volumes = {volume["name"]: volume for volume in spec.get("volumes", [])}
        for mount in self.container.get("volumeMounts", []):
            self._add_volume(mount, volumes.get(mount["name"], {}), security.get("fsGroup", 0))

    def _add_volume(self, mount: Document, source: Document, group: int) -> None:
        assert "subPath" not in mount, "subPath is not implemented"
        kinds = {"persistentVolumeClaim", "secret", "projected", "emptyDir"}
        assert source.keys() - {"name"} <= kinds, f"not implemented: {source}"
        claim = source.get("persistentVolumeClaim")
        volume = self.objects.claim(claim["claimName"]) if claim else self.dir / mount["name"]
        volume.mkdir(exist_ok=True)
        os.chown(volume, 0, group)
        if "secret" in source or "projected" in source:
            volume.chmod(0o755)
            self._file_volumes.append(FileVolume(volume, self.document, source, group))
        else:
            volume.chmod(0o2770)
        self.mount(mount["mountPath"], volume, "ro" if mount.get("readOnly") else "rw")

    def update_files(self) -> None:
        for volume in self._file_volumes:
            volume.update(self.objects)

    def start(self) -> None:
        """As in Kubernetes, each start reads the config maps again, and a variable can refer to those before it."""
        self.update_files()
        environment: dict[str, str] = {}
        for variable in self.container.get("env", []):
            if "valueFrom" in variable:
                environment[variable["name"]] = self._look_up(variable["valueFrom"])
            else:
                environment[variable["name"]] = _expand(variable.get("value", ""), environment)
        command = [_expand(word, environment) for word in self.container.get("command", [])]
        arguments = [_expand(word, environment) for word in self.container.get("args", [])]
        self.configure(command, arguments, environment)
        super().start()

    def _look_up(self, source: Document) -> str:
        if reference := source.get("configMapKeyRef"):
            return self.objects.config_map(reference["name"])[reference["key"]]
        path = source["fieldRef"]["fieldPath"]
        if label := re.fullmatch(r"metadata\.labels\['(.+)'\]", path):
            return str(self.metadata["labels"].get(label[1], ""))
        return str(self.metadata[path.removeprefix("metadata.")])

    def probe(self, name: str, timeout: float = 30) -> int | None:
        """The status that one of the container's probes gets."""
        get = self.container[name]["httpGet"]
        return self.request(self.ports[get["port"]], "GET", get["path"], tls=get["scheme"] == "HTTPS", timeout=timeout)[
            0
        ]


def _select(data: Files, source: Document) -> Files:
    everything = [{"key": key, "path": key} for key in data]
    return {item["path"]: data[item["key"]] for item in source.get("items", everything)}


def _expand(text: str, environment: dict[str, str]) -> str:
    return re.sub(r"\$\((\w+)\)", lambda found: environment[found[1]], text)
