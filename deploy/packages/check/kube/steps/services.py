"""The admin pod, the archiver and the mirror, and changes of the services' credentials."""

import json
import time

from containers import run

from ..load import TOPIC, SdkWriter, read_log
from ..release import ADMIN_VALUES, ADMINISTRATOR, NAME, Release, eventually
from ..scenario import Scenario

ARCHIVE = "/var/lib/quorate-archive/archive"


def administer(scenario: Scenario) -> None:
    release = scenario.release
    admin = f"deployment/{NAME}-admin"
    assert json.loads(release.admin("access", "list", "--output=json"))["caller"] == ADMINISTRATOR
    eventually("quorate status works in the admin pod", lambda: _is_healthy(release))
    release.kubectl("exec", "--stdin", admin, "--", "quorate", "append", "notes", "--create", input="a note\n")
    assert release.admin("read", "notes") == "a note\n"
    refused = release.try_kubectl("exec", f"{NAME}-0", "--", "quorate", "log", "delete", "notes", "--yes")
    assert refused.returncode != 0, "a node's pod can act as an administrator"
    assert "token" in refused.stderr, refused.stderr
    print("  - the admin pod acts as the administrator, and a node's pod can't", flush=True)


def _is_healthy(release: Release) -> bool:
    return release.try_kubectl("exec", f"deployment/{NAME}-admin", "--", "quorate", "status").returncode == 0


def archive(scenario: Scenario) -> None:
    release = scenario.release
    create_claim(release, "backup")
    release.admin("access", "add", "archiver", "--allow=read,configure:*")
    scenario.tokens["archiver"] = release.put_token("archiver")
    archiver = {"enabled": True, "tokenSecret": "archiver-token"}
    release.upgrade("the archiver is ready", {"archive": {"claim": "backup", "archiver": archiver}})
    wait_for_archiver(release, "the archive is current")


def create_claim(release: Release, name: str) -> None:
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    release.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": claim})


def wait_for_archiver(release: Release, what: str) -> None:
    """Waits until the archive has everything that was written before this call."""
    now_ms = time.time() * 1000

    def is_archived() -> bool:
        command = ("quorate", "archive", "status", ARCHIVE, "--output=json")
        done = release.try_kubectl("exec", f"deployment/{NAME}-archiver", "--", *command)
        return done.returncode == 0 and (json.loads(done.stdout)["complete_until_ms"] or 0) > now_ms

    eventually(what, is_archived)


def rotate_tokens(scenario: Scenario) -> None:
    release = scenario.release
    if "archiver" not in scenario.tokens:
        archive(scenario)
    before = release.identities()
    for principal, old in scenario.tokens.items():
        new = release.put_token(principal)
        scenario.tokens[principal] = new
        _wait_for_token(release, f"quorate-{principal}", new)
        release.admin("access", "revoke", principal, f"--token={old}")

    wait_for_archiver(release, "the archiver continues after its old token was revoked")
    # A gateway stores a consumer group with its own token.
    run("timeout", "300", *scenario.kafka.kcat, "-G", "rotated", "-X", "auto.offset.reset=earliest", "-c", "1", TOPIC)
    release.wait_until_ready("the Kafka gateways serve a new group, and all pods are ready")
    assert not release.touched_since(before), "a pod has restarted"


def _wait_for_token(release: Release, workload: str, token: str) -> None:
    containers = [release.kubernetes.kubelet.container(release.namespace, name) for name in release.pods(workload)]
    assert containers, f"{workload} has no pods"
    eventually(
        f"the pods of {workload} have their new token",
        lambda: all(container and (container.dir / "token/token").read_text() == token for container in containers),
    )


def change_to_logins(scenario: Scenario) -> None:
    """A running cluster begins to trust service accounts, and its Kafka gateways give up their secret."""
    release = scenario.release
    release.upgrade("the nodes trust service accounts", {"logins": {"kubernetesIssuer": release.kubernetes_issuer()}})
    release.admin("access", "add", "kafka", "--login", release.login(f"{NAME}-kafka"))
    listener = {"serviceType": "ClusterIP", "domain": f"{release.namespace}.svc", "certificateSecret": "external"}
    release.put_certificate("external", f"DNS:*.{release.namespace}.svc")
    kafka = {"tokenSecret": "", "serviceAccountLogin": True, "externalListener": listener}
    release.upgrade("the Kafka gateways log in, and have a second listener", {"gateway": {"kafka": kafka}})
    release.admin("access", "revoke", "kafka", f"--token={scenario.tokens.pop('kafka')}")
    run("timeout", "300", *scenario.kafka.kcat, "-G", "logins", "-X", "auto.offset.reset=earliest", "-c", "1", TOPIC)
    release.wait_until_ready("they serve a new group after their token was revoked")


def mirror(scenario: Scenario) -> None:
    source = scenario.release
    copy = Release(scenario.kubernetes, "west", source.chart)
    copy.install(ADMIN_VALUES)
    rule = f"--allow=replicate:{SdkWriter.LOG}"
    for release in (source, copy):
        release.admin("access", "add", "mirror", rule)
    copy.put_token("mirror")

    profile = f'endpoints = {json.dumps(source.endpoints)}\nca = "ca.crt"\n'
    (source.administrator / "profile.toml").write_text(profile + 'certificate = "tls.crt"\nkey = "tls.key"\n')
    run(
        *copy.client("mirror", "create", "dr", f"--from={source.administrator}/profile.toml", f"--logs={SdkWriter.LOG}")
    )
    files = {
        "from.toml": (profile + 'token_file = "token"\n').encode(),
        "ca.crt": source.authority.certificate.read_bytes(),
        "token": source.admin("access", "token", "mirror").encode(),
    }
    copy.put_secret("site-east", files)
    values = {"links": [{"name": "dr", "fromSecret": "site-east"}], "tokenSecret": "mirror-token", "replicas": 2}
    copy.upgrade("a mirror and its standby are ready", {"mirror": values})

    written = read_log(source, SdkWriter.LOG, only_last=False)
    eventually("the other site has the log", lambda: SdkWriter.LOG in run(*copy.client("log", "list")))
    # A linearizable read at a mirror waits for the records of the source.
    assert read_log(copy, SdkWriter.LOG, only_last=False)[: len(written)] == written
    print(f"  - it has the same {len(written)} records", flush=True)
