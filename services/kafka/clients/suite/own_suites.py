"""The libraries' own tests. Exactly those in known-failures.txt may fail.

Some of them dial made-up hosts, and all expect a broker on Kafka's usual port. So they run only in a network namespace
that has nothing but loopback, which check.sh creates.
"""

from __future__ import annotations

import os
import re
import socket
import subprocess
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Literal
from xml.etree import ElementTree

from .libraries import Adapter
from .processes import Failure, run
from .servers import ROOT, Launcher, Server, start_apache
from .trial import HERE, TOOLS, Trial

ADDRESS = "127.0.0.1:9092"
ADVERTISED = "localhost:9092"
KNOWN_FAILURES = HERE / "known-failures.txt"
MANUAL = [*ROOT.glob("docs/kafka/*.md"), ROOT / "docs/reference/kafka.md"]
WITH_KAFKA_TOO = "These fail with Apache Kafka too."
TEST_TIMEOUT_S = 300
PARALLEL_TESTS = 3

Outcomes = dict[str, Literal["passed", "skipped", "failed"]]
"""By the names of the tests. A test that has failed subtests is represented by those."""


def require_isolation() -> None:
    interfaces = [name for _, name in socket.if_nameindex()]
    if interfaces != ["lo"]:
        sys.exit(f"these tests may have only loopback, but there are {interfaces}: run check.sh --own-suites")
    run("ip", "link", "set", "lo", "up")


class LoneApache(Server):
    name = "apache"
    address = ADDRESS

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        super().__init__(folder, cleanup)
        start_apache(folder, 9092, f"advertised.listeners=PLAINTEXT://{ADVERTISED}", cleanup)


class LoneQuorate(Server):
    """One node with one gateway, since the tests count on a single broker."""

    name = "quorate"
    address = ADDRESS

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        super().__init__(folder, cleanup)
        env = {"HOME": str(folder), "QUORATE_PROFILE": os.devnull}
        launcher = Launcher(Path(os.environ["QUORATE_BIN_DIR"]), folder, "--nodes", "1", "--small-files", env=env)
        cleanup.callback(launcher.close)
        launcher.start_nodes()
        launcher.wait_for_nodes()
        where = ("--kafka", ADDRESS, "--advertise", ADVERTISED, "--endpoints", launcher.endpoints[0])
        launcher.launch("gateway", "quorate", "gateway", *where, "--kafka-transactions").wait_until_ready()


SERVERS: dict[str, type[Server]] = {"apache": LoneApache, "quorate": LoneQuorate}


def run_tests(log: Path, command: Sequence[str | Path], folder: Path, env: dict[str, str]) -> int:
    """Returns the exit code. The test runners end a test that hangs."""
    with log.open("wb") as out:
        done = subprocess.run(
            command, cwd=folder, env=os.environ | env, stdin=subprocess.DEVNULL, stdout=out, stderr=out, check=False
        )
    return done.returncode


def run_go(trial: Trial, only: list[str] | None, env: dict[str, str]) -> Outcomes:
    """Each test has a process of its own, so that a panic doesn't end the others."""
    program = TOOLS / trial.name / "tests"
    source = TOOLS / trial.name / "source"

    def run_each(tests: Iterable[str]) -> Outcomes:
        with ThreadPoolExecutor(PARALLEL_TESTS) as pool:
            return {name: outcome for outcomes in pool.map(run_one, tests) for name, outcome in outcomes.items()}

    def run_one(test: str) -> Outcomes:
        log = trial.folder / f"{test.replace('/', '.')}.log"
        pattern = "/".join(f"^{re.escape(part)}$" for part in test.split("/"))
        options = (f"-test.run={pattern}", "-test.v", f"-test.timeout={TEST_TIMEOUT_S}s")
        code = run_tests(log, [program, *options], source, env)
        output = log.read_text(errors="replace")
        if code == 0:
            return {test: "passed" if f"--- PASS: {test} " in output else "skipped"}
        if re.search(r"^panic: ", output, re.MULTILINE):
            # The panic has ended the other subtests too.
            subtests = re.findall(rf"^=== RUN +({re.escape(test)}/[^/\s]+)$", output, re.MULTILINE)
            outcomes = run_each(subtests)
            return outcomes if "failed" in outcomes.values() else {test: "failed"}
        failed = re.findall(r"--- FAIL: (\S+)", output)
        innermost = [name for name in failed if not any(other.startswith(f"{name}/") for other in failed)]
        return dict.fromkeys(innermost or [test], "failed")

    return run_each(run(program, "-test.list=^Test", cwd=source).split() if only is None else only)


