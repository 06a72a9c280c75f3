"""The life of one pod: starts its container, probes it, restarts it, reports its status, and stops it when deleted."""

import dataclasses
import threading
import time
from collections.abc import Callable

from containers import HOST, Network
from pod import Document, Pod

from .api import Api, Watch

RESTART_DELAY_S = 10


class MissingObjectError(Exception):
    """A secret or a config map doesn't exist. The pod waits for it."""


@dataclasses.dataclass(frozen=True)
class Exit:
    pod: str
    code: int
    was_deleted: bool
    belongs_to_job: bool


class Probe:
    """One of a container's probes, with its period, its timeout and its threshold."""

    def __init__(self, container: Pod, name: str) -> None:
        self._container = container
        self._name = name
        self._spec = container.container.get(name)
        self._due = time.monotonic() + (self._spec or {}).get("initialDelaySeconds", 0)
        self._failures = 0
        self.passes = self._spec is None
        self.has_failed = False

    def run_if_due(self) -> None:
        if self._spec is None or time.monotonic() < self._due:
            return
        self._due = time.monotonic() + self._spec["periodSeconds"]
        status = self._container.probe(self._name, self._spec["timeoutSeconds"])
        succeeded = status is not None and 200 <= status < 400
        self._failures = 0 if succeeded else self._failures + 1
        self.has_failed = self._failures >= self._spec["failureThreshold"]
        self.passes = succeeded or (self.passes and not self.has_failed)


class Worker:
    def __init__(
        self,
        api: Api,
        network: Network,
        pods: Watch,
        *,
        pod: Document,
        container: Pod,
        on_exit: Callable[[Exit], None],
    ) -> None:
        self._api = api
        self._network = network
        self._pods = pods
        self._pod = pod
        self._container = container
        self._on_exit = on_exit
        self._restarts = pod["spec"]["restartPolicy"] == "Always"
        self._starts = 0
        self._is_running = False
        self._is_ready = False
        self._exit_code: int | None = None
        self._start_at = 0.0
        self._kill_at: float | None = None
        self._reported: Document = {}

    def run(self, closing: threading.Event) -> None:
        while not closing.wait(0.2):
            grace_s = self._grace_period_s()
            if self._is_running:
                self._supervise(grace_s)
            elif grace_s is not None:
                self._remove()
                return
            elif self._starts == 0 or (self._restarts and time.monotonic() >= self._start_at):
                self._start()
            self._report(is_final=not self._restarts and self._exit_code is not None)

    def _grace_period_s(self) -> int | None:
        """None unless the pod is being deleted."""
        metadata = self._pod["metadata"]
        current = self._pods.get(metadata["namespace"], metadata["name"])
        if current is None or current["metadata"]["uid"] != metadata["uid"]:
            return 0
        grace_s: int | None = current["metadata"].get("deletionGracePeriodSeconds")
        return grace_s

    def _start(self) -> None:
        try:
            self._container.start()
        except MissingObjectError:
            return
        self._starts += 1
        self._is_running = True
        self._exit_code = None
        self._kill_at = None
        self._startup = Probe(self._container, "startupProbe")
        self._liveness = Probe(self._container, "livenessProbe")
        self._readiness = Probe(self._container, "readinessProbe")

    def _supervise(self, grace_s: int | None) -> None:
        code = self._container.process.poll()
        if code is not None:
            self._is_running = False
            self._is_ready = False
            self._exit_code = code
            self._start_at = time.monotonic() + RESTART_DELAY_S
            self._on_exit(Exit(self._pod["metadata"]["name"], code, grace_s is not None, not self._restarts))
        elif self._kill_at is not None:
            if time.monotonic() >= self._kill_at:
                self._container.signal("KILL")
        elif grace_s is not None:
            self._terminate(grace_s)
        elif self._startup.has_failed or self._liveness.has_failed:
            self._terminate(self._pod["spec"]["terminationGracePeriodSeconds"])
        elif not self._startup.passes:
            self._startup.run_if_due()
        else:
            self._container.update_files()
            self._liveness.run_if_due()
            self._readiness.run_if_due()
            self._is_ready = self._readiness.passes

    def _terminate(self, grace_s: int) -> None:
        assert "lifecycle" not in self._container.container, "lifecycle hooks are not implemented"
        self._kill_at = time.monotonic() + grace_s
        self._container.signal("TERM")

    def _remove(self) -> None:
        self._report(is_final=True)
        self._network.disconnect(self._container)
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self._pod["metadata"]["uid"]}}
        self._api.change_pod("DELETE", self._pod, "", options)

    def _report(self, *, is_final: bool) -> None:
        phase = "Running" if self._starts else "Pending"
        if is_final:
            phase = "Succeeded" if self._exit_code == 0 else "Failed"
        state: Document = {"waiting": {"reason": "ContainerCreating"}}
        if self._is_running:
            state = {"running": {}}
        elif self._exit_code is not None:
            state = {"terminated": {"exitCode": self._exit_code}}
        container = {
            "name": self._container.container["name"],
            "image": self._container.container["image"],
            "state": state,
            "ready": self._is_ready,
            "restartCount": max(self._starts - 1, 0),
        }
        status = {
            "phase": phase,
            "hostIP": HOST,
            "podIP": self._container.address,
            "conditions": [
                {"type": "PodScheduled", "status": "True"},
                {"type": "Ready", "status": str(self._is_ready)},
            ],
            "containerStatuses": [container],
        }
        if status != self._reported:
            patch = {"metadata": {"uid": self._pod["metadata"]["uid"]}, "status": status}
            self._api.change_pod("PATCH", self._pod, "/status", patch)
            self._reported = status
