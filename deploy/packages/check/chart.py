"""Checks what the chart renders, and which values it accepts. It runs nothing but `helm template`.

Usage: chart.py HELM CHART    CHART is the chart's folder

With RELEASE=VERSION, it first records the chart as that release.
"""

import os
import pathlib
import shutil
import sys
import tempfile
from collections.abc import Iterator
from typing import Any

import chart_access
import yaml
from rendering import KAFKA, OPEN, SECURED, Chart, Document, Manifest, container, pods, variables

HERE = pathlib.Path(__file__).parent
RELEASED = HERE.parent / "helm" / "released"
EVERYTHING = ("--values", str(HERE / "values.yaml"), "--set", "podMonitor.enabled=true")
# The fields of `spec` that an upgrade can't change.
IMMUTABLE = {
    "Deployment": ("selector",),
    "Service": ("clusterIP",),
    "StatefulSet": ("podManagementPolicy", "selector", "serviceName", "volumeClaimTemplates"),
}


def selected(manifest: Manifest, selector: Document) -> list[str]:
    """The workloads that have pods with these labels."""
    wanted = dict(selector.get("matchLabels", selector))
    pod_name = wanted.pop("statefulset.kubernetes.io/pod-name", None)
    expressions = selector.get("matchExpressions", [])

    def fits(name: str, labels: dict[str, str]) -> bool:
        is_owner = pod_name is None or pod_name.rpartition("-")[0] == name
        has_values = all(labels.get(expression["key"]) in expression["values"] for expression in expressions)
        return is_owner and has_values and wanted.items() <= labels.items()

    return sorted(name for name, pod in pods(manifest).items() if fits(name, pod["metadata"]["labels"]))


def selectors(part: Any) -> Iterator[Document]:
    if isinstance(part, dict):
        yield from (part[key] for key in ("selector", "labelSelector") if key in part)
        part = list(part.values())
    if isinstance(part, list):
        for item in part:
            yield from selectors(item)


def check_references(chart: Chart) -> None:
    """Selectors, ports, volumes, keys of the config map and service accounts lead where they should."""
    manifest = chart.render(*EVERYTHING)
    for key, document in manifest.items():
        name = document["metadata"]["name"]
        for selector in selectors(document) if key != "PodMonitor/quorate-services" else []:
            owner = max((workload for workload in pods(manifest) if name.startswith(workload)), key=len)
            assert selected(manifest, selector) == [owner], f"{key} selects {selected(manifest, selector)}"
            if document["kind"] == "Service":
                ports = [port["name"] for port in container(pods(manifest)[owner])["ports"]]
                assert all(port["targetPort"] in ports for port in document["spec"]["ports"]), key
    for name, pod in pods(manifest).items():
        volumes = {volume["name"] for volume in pod["spec"].get("volumes", [])}
        mounts = container(pod).get("volumeMounts", [])
        assert {mount["name"] for mount in mounts} - {"data"} == volumes, name
        assert not any("subPath" in mount for mount in mounts), f"a renewed secret wouldn't reach {name}"
        for source in variables(pod).values():
            if isinstance(source, dict) and (reference := source.get("configMapKeyRef")):
                assert reference["key"] in manifest[f"ConfigMap/{reference['name']}"]["data"], name
        account = pod["spec"].get("serviceAccountName", "existing")
        assert account == "existing" or f"ServiceAccount/{account}" in manifest, name
    assert pods(manifest)["quorate-archiver"]["spec"]["serviceAccountName"] == "backup"
    assert variables(pods(manifest)["quorate"])["A"] == "b"


def check_only_nodes_have_their_key(chart: Chart) -> None:
    others = pods(chart.render(*EVERYTHING))
    del others["quorate"]
    for name, pod in others.items():
        secrets = [volume["secret"] for volume in pod["spec"]["volumes"] if "secret" in volume]
        [of_nodes] = [secret for secret in secrets if secret["secretName"] == "certificates"]
        assert of_nodes.get("items") == [{"key": "ca.crt", "path": "ca.crt"}], name


def check_growing_restarts_nothing(chart: Chart) -> None:
    for before, after in ((1, 3), (3, 6)):
        small = chart.render(*EVERYTHING, "--set", f"replicas={before},gateway.kafka.replicas={before}")
        large = chart.render(*EVERYTHING, "--set", f"replicas={after},gateway.kafka.replicas={after}")
        changed = [name for name, pod in pods(small).items() if pod != pods(large)[name]]
        assert changed == ["quorate-upgrade-check"], changed
        assert len(large["ConfigMap/quorate-nodes"]["data"]["join"].split(",")) == after


