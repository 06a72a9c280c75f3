"""The two servers that clients run against. Both listen on loopback, on ports from `PORT` to `PORT` + 103."""

from __future__ import annotations

import os
import urllib.error
import urllib.request
from contextlib import ExitStack
from pathlib import Path

from .ports import reserve
from .processes import Process, attempt, run, until
from .tap import Tap

ROOT = Path(__file__).resolve().parents[4]
PORT = reserve(104)


def address(offset: int) -> str:
    return f"127.0.0.1:{PORT + offset}"


class Server:
    name: str
    address: str
    """Plaintext, without authentication."""
    secure_address: str
    """TLS, with SASL/PLAIN."""
    login: dict[str, str]
    """`ca`, `user` and `password` for `secure_address`. The user may use the topics `secure.*`."""

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        self.folder, self._cleanup = folder, cleanup
        self.batches: set[str] = set()
        """The kinds of batches that were produced to `address`."""

    def _tap(self, offset: int, target: int) -> str:
        self._cleanup.callback(Tap(PORT + offset, PORT + target, self.batches).close)
        return address(offset)


class Apache(Server):
    """One broker of Apache Kafka, the oracle: it shows that the checks expect the right things."""

    name = "apache"

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        super().__init__(folder, cleanup)
        self.address, self.secure_address = self._tap(41, 40), address(42)
        certificate, key, store = folder / "broker.pem", folder / "broker.key", folder / "store.pem"
        self.login = {"ca": str(certificate), "user": "app", "password": "secret"}
        subject = ("-subj", "/CN=broker", "-addext", "subjectAltName=IP:127.0.0.1")
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc", *subject, "-keyout", key, "-out", certificate)
        store.write_text(key.read_text() + certificate.read_text())
        users = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_app="secret";'
        settings = f"""
listeners=PLAINTEXT://{address(40)},SECURE://{self.secure_address},CONTROLLER://{address(50)}
advertised.listeners=PLAINTEXT://{self.address},SECURE://{self.secure_address}
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SECURE:SASL_SSL,CONTROLLER:PLAINTEXT
sasl.enabled.mechanisms=PLAIN
listener.name.secure.plain.sasl.jaas.config={users}
ssl.keystore.type=PEM
ssl.keystore.location={store}
log.retention.ms=-1
group.initial.rebalance.delay.ms=0
offsets.topic.num.partitions=1
transaction.state.log.num.partitions=1
"""
        script = ROOT / "bench/kafka/kafka.sh"
        env = {**os.environ, "KAFKA_BROKERS": "1", "KAFKA_HEAP": "400M", "KAFKA_EXTRA": settings}
        cleanup.callback(run, script, "down", folder / "broker")
        run(script, "up", folder / "broker", str(PORT + 40), env=env)


class Quorate(Server):
    """Three nodes with two gateways. TLS has a cluster of its own, since clients use all gateways of a cluster."""

    name = "quorate"

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        super().__init__(folder, cleanup)
        self._programs = Path(os.environ["QUORATE_BIN_DIR"])
        self._env = {"HOME": str(folder), "QUORATE_PROFILE": os.devnull}
        self._endpoints = ("--endpoints", ",".join(address(node) for node in range(3)))
        self._secured = ("--profile", str(folder / "secured/profile.toml"))

        self._quorate("config", "local", "--dir", str(folder), "--base-port", str(PORT))
        self.nodes = [self._start_node(node, folder / f"node{node + 1}.toml") for node in range(3)]
        self._start_secured()
        self.wait_for_nodes()
        taps = [self._tap(30 + number, 20 + number) for number in range(2)]
        self.address = ",".join(taps)
        self.gateways = [self._start_gateway(20 + n, *self._endpoints, "--advertise", taps[n]) for n in range(2)]

    def _start_secured(self) -> None:
        """The commands of docs/kafka.md."""
        home = self.folder / "secured"
        where = ("--address", "127.0.0.1", "--base-port", str(PORT + 3), "--dir", str(home))
        run(self._programs / "quorate-node", "init", *where, "--no-start", env=self._env)
        node = self._start_node(3, home / "node.toml")
        node.until("the secured node", lambda: self._works(*self._secured, "status"))

        def root(*arguments: str) -> str:
            return self._quorate(*self._secured, *arguments)

        own = "read,append,create,fence,trim,configure:_kafka/*"
        root("access", "add", "kafka", "--allow", own, "--allow", "delegate")
        root("access", "add", "app", "--allow", "read,append,create:secure.*")
        root("cert", "client", "kafka", "--address", "127.0.0.1", "--dir", str(home))
        root("cert", "client", "app", "--dir", str(home))
        self.login = {"ca": str(home / "ca.pem"), "user": "app", "password": root("access", "token", "app").strip()}
        self.client_certificate, self.client_key = home / "client-app.pem", home / "client-app.key"
        certificate, key = str(home / "client-kafka.pem"), str(home / "client-kafka.key")
        credentials = ("--certificate", certificate, "--key", key, "--require-token")
        self._start_gateway(22, *self._secured, *credentials, "--kafka-certificate", certificate, "--kafka-key", key)
        self.secure_address = address(22)

    def _start_node(self, offset: int, config: Path) -> Process:
        small_files = ("--set", "log.segment_mb=16", "--set", "disk.reserve_mb=0")
        settings = ("--set", f"listen.http={address(10 + offset)}", *small_files)
        return self._start(f"node{offset + 1}", "quorate-node", "--config", str(config), *settings)

    def _start_gateway(self, offset: int, *options: str) -> Process:
        gateway = self._start(f"gateway{offset - 19}", "quorate", "gateway", "--kafka", address(offset), *options)
        self.wait_for_gateway(gateway)
        return gateway

    def _start(self, name: str, program: str, *arguments: str) -> Process:
        log = self.folder / f"{name}.log"
        return self._cleanup.enter_context(Process(log, self._programs / program, *arguments, env=self._env))

    def wait_for_gateway(self, gateway: Process) -> None:
        gateway.until("its listener", lambda: "listening for Kafka clients" in gateway.output())

    def wait_for_nodes(self) -> None:
        until("all nodes", lambda: self._works(*self._endpoints, "status"))

    def leader(self) -> Process:
        def leads(node: int) -> bool:
            try:
                urllib.request.urlopen(f"http://{address(10 + node)}/leader?local=1").close()
            except urllib.error.HTTPError:
                return False
            return True

        self.wait_for_nodes()
        return until("a leader", lambda: next((process for n, process in enumerate(self.nodes) if leads(n)), None))

    def command(self, *arguments: str, stdin: str = "") -> str:
        """Runs `quorate` on the cluster of `address`."""
        return self._quorate(*self._endpoints, *arguments, stdin=stdin)

    def _quorate(self, *arguments: str, stdin: str = "") -> str:
        return run(self._programs / "quorate", *arguments, stdin=stdin, env=self._env)

    def _works(self, *arguments: str) -> bool:
        return attempt(self._programs / "quorate", *arguments, env=self._env).returncode == 0
