"""The part of chart.py that concerns the ways in: certificates, logins, Kafka's external listener, and HTTPS."""

import json

from rendering import KAFKA, OPEN, SECURED, Chart, Document, Manifest, container, pods, variables

TRUSTING = f"{SECURED},logins.kubernetesIssuer=https://issuer.example.com"
KAFKA_WITH_TLS = f"{KAFKA},gateway.kafka.certificateSecret=inside"
OPEN_KAFKA = f"{OPEN},{KAFKA}"
LISTENER = "gateway.kafka.externalListener"
# Only clients that log in over TLS can use these Kafka gateways from outside.
CLOSED = f"{TRUSTING},{KAFKA_WITH_TLS},gateway.kafka.serviceAccountLogin=true,{LISTENER}.certificateSecret=outside"
BALANCED = f"{LISTENER}.serviceType=LoadBalancer,{LISTENER}.domain=example.com"
NODE_PORTS = f"{LISTENER}.serviceType=NodePort,{LISTENER}.host=machines.example.com"


def check(chart: Chart) -> None:
    _check_defaults(chart)
    _check_tokens_need_tls(chart)
    _check_issuers(chart)
    _check_services_log_in(chart)
    _check_load_balancers(chart)
    _check_node_ports(chart)
    _check_listener_security(chart)
    _check_https(chart)


def _volume(pod: Document, name: str) -> Document:
    volumes: list[Document] = pod["spec"]["volumes"]
    [found] = [volume for volume in volumes if volume["name"] == name]
    return found


def _check_defaults(chart: Chart) -> None:
    """An installation is secured, and a release is open only if its values say so."""
    manifest = chart.render()
    node = pods(manifest)["quorate"]
    assert variables(node)["QUORATE_LISTEN_PLAINTEXT"] == "forbid"
    assert variables(node)["QUORATE_AUTH_ADMINISTRATORS"] == "admin"
    for pod, volume, keys in (
        (node, "tls", {"ca.crt", "tls.crt", "tls.key"}),
        (pods(manifest)["quorate-admin"], "admin", {"tls.crt", "tls.key"}),
    ):
        secret = manifest[f"Secret/{_volume(pod, volume)['secret']['secretName']}"]
        assert set(secret["data"]) == keys
        assert secret["immutable"]
    chart.refuses("external.domain needs tls.secret", "external.domain=example.com")

    chart.refuses(OPEN, "replicas=3", "--is-upgrade")
    for values, plaintext in ((OPEN, "allow"), (SECURED, "forbid"), (f"{SECURED},{OPEN}", "allow")):
        upgraded = chart.render("--set", values, "--is-upgrade")
        assert variables(pods(upgraded)["quorate"])["QUORATE_LISTEN_PLAINTEXT"] == plaintext
        assert not any(key.startswith("Secret/") or key == "Deployment/quorate-admin" for key in upgraded)


def _check_tokens_need_tls(chart: Chart) -> None:
    kafka = f"{KAFKA},gateway.kafka.tokenSecret=token"
    for path, enabled in (("gateway", "gateway.enabled=true"), ("gateway.kafka", kafka)):
        chart.refuses(f"set {path}.certificateSecret", f"{SECURED},{enabled}")
        chart.render("--set", f"{SECURED},{enabled},{path}.extraArgs={{--allow-plaintext-tokens}}")