def record_release(chart: Chart, release: str) -> None:
    """Writes the files from which later versions of the chart must be able to upgrade."""
    defaults = yaml.safe_load((chart.folder / "values.yaml").read_text())
    values = yaml.safe_load((HERE / "values.yaml").read_text())
    immutable = {
        key: {field: document["spec"].get(field) for field in IMMUTABLE[document["kind"]]}
        for key, document in chart.render("--values", str(HERE / "values.yaml")).items()
        if document["kind"] in IMMUTABLE
    }
    for name, content in (("defaults", defaults), ("values", values), ("immutable", immutable)):
        heading = f"# Recorded from the chart of {release} by check/chart.py.\n"
        (RELEASED / f"{release}-{name}.yaml").write_text(heading + yaml.safe_dump(content))


def check_upgrade_from_release(chart: Chart, release: str, work: pathlib.Path) -> None:
    values = ("--values", str(RELEASED / f"{release}-values.yaml"))
    reusing = Chart(chart.helm, shutil.copytree(chart.folder, work / release))
    shutil.copyfile(RELEASED / f"{release}-defaults.yaml", reusing.folder / "values.yaml")
    manifest = reusing.render(*values)
    for key, fields in yaml.safe_load((RELEASED / f"{release}-immutable.yaml").read_text()).items():
        assert {field: manifest[key]["spec"].get(field) for field in fields} == fields, key
    assert variables(pods(manifest)["quorate"])["QUORATE_AUTH_ADMINISTRATORS"] == "ann,bob"
    new_parts = f"{OPEN},{KAFKA},gateway.enabled=true,admin.enabled=true,zones.enabled=true,podMonitor.enabled=true"
    balanced = f"{chart_access.CLOSED},{chart_access.BALANCED}"
    for options in (("--set", OPEN), values, ("--set", new_parts), ("--set", balanced), EVERYTHING):
        assert reusing.render(*options) == chart.render(*options), f"a default depends on --reuse-values: {options}"
    reusing.refuses(OPEN, f"{KAFKA},gateway.enabled=true", "--is-upgrade")


