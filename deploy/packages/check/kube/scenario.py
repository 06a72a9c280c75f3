"""The release on which most steps work: three nodes, both kinds of gateways and the admin pod, under load."""

import pathlib

from containers import run
from pod import Document

from .load import PRINCIPAL, TOPIC, HttpWriter, KafkaWriter, SdkWriter, Writer
from .platform import Kubernetes
from .release import NAME, Release

KAFKA_RULES = ("--allow=read,append,create,fence,trim,configure,delete:_kafka/*", "--allow=observe", "--allow=view:*")


# The load over HTTP sends its token without TLS.
PLAINTEXT_TOKENS = {"extraArgs": ["--allow-plaintext-tokens"]}


class Scenario:
    def __init__(self, kubernetes: Kubernetes, chart: pathlib.Path) -> None:
        self.kubernetes = kubernetes
        self.release = Release(kubernetes, "east", chart)
        self.writers: list[Writer] = []
        # The current token of each service's principal.
        self.tokens: dict[str, str] = {}
        # Pods whose containers may exit during the current step without being deleted.
        self.may_exit: set[str] = set()

    def install(self, values: Document, chart: pathlib.Path) -> None:
        """Apart from `values`, it uses only what the last release has too."""
        release = self.release
        release.install(values | {"gateway": {"enabled": True} | values.get("gateway", {})}, chart)
        run(*release.client("access", "add", PRINCIPAL, f"--allow=append:{HttpWriter.LOG}"))
        self._load_token = run(*release.client("access", "token", PRINCIPAL)).strip()
        self.writers += [SdkWriter(release), HttpWriter(release, self._load_token)]

    def add_kafka(self) -> None:
        release = self.release
        before = release.identities()
        release.admin("access", "add", PRINCIPAL, f"--allow=read,append:{TOPIC}/#")
        release.admin("access", "add", "kafka", *KAFKA_RULES)
        self.tokens["kafka"] = release.put_token("kafka")
        names = (f"DNS:{NAME}-kafka.{release.namespace}.svc", f"DNS:*.{NAME}-kafka-brokers.{release.namespace}.svc")
        release.put_certificate("kafka-certificate", *names)
        kafka = {"enabled": True, "tokenSecret": "kafka-token", "certificateSecret": "kafka-certificate"}
        release.upgrade("the Kafka gateways are ready", {"gateway": {"kafka": kafka}})
        assert not release.touched_since(before), "adding Kafka has restarted other pods"
        self.kafka = KafkaWriter(release, self._load_token)
        self.writers.append(self.kafka)

    def check_health(self) -> None:
        """The loads continue, and no container has failed."""
        for writer in self.writers:
            writer.wait_for_progress()
        self.kubernetes.kubelet.check_exits(self.may_exit)
        self.may_exit = set()

    def finish(self) -> None:
        for writer in self.writers:
            writer.finish()
        self.release.admin("verify", "--deep")
        print("  - the replicas are equal", flush=True)
