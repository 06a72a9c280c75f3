"""Registers the machines, binds pods to them, and provisions their claims.

It spreads the pods of a workload over the machines, and keeps a pod with a claim on the machine that has the volume.
It evaluates none of a pod's constraints.
"""

import time

from containers import HOST
from pod import Document

from . import streams
from .api import Api, Watch, in_background, path_of

ZONE_LABEL = "topology.kubernetes.io/zone"
ZONES = {f"machine-{number}": f"zone-{'abc'[number % 3]}" for number in range(6)}


class Scheduler:
    def __init__(self, api: Api, pods: Watch, claims: Watch) -> None:
        self._api = api
        self._pods = pods
        self._claims = claims
        # The machines of pods and claims, by their uids.
        self._machines: dict[str, str] = {}
        # Pods with these names stay pending, as if their machine were gone.
        self.without_machine: set[str] = set()
        for machine, zone in ZONES.items():
            status = {
                "addresses": [{"type": "InternalIP", "address": HOST}],
                "daemonEndpoints": {"kubeletEndpoint": {"Port": streams.PORT}},
                "conditions": [{"type": "Ready", "status": "True"}],
            }
            labels = {"kubernetes.io/hostname": machine, ZONE_LABEL: zone}
            api.call("POST", "/api/v1/nodes", {"metadata": {"name": machine, "labels": labels}, "status": status})
        storage_class = {
            "metadata": {"name": "folders", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
            "provisioner": "kubernetes.io/no-provisioner",
            "allowVolumeExpansion": True,
        }
        api.call("POST", "/apis/storage.k8s.io/v1/storageclasses", storage_class)
        in_background(self._run)

    def _run(self) -> None:
        while True:
            for pod in self._pods.all():
                metadata = pod["metadata"]
                if metadata["uid"] not in self._machines and metadata["name"] not in self.without_machine:
                    self._schedule(pod)
            time.sleep(0.2)

    def _schedule(self, pod: Document) -> None:
        claims = []
        for volume in pod["spec"].get("volumes", []):
            if source := volume.get("persistentVolumeClaim"):
                claim = self._claims.get(pod["metadata"]["namespace"], source["claimName"])
                if claim is None or "deletionTimestamp" in claim["metadata"]:
                    return
                claims.append(claim)
        with_volumes = [self._machines[uid] for uid in map(_uid, claims) if uid in self._machines]
        machine = with_volumes[0] if with_volumes else self._least_used(pod)
        for claim in claims:
            if _uid(claim) not in self._machines:
                self._provision(claim)
                self._machines[_uid(claim)] = machine
        self._machines[_uid(pod)] = machine

        # From 1.35 on, the API server adds this label with the binding.
        self._api.change_pod("PATCH", pod, "", {"metadata": {"uid": _uid(pod), "labels": {ZONE_LABEL: ZONES[machine]}}})
        binding = {"metadata": {"name": pod["metadata"]["name"], "uid": _uid(pod)}, "target": {"name": machine}}
        self._api.change_pod("POST", pod, "/binding", binding)

    def _least_used(self, pod: Document) -> str:
        owners = pod["metadata"].get("ownerReferences")
        siblings = [other for other in self._pods.all() if other["metadata"].get("ownerReferences") == owners]
        used = [self._machines.get(_uid(sibling)) for sibling in siblings]
        return min(ZONES, key=used.count)

    def _provision(self, claim: Document) -> None:
        status = {"phase": "Bound", "capacity": claim["spec"]["resources"]["requests"]}
        self._api.call("PATCH", path_of("persistentvolumeclaims", claim) + "/status", {"status": status})


def _uid(document: Document) -> str:
    return str(document["metadata"]["uid"])
