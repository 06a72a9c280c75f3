"""Starts a worker for each pod that is bound to a machine, and gives it what the pod refers to."""

import base64
import pathlib
import threading
from http import HTTPStatus

from containers import Network
from pod import Document, Files, Pod

from . import names
from .api import Api, ApiError, Watch, in_background
from .worker import Exit, MissingObjectError, Worker


class Kubelet:
    def __init__(self, api: Api, network: Network, images: pathlib.Path, pods: Watch, claims: Watch) -> None:
        """`images` has a bundle for each image, in a folder with the name of its tag."""
        self.api = api
        self.network = network
        self.images = images
        self.pods = pods
        self.claims = claims
        self.secrets = Watch(api, "/api/v1/secrets")
        self.config_maps = Watch(api, "/api/v1/configmaps")
        self._exits: list[Exit] = []
        self._containers: dict[str, Pod] = {}
        self._workers: list[threading.Thread] = []
        self._closing = threading.Event()
        self._thread = in_background(self._run)

    def container(self, namespace: str, name: str) -> Pod | None:
        pod = self.pods.get(namespace, name)
        return self._containers.get(pod["metadata"]["uid"]) if pod else None

    def check_exits(self, may_exit: set[str]) -> None:
        """Since the last call, containers have exited only when they were deleted, and cleanly."""
        while self._exits:
            ended = self._exits.pop(0)
            is_expected = ended.belongs_to_job or ended.pod in may_exit
            assert is_expected or (ended.was_deleted and ended.code == 0), f"a container has failed: {ended}"

    def close(self) -> None:
        """No container starts after this. Those that run are left to the network."""
        self._closing.set()
        self._thread.join()
        for worker in self._workers:
            worker.join()

    def _run(self) -> None:
        while not self._closing.wait(0.2):
            for pod in self.pods.all():
                if "nodeName" in pod["spec"] and pod["metadata"]["uid"] not in self._containers:
                    self._admit(pod)

    def _admit(self, pod: Document) -> None:
        metadata = pod["metadata"]
        namespace = metadata["namespace"]
        image = pod["spec"]["containers"][0]["image"]
        bundle = self.images / image.removeprefix("quorate:")
        assert bundle.is_dir(), f"there is no image {image}"
        name = f"{namespace}.{metadata['name']}.{metadata['uid'][:8]}"
        container = Pod(self.network, pod, NamespaceObjects(self, namespace), name=name, host_name="", bundle=bundle)
        names.configure_resolver(container.dir / "resolv.conf", namespace)
        container.mount("/etc/resolv.conf", container.dir / "resolv.conf", "ro")
        self._containers[metadata["uid"]] = container
        worker = Worker(self.api, self.network, self.pods, pod=pod, container=container, on_exit=self._exits.append)
        self._workers.append(in_background(lambda: worker.run(self._closing)))


class NamespaceObjects:
    def __init__(self, kubelet: Kubelet, namespace: str) -> None:
        self._kubelet = kubelet
        self._namespace = namespace

    def secret(self, name: str) -> Files:
        return {key: base64.b64decode(value) for key, value in self._get(self._kubelet.secrets, name)["data"].items()}

    def config_map(self, name: str) -> dict[str, str]:
        return dict(self._get(self._kubelet.config_maps, name)["data"])

    def claim(self, name: str) -> pathlib.Path:
        """A claim that is deleted and created again gets an empty folder."""
        uid = self._get(self._kubelet.claims, name)["metadata"]["uid"]
        return self._kubelet.network.dir / f"claim.{name}.{uid}"

    def token(self, pod: Document, projection: Document) -> str:
        metadata = pod["metadata"]
        request = {
            "audiences": [projection["audience"]] if "audience" in projection else [],
            "expirationSeconds": projection["expirationSeconds"],
            "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": metadata["name"], "uid": metadata["uid"]},
        }
        path = f"/api/v1/namespaces/{self._namespace}/serviceaccounts/{pod['spec']['serviceAccountName']}/token"
        try:
            return str(self._kubelet.api.call("POST", path, {"spec": request})["status"]["token"])
        except ApiError as error:
            # The pod was deleted or replaced before it could start.
            if error.status in (HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT):
                raise MissingObjectError(metadata["name"]) from error
            raise

    def _get(self, watch: Watch, name: str) -> Document:
        found = watch.get(self._namespace, name)
        if found is None:
            raise MissingObjectError(name)
        return found
