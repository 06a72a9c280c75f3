"""Applications log in with their service accounts, and Kafka clients connect from inside and from outside."""

import json
import pathlib

from authority import Authority
from containers import HOST, run
from pod import Document

from ..application import ACCOUNT, NAMESPACE, POD, Application, Result, kafka_client
from ..platform.names import HOST_ANNOTATION
from ..release import ADMIN_VALUES, NAME, Release, attempt, eventually, read_files
from ..scenario import KAFKA_RULES
from .services import create_claim, wait_for_archiver

# The example's pod prints this log.
LOG = "orders"
TOPIC = "payments"
DOMAIN = "kafka.example.com"
GATEWAYS = (0, 1)


def connect(release: Release) -> None:
    outside = _install(release)
    application = Application(release)
    _log_in(release, application)
    _refuse_others(release, application)
    _use_node_ports(release, application, outside)
    _use_load_balancers(release, application, outside)
    _check_logs(release, application.token.read_text())
    application.kubectl("delete", "pod", POD)
    # These pods run the command line, which exits with 130 at a signal.
    interrupted = {POD, *release.pods("quorate-admin")}
    release.uninstall()
    release.kubernetes.kubelet.check_exits(interrupted)


def _install(release: Release) -> Authority:
    """Creates no token. Returns the authority that clients outside trust, which is not the cluster's."""
    suffix = f"{release.namespace}.svc"
    release.put_certificate("http", f"DNS:{NAME}-gateway.{suffix}")
    release.put_certificate("kafka", f"DNS:{NAME}-kafka.{suffix}", f"DNS:*.{NAME}-kafka-brokers.{suffix}")
    (release.dir / "outside").mkdir()
    outside = Authority(release.dir / "outside")
    release.put_secret("external", read_files(outside.issue("external", f"IP:{HOST}", f"DNS:*.{DOMAIN}")))
    create_claim(release, "backup")
    listener = {"serviceType": "NodePort", "host": HOST, "certificateSecret": "external"}
    kafka = {"enabled": True, "serviceAccountLogin": True, "certificateSecret": "kafka", "externalListener": listener}
    values: Document = {
        "logins": {"kubernetesIssuer": release.kubernetes_issuer()},
        "gateway": {"enabled": True, "replicas": 1, "certificateSecret": "http", "kafka": kafka},
        "archive": {"claim": "backup", "archiver": {"enabled": True, "serviceAccountLogin": True}},
    }
    release.install_without_waiting(ADMIN_VALUES | values)
    for workload in (f"statefulset/{NAME}", f"deployment/{NAME}-admin"):
        release.kubectl("rollout", "status", workload, "--timeout=10m")

    release.admin(
        "access", "add", "kafka", *KAFKA_RULES, "--allow=delegate", f"--login={release.login('quorate-kafka')}"
    )
    release.admin(
        "access", "add", "archiver", "--allow=read,configure:*", f"--login={release.login('quorate-archiver')}"
    )
    rules = (f"--allow=read,append:{LOG}", f"--allow=read,append:{TOPIC}/#")
    release.admin("access", "add", ACCOUNT, *rules, f"--login={release.login(ACCOUNT, NAMESPACE)}")
    release.admin("log", "create", LOG)
    release.admin("topic", "create", TOPIC, "--partitions=4")
    release.wait_until_ready("the Kafka gateways and the archiver have waited for their logins, and all pods are ready")
    wait_for_archiver(release, "the archive is current")
    return outside


def _output(done: Result) -> str:
    assert done.returncode == 0, f"{done.args}: {done.stdout}{done.stderr}"
    return done.stdout


def _log_in(release: Release, application: Application) -> None:
    application.kubectl("exec", "--stdin", POD, "--", "quorate", "append", LOG, input="over gRPC\n")
    application.wait_for_output("the manual's pod appends and reads with its service account", "over gRPC")
    _output(application.append_over_http(application.token, LOG, "over HTTPS"))
    application.wait_for_output("its token works at the HTTP gateway, which serves TLS", "over HTTPS")
    assert "<html" in _output(application.get("/")), "the console is not served over TLS"
    [gateway] = release.pods("quorate-gateway")
    container = release.kubernetes.kubelet.container(release.namespace, gateway)
    assert container, "the gateway has no container"
    status, metrics = container.request(container.ports["metrics"], "GET", "/metrics")
    assert status == 200, metrics
    assert "http_certificate" in metrics, "the metrics don't say when the certificate expires"
    print("  - the console has TLS, and the metrics are where the PodMonitor expects them", flush=True)