def run_kafka_python(trial: Trial, only: list[str] | None) -> Outcomes:
    """The tests of SASL and TLS are left out, because they start brokers of their own."""
    folder = TOOLS / trial.name
    files = [f"test/integration/test_{part}_integration.py" for part in ("admin", "consumer", "producer")]
    report = trial.folder / "report.xml"
    options = ["--tb=short", f"--timeout={TEST_TIMEOUT_S}", f"--junit-xml={report}"]
    options += ["-p", "no:cacheprovider", "--rootdir=.", "-c", os.devnull]
    if only is not None:
        options += ["-k", " or ".join(only)]
    env = {
        "PYTHONPATH": f"{folder}/packages:{TOOLS}/python",
        "KAFKA_ROOT": ".",
        "KAFKA_URI": f"kafka://{ADDRESS}",
        # The newest that the library knows. It then sends that version's requests without asking the broker.
        "KAFKA_VERSION": "4.3.0",
    }
    # One test expects that this topic is created automatically with four partitions, as by the tests' own broker.
    with Adapter(trial, "kafka-python") as library:
        library.call("create", topic="transactional_test_topic", partitions=4, settings={})
    log = trial.folder / "pytest.log"
    code = run_tests(log, [sys.executable, "-m", "pytest", *options, *files], folder, env)
    if code not in (0, 1):
        raise Failure(f"pytest exited with {code}:\n{log.read_text(errors='replace')[-3000:]}")
    outcomes: Outcomes = {}
    for case in ElementTree.parse(report).iter("testcase"):
        remarks = {child.tag for child in case}
        if remarks & {"failure", "error"}:
            outcomes[case.attrib["name"]] = "failed"
        else:
            outcomes.setdefault(case.attrib["name"], "skipped" if "skipped" in remarks else "passed")
    return outcomes


FRANZ_GO = {"KGO_SEEDS": ADDRESS, "KGO_TEST_RF": "1", "KGO_TEST_RECORDS": "2000", "KGO_TEST_MAX_TOPIC_PARTS": "4"}
# From 3.0, kafka-go skips its tests of transactions.
KAFKA_GO = {"KAFKA_VERSION": "2.7.0", "KAFKA_SKIP_NETTEST": "1"}
SUITES: dict[str, Callable[[Trial, list[str] | None], Outcomes]] = {
    "franz-go-suite": partial(run_go, env=FRANZ_GO),
    "kafka-go-suite": partial(run_go, env=KAFKA_GO),
    "kafka-python-suite": run_kafka_python,
}


def known_failures(suite: str) -> dict[str, str]:
    """The reason for each test of a suite that must fail."""
    reasons = {}
    reason = None
    for line in KNOWN_FAILURES.read_text().splitlines():
        if line.startswith("> "):
            reason = line.removeprefix("> ")
        elif line and not line.startswith("#"):
            library, test = line.partition("  #")[0].split()
            if reason is None or f"{library}-suite" not in SUITES:
                raise Failure(f"{KNOWN_FAILURES.name}: no reason, or no such library: {line}")
            if f"{library}-suite" == suite:
                reasons[test] = reason
    return reasons


def check(trial: Trial) -> None:
    reasons = known_failures(trial.name)
    manual = " ".join(word for page in MANUAL for word in page.read_text().split())
    unstated = {reason for reason in reasons.values() if reason != WITH_KAFKA_TOO and reason not in manual}
    trial.expect("reasons that the manual doesn't state", sorted(unstated), [])

    must_fail = sorted(reasons)
    only = None
    if isinstance(trial.server, LoneApache):
        # The oracle only confirms the failures that are not ours.
        only = must_fail = [test for test in must_fail if reasons[test] == WITH_KAFKA_TOO]
        if not only:
            return
    outcomes = SUITES[trial.name](trial, only)
    counts = Counter(outcomes.values())
    print(f"    {counts['passed']} passed, {counts['skipped']} skipped, {counts['failed']} failed")
    failed = {test for test, outcome in outcomes.items() if outcome == "failed"}
    trial.expect("listed tests that don't fail", [test for test in must_fail if test not in failed], [])
    if only is None:
        trial.expect("failures that aren't listed", sorted(failed - reasons.keys()), [])
        trial.expect("most tests pass", counts["passed"] > len(outcomes) / 2, True)