def check_hook(chart: Chart) -> None:
    job = chart.render("--set", f"replicas=4,{SECURED}")["Job/quorate-upgrade-check"]
    assert job["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade,pre-rollback"
    pod = job["spec"]["template"]
    pages = ",".join(f"https://quorate-{ordinal}.quorate.default.svc:7301" for ordinal in range(3))
    keep = "--keep=quorate-0,quorate-1,quorate-2,quorate-3"
    expected = [f"--status-pages={pages}", keep, "--first=quorate-3", "--plaintext-is-set", "--wait=60s"]
    assert container(pod)["args"] == expected
    assert list(variables(pod)) == ["QUORATE_CA"]

    def arguments(values: str) -> str:
        return " ".join(container(pods(chart.render("--set", values))["quorate-upgrade-check"])["args"])

    assert "--first" not in arguments("updateStrategy.type=OnDelete")
    assert "--keep= " in arguments("replicas=0")
    assert "=http://" in arguments("tls.secret=certificates,settings.listen.plaintext=allow")
    assert "Job/quorate-upgrade-check" not in chart.render("--set", "upgradeCheck.enabled=false")


def check_addresses(chart: Chart) -> None:
    inside = chart.render("--set", f"{OPEN},{KAFKA}")
    arguments = container(pods(inside)["quorate-kafka"])["args"]
    governing = inside["StatefulSet/quorate-kafka"]["spec"]["serviceName"]
    assert f"--advertise=$(POD_NAME).{governing}.default.svc:9092" in arguments
    assert inside[f"Service/{governing}"]["spec"]["publishNotReadyAddresses"]
    assert "--require-token" not in arguments

    outside = chart.render(*EVERYTHING)
    arguments = container(pods(outside)["quorate-kafka"])["args"]
    assert {"--advertise=$(POD_NAME).kafka.example.com:9092", "--require-token"} <= set(arguments)
    for name in ("quorate-kafka", "quorate-kafka-0", "quorate-kafka-2"):
        service = outside[f"Service/{name}"]
        assert service["metadata"]["annotations"] == {"dns": f"{name}.kafka.example.com"}
        assert service["spec"].get("publishNotReadyAddresses", False) == (name != "quorate-kafka")

    advertised = variables(pods(outside)["quorate"])["QUORATE_LISTEN_ADVERTISE_CLIENT"]
    join = [advertised.replace("$(QUORATE_NAME)", f"quorate-{ordinal}") for ordinal in range(5)]
    assert join[4] == "quorate-4.eu.example.com:7101"
    assert outside["ConfigMap/quorate-nodes"]["data"]["join"] == ",".join(join), "no node would create the cluster"
    assert [port["port"] for port in outside["Service/quorate-4"]["spec"]["ports"]] == [7101]
    assert "0.0.0.0" not in yaml.safe_dump(pods(outside)), "a listener ignores the value ipv6"


def check_scheduling(chart: Chart) -> None:
    templates = pods(chart.render(*EVERYTHING))
    label = "metadata.labels['topology.kubernetes.io/zone']"
    without_zones = pods(chart.render(*EVERYTHING, "--set", "zones.enabled=false"))
    for name in ("quorate", "quorate-gateway", "quorate-kafka"):
        assert variables(templates[name])["QUORATE_ZONE"] == {"fieldRef": {"fieldPath": label}}
        assert "QUORATE_ZONE" not in variables(without_zones[name])
    constraints = templates["quorate"]["spec"]["topologySpreadConstraints"]
    assert [constraint["topologyKey"] for constraint in constraints] == ["rack", "topology.kubernetes.io/zone"]
    assert all("labelSelector" in constraint for constraint in constraints)
    assert "podAntiAffinity" in templates["quorate-mirror-dr"]["spec"]["affinity"]
    together = pods(chart.render(*EVERYTHING, "--set", "separateMachines=false"))
    assert not any("affinity" in pod["spec"] for pod in together.values())


def check_monitoring(chart: Chart) -> None:
    manifest = chart.render(*EVERYTHING)
    services = sorted(set(pods(manifest)) - {"quorate", "quorate-admin", "quorate-upgrade-check"})
    for job, workloads in (("quorate", ["quorate"]), ("quorate-services", services)):
        monitor = manifest[f"PodMonitor/{job}"]["spec"]
        assert selected(manifest, monitor["selector"]) == workloads
        [endpoint] = monitor["podMetricsEndpoints"]
        labels = {rule["targetLabel"]: rule.get("replacement") for rule in endpoint["relabelings"]}
        assert labels["job"] == job
        assert labels["cluster"] == "default/quorate"
    for name in services:
        service = container(pods(manifest)[name])
        ports = {port["name"]: port["containerPort"] for port in service["ports"]}
        assert f"--metrics=[::]:{ports['metrics']}" in service["args"], name
        assert service["readinessProbe"]["httpGet"] == {"path": "/readyz", "port": "metrics", "scheme": "HTTP"}
        assert name == "quorate-archiver" or f"PodDisruptionBudget/{name}" in manifest


def check_refusals(chart: Chart) -> None:
    for unknown in ("replicaCount", "affinity", "tls.secrets", "gateway.kafka.enable", "mirror.links[0].from"):
        chart.refuses(unknown.rpartition(".")[2], f"{unknown}=1")
    chart.refuses("replicas", "replicas=-1")
    chart.refuses("waitSeconds", "upgradeCheck.waitSeconds=0")
    chart.refuses("enabled", "replicas=3", "--set-string", "gateway.enabled=false")
    chart.refuses("maxUnavailable", "updateStrategy.rollingUpdate.maxUnavailable=2")
    chart.refuses("finds its pods by", r"podLabels.app\.kubernetes\.io/name=other")
    chart.refuses("needs gateway.kafka.tokenSecret", f"{KAFKA},{SECURED}")
    chart.refuses("needs tls.secret", f"{OPEN},{KAFKA},gateway.kafka.tokenSecret=token")
    chart.refuses("needs admin.certificateSecret", f"admin.enabled=true,{SECURED}")
    chart.refuses("needs tls.secret", f"{OPEN},admin.enabled=true,admin.certificateSecret=ann")
    chart.refuses("one zone", "zones.enabled=true,settings.zone=a")
    chart.refuses("zones.podLabel", "zones.enabled=true", "--kube-version", "1.34.0")
    chart.render("--set", "zones.enabled=true,zones.podLabel=zone", "--kube-version", "1.25.0")
    chart.refuses("either credentialsSecret or", "archive.archiver.instanceCredentials=true", *EVERYTHING)
    for external in ("external", "gateway.kafka.external"):
        balanced = f"{OPEN},{KAFKA},{external}.serviceType=LoadBalancer"
        chart.refuses(f"needs {external}.domain", balanced)
        chart.refuses("to anybody", f"{balanced},{external}.domain=example.com")
        chart.render("--set", f"{balanced},{external}.domain=example.com,{external}.sourceRanges={{10.0.0.0/8}}")


def main(chart: Chart) -> None:
    if release := os.environ.get("RELEASE"):
        record_release(chart, release)
    check_references(chart)
    check_only_nodes_have_their_key(chart)
    check_growing_restarts_nothing(chart)
    with tempfile.TemporaryDirectory() as work:
        for values in RELEASED.glob("*-values.yaml"):
            check_upgrade_from_release(chart, values.name.removesuffix("-values.yaml"), pathlib.Path(work))
    check_hook(chart)
    check_addresses(chart)
    check_scheduling(chart)
    check_monitoring(chart)
    check_refusals(chart)
    chart_access.check(chart)


main(Chart(sys.argv[1], pathlib.Path(sys.argv[2])))