def _refuse_others(release: Release, application: Application) -> None:
    audience = f"{NAME}.{release.namespace}.svc"
    application.kubectl("create", "serviceaccount", "stranger")
    for what, token, reason in (
        ("another audience", application.issue_token(ACCOUNT, "elsewhere"), "audience"),
        ("an unknown account", application.issue_token("stranger", audience), f"{NAMESPACE}:stranger"),
    ):
        refusals = {
            "gRPC": application.append_over_grpc(token, LOG, "refused"),
            "HTTP": application.append_over_http(token, LOG, "refused"),
            "Kafka": application.use_kafka(token, TOPIC),
        }
        print(f"  - a token of {what}:", flush=True)
        for protocol, done in refusals.items():
            answer = done.stdout + done.stderr
            assert done.returncode != 0, f"{protocol} accepts {what}"
            lines = [line for line in answer.splitlines() if reason in line]
            assert lines, f"{protocol} doesn't give the reason: {answer}"
            print(f"    | {protocol}: {lines[-1]}", flush=True)
        _check_logs(release, token.read_text())
    assert "refused" not in release.admin("read", LOG)


def _check_logs(release: Release, token: str) -> None:
    signature = token.strip().rpartition(".")[2]
    for pod in release.pods():
        assert signature not in release.kubectl("logs", pod), f"{pod} has logged a token"


def _check_inside(release: Release, application: Application) -> None:
    expected = [f"{NAME}-kafka-{index}.{NAME}-kafka-brokers.{release.namespace}.svc:9092" for index in GATEWAYS]
    brokers = sorted(_output(application.use_kafka(application.token, TOPIC)).split())
    assert brokers == expected, brokers
    print(f"  - the pod produces and consumes with OAUTHBEARER, at {', '.join(brokers)}", flush=True)


def _use_node_ports(release: Release, application: Application, outside: Authority) -> None:
    _check_inside(release, application)
    done = attempt(*kafka_client(f"{HOST}:30009", outside.certificate, application.token, TOPIC))
    brokers = sorted(_output(done).split())
    assert brokers == [f"{HOST}:{30010 + index}" for index in GATEWAYS], brokers
    print(f"  - so does a client outside, at the node ports {', '.join(brokers)}", flush=True)


def _use_load_balancers(release: Release, application: Application, outside: Authority) -> None:
    listener = {
        "serviceType": "LoadBalancer",
        "host": "",
        "domain": DOMAIN,
        "annotations": {HOST_ANNOTATION: "{host}"},
        "login": "certificate",
    }
    before = release.identities()
    # Helm would wait for the load balancers to get addresses.
    done = release.try_upgrade({"gateway": {"kafka": {"externalListener": listener}}})
    assert done.returncode == 0, done.stderr
    release.wait_until_ready("the listener has load balancers, and accepts only client certificates")
    assert release.touched_since(before) == set(release.pods("quorate-kafka"))

    bootstrap = f"{NAME}-kafka-external.{DOMAIN}:9094"
    kcat = _kcat(bootstrap, outside.certificate, release.authority.issue(ACCOUNT))
    expected = [f"{NAME}-kafka-{index}-external.{DOMAIN}:9094" for index in GATEWAYS]

    def brokers() -> list[str]:
        return sorted(broker["name"] for broker in json.loads(run(*kcat, "-L", "-J"))["brokers"])

    eventually(f"a client outside gets {', '.join(expected)}", lambda: brokers() == expected)
    run(*kcat, "-P", "-t", TOPIC, input="from outside\n")
    assert "from outside" in run(*kcat, "-C", "-t", TOPIC, "-e").splitlines()
    print("  - it produces and consumes with its certificate", flush=True)
    _check_inside(release, application)


def _kcat(bootstrap: str, ca: pathlib.Path, certificate: pathlib.Path) -> list[str]:
    command = ["timeout", "300", "kcat", "-b", bootstrap, "-m", "60"]
    for setting in (
        "security.protocol=SSL",
        f"ssl.ca.location={ca}",
        "ssl.endpoint.identification.algorithm=https",
        f"ssl.certificate.location={certificate}/tls.crt",
        f"ssl.key.location={certificate}/tls.key",
    ):
        command += ["-X", setting]
    return command
