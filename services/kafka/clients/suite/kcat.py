"""kcat, and records that cross between it and the command line."""

from __future__ import annotations

import json
import subprocess

from .processes import attempt, run, until
from .servers import Quorate
from .tap import CODECS
from .trial import Trial


def wait_for_brokers(trial: Trial) -> None:
    """A gateway learns of a new one up to half a second after that has started."""
    addresses = trial.server.address.split(",")

    def knows_all(address: str) -> bool:
        listing = json.loads(run("kcat", "-b", address, "-L", "-J"))
        return len(listing["brokers"]) >= len(addresses)

    until("the brokers to know each other", lambda: all(map(knows_all, addresses)))


def check(trial: Trial) -> None:
    wait_for_brokers(trial)
    values: list[str] = []
    for codec in CODECS:
        trial.server.traffic.batches.clear()
        values.append(codec * 200)
        trial.kcat("-P", "-t", "kcat", "-z", codec, stdin=values[-1])
        trial.expect("on the wire", trial.server.traffic.batches, {codec})
    trial.expect("consumed", trial.records("kcat", "%s"), values)

    listing = json.loads(trial.kcat("-L", "-J", "-t", "kcat")[0])
    trial.expect("brokers", sorted(broker["name"] for broker in listing["brokers"]), trial.server.address.split(","))
    trial.expect("partitions", [partition["partition"] for partition in listing["topics"][0]["partitions"]], [0])
    third = trial.records("kcat", "%T")[2]
    trial.expect("the offset at a time", trial.kcat("-Q", "-t", f"kcat:0:{third}"), ["kcat [0] offset 2"])
    trial.expect("the end", trial.kcat("-Q", "-t", "kcat:0:-1"), ["kcat [0] offset 5"])

    group = ("-G", "kcat", "-X", "auto.offset.reset=earliest", "-e", "-f", "%o\n", "kcat")
    trial.expect("a group", trial.kcat(*group), ["0", "1", "2", "3", "4"])
    trial.kcat("-P", "-t", "kcat", stdin="later")
    trial.expect("resumed", trial.kcat(*group), ["5"])

    log_in(trial)
    if isinstance(trial.server, Quorate):
        cross(trial, trial.server)
        show_certificate(trial, trial.server)


def secure(trial: Trial, settings: list[str], *arguments: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    settings = [f"ssl.ca.location={trial.server.login['ca']}", *settings]
    return attempt("kcat", "-b", trial.server.secure_address, *(f"-X{s}" for s in settings), *arguments, stdin=stdin)


def log_in(trial: Trial) -> None:
    login = trial.server.login
    sasl = ["security.protocol=SASL_SSL", "sasl.mechanism=PLAIN", f"sasl.username={login['user']}"]
    right = [*sasl, f"sasl.password={login['password']}"]
    produced = secure(trial, right, "-P", "-t", "secure.kcat", stdin="over TLS")
    consumed = secure(trial, right, "-C", "-t", "secure.kcat", "-e", "-q")
    trial.expect("SASL over TLS", produced.stderr + consumed.stderr + consumed.stdout, "over TLS\n")
    wrong = secure(trial, [*sasl, "sasl.password=wrong"], "-C", "-t", "secure.kcat", "-e")
    trial.expect("a wrong password", (wrong.stdout, "SASL authentication error" in wrong.stderr), ("", True))


def show_certificate(trial: Trial, server: Quorate) -> None:
    tls = ["security.protocol=SSL"]
    own = [*tls, f"ssl.certificate.location={server.client_certificate}", f"ssl.key.location={server.client_key}"]
    consumed = secure(trial, own, "-C", "-t", "secure.kcat", "-e", "-q")
    trial.expect("a client certificate", consumed.stderr + consumed.stdout, "over TLS\n")
    refused = secure(trial, own, "-P", "-t", "other", stdin="not allowed")
    trial.expect("another's topic is refused", "Topic authorization failed" in refused.stderr, True)
    anonymous = secure(trial, tls, "-C", "-t", "secure.kcat", "-e", "-m", "2")
    trial.expect("no credentials", (anonymous.stdout, anonymous.returncode), ("", 1))


def cross(trial: Trial, server: Quorate) -> None:
    server.command(
        "append", "crossing", "--create", "--format", "json", stdin='{"key":"a","value":"1","headers":{"h":"x"}}'
    )
    trial.kcat("-P", "-t", "crossing", "-K", ":", "-H", "h=y", "-Z", stdin="b:2\na:\n")
    trial.expect("kcat reads", trial.records("crossing", "%o %k %s %h"), ["0 a 1 h=x", "1 b 2 h=y", "2 a NULL h=y"])
    records = map(json.loads, server.command("read", "crossing", "--format", "json").splitlines())
    fields = [(record["key"], "deleted" if record.get("deleted") else record["value"]) for record in records]
    trial.expect("quorate reads", fields, [("a", "1"), ("b", "2"), ("a", "deleted")])
    trial.expect("the group is a cursor", "kafka:kcat" in server.command("cursor", "list", "kcat"), True)
