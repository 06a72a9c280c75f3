"""The manual's example of an application's pod, and clients that run in its network."""

import pathlib
import re
import subprocess
import sys

from containers import run

from .release import NAME, Release, create_namespace, eventually

MANUAL = pathlib.Path(__file__).parents[4] / "docs/kubernetes/applications.md"
# These are as in the example.
NAMESPACE = "shop"
ACCOUNT = "billing"
POD = "billing"
VOLUME = "quorate"

Result = subprocess.CompletedProcess[str]


def kafka_client(bootstrap: str, ca: pathlib.Path, token: pathlib.Path, topic: str) -> list[str]:
    return [sys.executable, "-B", "-m", "kube.kafka_client", bootstrap, str(ca), str(token), topic]


class Application:
    def __init__(self, release: Release) -> None:
        self._release = release
        create_namespace(release.kubernetes, NAMESPACE)
        self.kubectl("create", "configmap", "quorate-ca", f"--from-file={release.authority.certificate}")
        [example] = re.findall(r"```yaml\n(apiVersion:.*?)```", MANUAL.read_text(), re.DOTALL)
        example = example.replace(".default.svc", f".{release.namespace}.svc").replace("REGISTRY/", "")
        self.kubectl("apply", "--warnings-as-errors", "--filename=-", input=example)
        self.kubectl("wait", "--for=condition=Ready", f"pod/{POD}", "--timeout=5m")
        container = release.kubernetes.kubelet.container(NAMESPACE, POD)
        assert container, "the pod has no container"
        self._container = container
        self.token = container.dir / VOLUME / "token"
        self._ca = container.dir / VOLUME / "ca.crt"

    def kubectl(self, *arguments: str, input: str | None = None) -> str:
        return run("kubectl", "--namespace", NAMESPACE, *arguments, input=input)

    def wait_for_output(self, what: str, line: str) -> None:
        eventually(what, lambda: line in self.kubectl("logs", POD).splitlines())

    def issue_token(self, account: str, audience: str) -> pathlib.Path:
        """A token from the API server that is not the pod's."""
        file = self._release.dir / f"{account}-for-{audience}.token"
        file.touch(0o600)
        file.write_text(self.kubectl("create", "token", account, f"--audience={audience}"))
        return file

    def append_over_grpc(self, token: pathlib.Path, log: str, line: str) -> Result:
        options = (f"--endpoints={','.join(self._release.endpoints)}", f"--ca={self._ca}", f"--token-file={token}")
        return self._run("quorate", *options, "append", log, input=line)

    def append_over_http(self, token: pathlib.Path, log: str, line: str) -> Result:
        headers = self._release.dir / "headers"
        headers.touch(0o600)
        headers.write_text(f"Authorization: Bearer {token.read_text().strip()}\nContent-Type: text/plain\n")
        return self._curl(f"/v1/logs/{log}/records", "--header", f"@{headers}", "--data-binary", line)

    def use_kafka(self, token: pathlib.Path, topic: str) -> Result:
        return self._run(*kafka_client(f"{NAME}-kafka.{self._release.namespace}.svc:9092", self._ca, token, topic))

    def get(self, path: str) -> Result:
        """Calls the HTTP gateway without a token."""
        return self._curl(path)

    def _curl(self, path: str, *options: str) -> Result:
        url = f"https://{NAME}-gateway.{self._release.namespace}.svc:7180{path}"
        return self._run(
            "curl", "--silent", "--show-error", "--fail-with-body", "--cacert", str(self._ca), *options, url
        )

    def _run(self, *command: str, input: str = "") -> Result:
        """The pod's image has no other client than `quorate`, so this machine's programs run in its network."""
        inside = ["nsenter", f"--net=/run/netns/{self._container.name}", *command]
        return subprocess.run(inside, check=False, text=True, capture_output=True, input=input)