def _check_issuers(chart: Chart) -> None:
    assert "QUORATE_AUTH_ISSUERS" not in variables(pods(chart.render("--set", SECURED))["quorate"])
    issuer = {"name": "corp", "url": "https://a.example", "claims": ['a"b'], "caSecret": "corp", "clockSkewSeconds": 0}
    node = pods(chart.render("--set", TRUSTING, "--set-json", f"logins.issuers={json.dumps([issuer])}"))["quorate"]
    assert variables(node)["QUORATE_AUTH_ISSUERS"] == (
        '[{ audience = "quorate.default.svc", ca = "/etc/quorate/kubernetes/ca.crt", '
        'keys = "https://kubernetes.default.svc/openid/v1/jwks", name = "k8s", '
        'token_file = "/etc/quorate/kubernetes/token", url = "https://issuer.example.com" }, '
        '{ audience = "quorate.default.svc", ca = "/etc/quorate/issuer-0/ca.crt", claims = ["a\\"b"], '
        'clock_skew_s = 0, name = "corp", url = "https://a.example" }]'
    )
    assert _volume(node, "issuer-0")["secret"]["secretName"] == "corp"
    chart.refuses("need tls.secret", f"{OPEN},logins.kubernetesIssuer=https://issuer.example.com")
    chart.refuses("would replace the issuers", f"{TRUSTING},settings.auth.issuers=[]")
    chart.refuses("have the name k8s", f"{TRUSTING},logins.issuers[0].name=k8s,logins.issuers[0].url=https://a.example")
    chart.refuses("url", f"{SECURED},logins.issuers[0].name=corp")

    same_url = f"{TRUSTING},logins.issuers[0].name=eu,logins.issuers[0].url=https://issuer.example.com"
    chart.refuses("its own instance", same_url)
    distinct = f"{same_url},logins.issuers[0].instance=eu,logins.issuers[0].audienceClaim=client_id"
    setting = variables(pods(chart.render("--set", distinct))["quorate"])["QUORATE_AUTH_ISSUERS"]
    assert 'audience_claim = "client_id", instance = "eu", name = "eu"' in setting


def _check_services_log_in(chart: Chart) -> None:
    for path, workload, account, enabled in (
        ("gateway.kafka", "quorate-kafka", "quorate-kafka", KAFKA_WITH_TLS),
        ("archive.archiver", "quorate-archiver", "quorate-archiver", "archive.archiver.enabled=true,archive.claim=a"),
        ("mirror", "quorate-mirror-dr", "quorate-mirror", "mirror.links[0].name=dr,mirror.links[0].fromSecret=eu"),
    ):
        login = f"{enabled},{path}.serviceAccountLogin=true"
        manifest = chart.render("--set", f"{TRUSTING},{login},logins.audience=prod")
        pod = pods(manifest)[workload]
        assert pod["spec"]["serviceAccountName"] == account, "every pod of the namespace would have its permissions"
        assert f"ServiceAccount/{account}" in manifest
        assert variables(pod)["QUORATE_TOKEN_FILE"] == "/etc/quorate/token/token"
        [source] = _volume(pod, "token")["projected"]["sources"]
        assert source == {"serviceAccountToken": {"path": "token", "audience": "prod"}}
        assert 'audience = "prod"' in variables(pods(manifest)["quorate"])["QUORATE_AUTH_ISSUERS"]

        existing = chart.render("--set", f"{TRUSTING},{login},{path}.serviceAccount.name=existing")
        assert pods(existing)[workload]["spec"]["serviceAccountName"] == "existing"
        assert not any(key.startswith("ServiceAccount/") for key in existing)
        chart.refuses("needs logins.kubernetesIssuer", f"{SECURED},{login}")
        chart.refuses(f"either {path}.tokenSecret", f"{TRUSTING},{login},{path}.tokenSecret=token")


def _listener(manifest: Manifest) -> dict[str, str]:
    """The fields of the gateways' option for the external listener."""
    arguments = container(pods(manifest)["quorate-kafka"])["args"]
    [option] = [argument for argument in arguments if argument.startswith("--kafka-listener=")]
    return dict(field.split("=") for field in option.removeprefix("--kafka-listener=").split(","))


