"""A secured release of the chart in a namespace of its own, used through helm and kubectl."""

import base64
import dataclasses
import json
import pathlib
import subprocess
from collections.abc import Callable

from authority import Authority
from containers import run, wait_for
from pod import Document, Files

from .platform import Kubernetes

NAME = "quorate"
ADMINISTRATOR = "ann"
# The deadline of everything that should succeed. It is meant for a machine that is busy with other work.
DEADLINE_S = 600
COMMON_VALUES = {
    "tls": {"secret": "certificates", "administrators": [ADMINISTRATOR]},
    "settings": {
        "raft": {"heartbeat_ms": 200, "election_min_ms": 2500, "election_max_ms": 4000},
        "log": {"segment_mb": 16},
    },
}
ADMIN_VALUES = {"admin": {"enabled": True, "certificateSecret": ADMINISTRATOR}}


@dataclasses.dataclass(frozen=True)
class PodIdentity:
    """Changes if a pod is deleted or replaced, or if its container restarts."""

    uid: str
    restarts: int
    is_terminating: bool


def eventually(what: str, condition: Callable[[], bool]) -> None:
    wait_for(what, condition, seconds=DEADLINE_S, pause=1)


def attempt(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, check=False, text=True, capture_output=True, stdin=subprocess.DEVNULL)


def read_files(folder: pathlib.Path) -> Files:
    return {file.name: file.read_bytes() for file in folder.iterdir()}


