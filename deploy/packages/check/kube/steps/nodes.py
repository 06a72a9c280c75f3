"""Changes to the nodes: their number, their zones and their volumes."""

import json

from pod import Document

from ..platform.scheduler import ZONE_LABEL, ZONES
from ..release import DEADLINE_S, NAME, Release, eventually
from ..scenario import Scenario
from .upgrades import assert_refused


def _voters(release: Release) -> dict[str, int]:
    """The ids of the nodes that vote in any group, by the names of their pods."""
    members: list[Document] = json.loads(release.admin("member", "list", "--output=json"))["members"]
    return {member["name"]: member["node"] for member in members if member["voter"]}


def grow_and_shrink(scenario: Scenario) -> None:
    release = scenario.release
    added = [f"{NAME}-3", f"{NAME}-4"]
    before = release.identities()
    release.upgrade("five nodes are ready", {"replicas": 5})
    eventually("all five vote", lambda: len(_voters(release)) == 5)
    assert not release.touched_since(before), "growing has restarted other pods"
    ids = _voters(release)
    release.admin("group", "split", "--until=2")
    release.admin("placement", "enable", "--replicas=3", f"--wait={DEADLINE_S}s")
    assert _voters(release).keys() & added, "no group depends on the new nodes"
    print("  - two groups are placed on them", flush=True)
    scenario.check_health()

    assert_refused(release, {"replicas": 3}, *added, "still a member")
    # A node shuts down when it is removed.
    scenario.may_exit.update(added)
    release.admin("member", "remove", *(str(ids[name]) for name in added))
    release.upgrade("their pods are gone after quorate member remove", {"replicas": 3})
    release.kubectl("delete", "persistentvolumeclaim", *(f"data-{name}" for name in added))
    assert _voters(release).keys() == release.pods(NAME).keys() == ids.keys() - added
    assert not release.touched_since(before), "shrinking has restarted other pods"


def zones(scenario: Scenario) -> None:
    release = scenario.release
    release.upgrade("the nodes have restarted with zones", {"zones": {"enabled": True, "podLabel": ZONE_LABEL}})
    expected = {name: ZONES[pod["spec"]["nodeName"]] for name, pod in release.pods(NAME).items()}
    reported = {node["client_address"].split(".")[0]: node["zone"] for node in release.status()["nodes"]}
    assert reported == expected, reported
    assert len(set(reported.values())) == 3, reported
    print("  - each node reports the zone of its machine", flush=True)


def grow_volumes(scenario: Scenario) -> None:
    release = scenario.release
    size = "20Gi"
    before = release.identities()
    refused = release.try_upgrade({"storage": {"size": size}})
    assert refused.returncode != 0, "Kubernetes has accepted another size in the StatefulSet"
    assert "Forbidden" in refused.stderr, refused.stderr

    larger = json.dumps({"spec": {"resources": {"requests": {"storage": size}}}})
    for name in release.pods(NAME):
        release.kubectl("patch", "persistentvolumeclaim", f"data-{name}", "--patch", larger)
    release.kubectl("delete", "statefulset", NAME, "--cascade=orphan")
    release.upgrade("a new StatefulSet with larger claims has adopted the pods", {"storage": {"size": size}})
    assert not release.touched_since(before), "growing the volumes has restarted pods"
