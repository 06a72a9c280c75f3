"""Upgrades and rollbacks, and the hook that refuses unsafe ones."""

import json

from containers import run
from pod import Document

from ..release import ADMIN_VALUES, NAME, Release, eventually
from ..scenario import PLAINTEXT_TOKENS, Scenario


def from_last_release(scenario: Scenario) -> None:
    release = scenario.release
    before = _versions(release)
    values = ADMIN_VALUES | {"gateway": PLAINTEXT_TOKENS}
    release.upgrade("all pods run this release, with the values of the last", values)
    this_version = run("quorate", "--version").split()[1]
    assert this_version not in before, f"the nodes had version {this_version} before the upgrade"
    assert _versions(release) == {this_version}


def _versions(release: Release) -> set[str]:
    return {node["version"] for node in release.status()["nodes"]}


def restart_and_roll_back(scenario: Scenario) -> None:
    release = scenario.release
    restarting = {name for workload in (NAME, "quorate-gateway", "quorate-kafka") for name in release.pods(workload)}
    before = release.identities()
    changed = {"podAnnotations": {"step": "rollback"}}
    release.upgrade("all nodes and gateways have restarted", changed | {"gateway": changed | {"kafka": changed}})
    assert release.touched_since(before) == restarting
    scenario.check_health()
    release.roll_back("the upgrade is rolled back")
    annotations = [pod["metadata"].get("annotations", {}) for pod in release.pods().values()]
    assert not any(annotation.get("step") == "rollback" for annotation in annotations)


def assert_refused(release: Release, values: Document, *reasons: str) -> None:
    """The hook refuses this upgrade, its log has all `reasons`, and nothing changes."""
    before = release.identities()
    generation = _generation(release)
    done = release.try_upgrade(values | {"upgradeCheck": {"waitSeconds": 2}})
    assert _generation(release) == generation, "the upgrade has changed the nodes' StatefulSet"
    assert done.returncode != 0, "the upgrade was not refused"
    explanation = release.kubectl("logs", f"job/{NAME}-upgrade-check")
    assert all(reason in explanation for reason in reasons), explanation
    assert "--endpoints" not in explanation, f"the advice doesn't work in the admin pod: {explanation}"
    assert not release.touched_since(before), "a refused upgrade has touched pods"
    print("  - the hook refuses, and no pod is touched:", flush=True)
    print("".join(f"    | {line}\n" for line in explanation.splitlines()), end="", flush=True)


def _generation(release: Release) -> int:
    return int(json.loads(release.kubectl("get", "statefulset", NAME, "--output=json"))["metadata"]["generation"])


def with_a_pod_down(scenario: Scenario) -> None:
    release = scenario.release
    first = f"{NAME}-0"
    last = f"{NAME}-2"
    changed = {"podAnnotations": {"step": "pod-down"}}
    scenario.kubernetes.scheduler.without_machine.add(first)
    release.kubectl("delete", "pod", first)
    eventually(f"{first} waits for a machine", lambda: first in release.pods())
    assert_refused(release, changed, first, "does not answer")
    scenario.check_health()

    # This shows that only the hook has protected the majority.
    before = release.identities()
    done = release.try_upgrade(changed, "--no-hooks")
    assert done.returncode == 0, done.stderr
    eventually(f"without the hook, Kubernetes stops {last} too", lambda: last in release.touched_since(before))
    scenario.kubernetes.scheduler.without_machine.remove(first)
    # Its replacement may be replaced in turn before it can handle signals.
    scenario.may_exit.add(first)
    release.wait_until_ready("all pods are back")