def create_namespace(kubernetes: Kubernetes, name: str) -> None:
    # The API server refuses every pod that violates the strictest Pod Security Standard, and warns of its workload.
    labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
    kubernetes.api.call("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})


class Release:
    def __init__(self, kubernetes: Kubernetes, namespace: str, chart: pathlib.Path) -> None:
        """Creates the namespace, and the secrets with the certificates of the nodes and the administrator."""
        self.kubernetes = kubernetes
        self.namespace = namespace
        self.chart = chart
        self.dir = kubernetes.dir / namespace
        self.dir.mkdir()
        create_namespace(kubernetes, namespace)
        self.authority = Authority(self.dir)
        self.put_secret("certificates", read_files(self.authority.issue("nodes", f"DNS:*.{NAME}.{namespace}.svc")))
        self.administrator = self.authority.issue(ADMINISTRATOR)
        self.put_secret(ADMINISTRATOR, read_files(self.administrator))
        self.endpoints = [f"{NAME}-{ordinal}.{NAME}.{namespace}.svc:7101" for ordinal in range(3)]

    def kubectl(self, *arguments: str, input: str | None = None) -> str:
        return run("kubectl", "--namespace", self.namespace, *arguments, input=input)

    def try_kubectl(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return attempt("kubectl", "--namespace", self.namespace, *arguments)

    def apply(self, document: Document) -> None:
        self.kubectl("apply", "--server-side", "--filename=-", input=json.dumps(document))

    def put_secret(self, name: str, files: Files) -> None:
        data = {key: base64.b64encode(content).decode() for key, content in files.items()}
        self.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data})

    def put_certificate(self, name: str, *hosts: str) -> None:
        self.put_secret(name, read_files(self.authority.issue(name, *hosts)))

    def put_token(self, principal: str) -> str:
        """Issues a token, and stores it in the secret PRINCIPAL-token."""
        token = self.admin("access", "token", principal).strip()
        self.put_secret(f"{principal}-token", {"token": token.encode()})
        return token

    def admin(self, *arguments: str) -> str:
        """Runs `quorate` in the admin pod."""
        return self.kubectl("exec", f"deployment/{NAME}-admin", "--", "quorate", f"--timeout={DEADLINE_S}s", *arguments)

    def client(self, *arguments: str) -> list[str]:
        """A command of `quorate` for the administrator, outside any pod."""
        return [
            "quorate",
            f"--endpoints={','.join(self.endpoints)}",
            f"--ca={self.authority.certificate}",
            f"--certificate={self.administrator}/tls.crt",
            f"--tls-key={self.administrator}/tls.key",
            f"--timeout={DEADLINE_S}s",
            *arguments,
        ]

    def status(self) -> Document:
        """Also while the cluster isn't healthy."""
        done = attempt(*self.client("status", "--output=json"))
        assert done.stdout, done.stderr
        return dict(json.loads(done.stdout))

    def address(self, service: str) -> tuple[str, int]:
        """The host and the port of a service that has one port."""
        found = self.kubernetes.api.call("GET", f"/api/v1/namespaces/{self.namespace}/services/{service}")
        [port] = found["spec"]["ports"]
        return f"{service}.{self.namespace}.svc", port["port"]

    def kubernetes_issuer(self) -> str:
        return str(json.loads(self.kubectl("get", "--raw", "/.well-known/openid-configuration"))["issuer"])

    def login(self, account: str, namespace: str | None = None) -> str:
        """The login of a service account, for `quorate access`."""
        return f"k8s:sub=system:serviceaccount:{namespace or self.namespace}:{account}"

    def install_without_waiting(self, values: Document) -> None:
        run(*self._helm("install", NAME, str(self.chart), self._values(COMMON_VALUES | values)))

    def install(self, values: Document, chart: pathlib.Path | None = None) -> None:
        chart = chart or self.chart
        run(*self._helm("install", NAME, str(chart), "--wait", self._values(COMMON_VALUES | values)))
        self.wait_until_ready(f"{chart.name} is installed in {self.namespace}")

    def upgrade(self, what: str, values: Document) -> None:
        done = self.try_upgrade(values, "--wait")
        assert done.returncode == 0, f"{what}: {done.stderr}"
        self.wait_until_ready(what)

    def try_upgrade(self, values: Document, *options: str) -> subprocess.CompletedProcess[str]:
        return attempt(*self._helm("upgrade", NAME, str(self.chart), "--reuse-values", self._values(values), *options))

    def roll_back(self, what: str) -> None:
        run(*self._helm("rollback", NAME, "--wait"))
        self.wait_until_ready(what)

    def uninstall(self) -> None:
        run(*self._helm("uninstall", NAME))
        eventually(f"the pods in {self.namespace} are gone", lambda: not self.pods())

    def _helm(self, *arguments: str) -> list[str]:
        return ["helm", "--namespace", self.namespace, *arguments, f"--timeout={DEADLINE_S}s"]

    def _values(self, values: Document) -> str:
        (self.dir / "values.json").write_text(json.dumps(values))
        return f"--values={self.dir}/values.json"

    def pods(self, workload: str | None = None) -> dict[str, Document]:
        """The pods by name, without those of jobs. `workload` is a value of the label app.kubernetes.io/name."""
        pods = self.kubernetes.api.call("GET", f"/api/v1/namespaces/{self.namespace}/pods")["items"]
        return {
            pod["metadata"]["name"]: pod
            for pod in pods
            if pod["spec"]["restartPolicy"] == "Always"
            and workload in (None, pod["metadata"]["labels"]["app.kubernetes.io/name"])
        }

    def identities(self) -> dict[str, PodIdentity]:
        return {name: _identity(pod) for name, pod in self.pods().items()}

    def touched_since(self, before: dict[str, PodIdentity]) -> set[str]:
        now = self.identities()
        return {name for name, identity in before.items() if now.get(name) != identity}

    def wait_until_ready(self, what: str) -> None:
        """All workloads have rolled out, all their pods are ready, and the pods that they replace are gone."""
        eventually(what, lambda: self._has_rolled_out() and all(map(_is_ready, self.pods().values())))

    def _has_rolled_out(self) -> bool:
        for kind in ("statefulsets", "deployments"):
            for workload in self.kubernetes.api.call("GET", f"/apis/apps/v1/namespaces/{self.namespace}/{kind}")[
                "items"
            ]:
                status = workload["status"]
                counts = {status.get(count, 0) for count in ("replicas", "updatedReplicas", "readyReplicas")}
                is_observed = status.get("observedGeneration") == workload["metadata"]["generation"]
                if not is_observed or counts != {workload["spec"]["replicas"]}:
                    return False
        return True


def _identity(pod: Document) -> PodIdentity:
    restarts = sum(container["restartCount"] for container in pod["status"].get("containerStatuses", []))
    return PodIdentity(pod["metadata"]["uid"], restarts, "deletionTimestamp" in pod["metadata"])


def _is_ready(pod: Document) -> bool:
    containers = pod["status"].get("containerStatuses", [])
    return any(container["ready"] for container in containers) and "deletionTimestamp" not in pod["metadata"]