def _check_load_balancers(chart: Chart) -> None:
    inside = chart.render("--set", CLOSED)
    both = chart.render("--set", f"{CLOSED},{BALANCED},{LISTENER}.port=443,{LISTENER}.annotations.dns=at {{host}}")
    changed = [key for key, document in inside.items() if both[key] != document]
    assert changed == ["StatefulSet/quorate-kafka"], changed
    assert set(container(pods(inside)["quorate-kafka"])["args"]) < set(container(pods(both)["quorate-kafka"])["args"])
    assert _listener(both)["advertise"] == "$(POD_NAME)-external.example.com:443"
    for pod in (None, "quorate-kafka-0", "quorate-kafka-1"):
        name = f"{pod or 'quorate-kafka'}-external"
        service = both[f"Service/{name}"]
        assert service["metadata"]["annotations"] == {"dns": f"at {name}.example.com"}
        assert service["spec"]["ports"] == [{"name": "external", "port": 443, "targetPort": "external"}]
        assert service["spec"]["selector"].get("statefulset.kubernetes.io/pod-name") == pod
    chart.refuses(f"needs {LISTENER}.domain", f"{CLOSED},{LISTENER}.serviceType=LoadBalancer")
    chart.refuses("and no host", f"{CLOSED},{BALANCED},{LISTENER}.host=a")


def _check_node_ports(chart: Chart) -> None:
    values = f"{CLOSED},{NODE_PORTS}"
    manifest = chart.render("--set", f"{values},{LISTENER}.firstNodePort=31090,gateway.kafka.replicas=10")
    assert manifest["Service/quorate-kafka-external"]["spec"]["ports"][0]["nodePort"] == 31089
    for index in range(10):
        [port] = manifest[f"Service/quorate-kafka-{index}-external"]["spec"]["ports"]
        advertised = _listener(manifest)["advertise"].replace("$(POD_INDEX)", str(index))
        assert advertised == f"machines.example.com:{port['nodePort']}"
    chart.refuses("at most 10", f"{values},gateway.kafka.replicas=11")
    chart.refuses("must end in 0", f"{values},{LISTENER}.firstNodePort=31092")
    chart.refuses("1.28 or later", values, "--kube-version", "1.27.0")
    chart.refuses(f"need {LISTENER}.host", f"{CLOSED},{LISTENER}.serviceType=NodePort")
    chart.refuses("only load balancers apply", f"{values},{LISTENER}.sourceRanges={{10.0.0.0/8}}")


def _check_listener_security(chart: Chart) -> None:
    open_inside = f"{CLOSED},{BALANCED},gateway.kafka.requireToken=false"
    manifest = chart.render("--set", open_inside)
    assert "--share-credentials" in container(pods(manifest)["quorate-kafka"])["args"]
    assert _listener(manifest)["login"] == "required", "the outside is as open as the inside"
    assert _volume(pods(manifest)["quorate-kafka"], "external")["secret"]["secretName"] == "outside"
    chart.refuses("to anybody", f"{open_inside},{LISTENER}.login=optional")
    chart.refuses("to anybody", f"{OPEN_KAFKA},{BALANCED}")
    chart.render("--set", f"{OPEN_KAFKA},{BALANCED},{LISTENER}.sourceRanges={{10.0.0.0/8}}")
    chart.refuses("to anybody", f"{OPEN_KAFKA},{NODE_PORTS}")
    accepted = chart.render("--set", f"{OPEN_KAFKA},{NODE_PORTS},{LISTENER}.login=optional")
    assert _listener(accepted)["login"] == "optional"
    chart.refuses("more open than", f"{CLOSED},{NODE_PORTS},{LISTENER}.login=optional")
    chart.refuses("only over TLS", f"{open_inside},gateway.kafka.certificateSecret=,{LISTENER}.certificateSecret=")
    chart.refuses("login needs tls.secret", f"{OPEN_KAFKA},{BALANCED},{LISTENER}.login=certificate")


def _check_https(chart: Chart) -> None:
    values = "gateway.enabled=true,gateway.certificateSecret=site"
    manifest = chart.render("--set", f"{values},gateway.caSecret=authority")
    pod = pods(manifest)["quorate-gateway"]
    arguments = container(pod)["args"]
    assert "--http-certificate=/etc/quorate/http/tls.crt" in arguments
    assert "--allow-origin=https://quorate-gateway.default.svc:7180" in arguments
    assert _volume(pod, "http-ca")["secret"]["secretName"] == "authority"
    assert [port["name"] for port in manifest["Service/quorate-gateway"]["spec"]["ports"]] == ["https"]
    chart.refuses("needs gateway.certificateSecret", f"{OPEN},gateway.enabled=true,gateway.caSecret=authority")
