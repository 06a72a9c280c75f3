"""Writers that send numbered records until the test ends, and the check of what was stored."""

import abc
import http.client
import subprocess
import threading
import time
from http import HTTPStatus

from containers import run

from .platform.api import in_background
from .release import DEADLINE_S, NAME, Release, eventually

PAUSE_S = 0.1
# kcat reads its input in blocks of 1 KiB, which a few records must fill.
RECORD_BYTES = 200
PRINCIPAL = "shop"
TOPIC = "payments"


def record(number: int) -> str:
    return str(number).zfill(RECORD_BYTES)


class Writer(abc.ABC):
    def __init__(self, name: str) -> None:
        self.name = name
        self.sent = 0
        self._stopping = threading.Event()
        self._thread = in_background(self._run)

    @abc.abstractmethod
    def send(self, line: str) -> None: ...

    @abc.abstractmethod
    def flush(self) -> None:
        """Fails unless all records were acknowledged."""

    @abc.abstractmethod
    def read(self, *, only_last: bool) -> list[list[str]]:
        """The stored records of each partition."""

    def _run(self) -> None:
        while not self._stopping.wait(PAUSE_S):
            self.send(record(self.sent))
            self.sent += 1

    def wait_for_progress(self) -> None:
        first_new = record(self.sent + 1)

        def has_new_record() -> bool:
            return any(line >= first_new for partition in self.read(only_last=True) for line in partition)

        eventually(f"{self.name} continues", has_new_record)

    def finish(self) -> None:
        """Checks that each record is stored exactly once, and in order within its partition."""
        self._stopping.set()
        self._thread.join()
        self.flush()
        partitions = [[int(line) for line in partition] for partition in self.read(only_last=False)]
        stored = sorted(number for partition in partitions for number in partition)
        lost = sorted(set(range(self.sent)) - set(stored))
        assert not lost, f"{self.name}: {len(lost)} acknowledged records are lost, such as {lost[:10]}"
        assert len(stored) == self.sent, f"{self.name}: {len(stored)} records are stored, but {self.sent} were sent"
        assert all(partition == sorted(partition) for partition in partitions), f"{self.name}: records are reordered"
        print(f"  - {self.name}: all {self.sent} records are stored once, in order", flush=True)


class ProcessWriter(Writer):
    """One process for the whole test. Its exit code 0 acknowledges all its input."""

    def __init__(self, name: str, release: Release, command: list[str]) -> None:
        self._output = release.dir / f"{command[0]}.log"
        with open(self._output, "w") as output:
            self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=output, text=True)
        super().__init__(name)

    def send(self, line: str) -> None:
        assert self._process.poll() is None, f"{self.name} has ended: {self._output.read_text()[-3000:]}"
        print(line, file=self._process.stdin, flush=True)

    def flush(self) -> None:
        self._process.communicate(timeout=DEADLINE_S)
        assert self._process.returncode == 0, f"{self.name} has failed: {self._output.read_text()[-3000:]}"


def read_log(release: Release, log: str, *, only_last: bool) -> list[str]:
    return run(*release.client("read", log, *(["--last=1"] if only_last else []))).splitlines()


class SdkWriter(ProcessWriter):
    LOG = "orders"

    def __init__(self, release: Release) -> None:
        self._release = release
        run(*release.client("log", "create", self.LOG))
        super().__init__("the load of quorate append", release, release.client("append", self.LOG))

    def read(self, *, only_last: bool) -> list[list[str]]:
        return [read_log(self._release, self.LOG, only_last=only_last)]


class KafkaWriter(ProcessWriter):
    def __init__(self, release: Release, token: str) -> None:
        host, port = release.address(f"{NAME}-kafka")
        self.kcat = ["kcat", "-b", f"{host}:{port}"]
        for setting in (
            "security.protocol=SASL_SSL",
            f"ssl.ca.location={release.authority.certificate}",
            "ssl.endpoint.identification.algorithm=https",
            "sasl.mechanism=PLAIN",
            f"sasl.username={PRINCIPAL}",
            f"sasl.password={token}",
        ):
            self.kcat += ["-X", setting]
        self.kcat += ["-m", str(DEADLINE_S)]
        release.admin("topic", "create", TOPIC, "--partitions=4")
        # Without -E, kcat exits when it has no connection for a moment. A record that isn't delivered still fails it.
        producer = ["-P", "-E", "-t", TOPIC, "-X", "enable.idempotence=true"]
        producer += ["-X", f"message.timeout.ms={DEADLINE_S * 1000}"]
        super().__init__("the load of kcat", release, self.kcat + producer)

    def read(self, *, only_last: bool) -> list[list[str]]:
        start = "-1" if only_last else "beginning"
        partitions: dict[str, list[str]] = {}
        for line in run(*self.kcat, "-C", "-t", TOPIC, "-o", start, "-e", "-f", "%p %s\n").splitlines():
            partition, value = line.split()
            partitions.setdefault(partition, []).append(value)
        return list(partitions.values())


class HttpWriter(Writer):
    """Repeats each request, with its idempotency key, until a gateway acknowledges it."""

    LOG = "clicks"

    def __init__(self, release: Release, token: str) -> None:
        self._release = release
        self._token = token
        self._host, self._port = release.address(f"{NAME}-gateway")
        self._failures: list[str] = []
        self._longest_wait_s = 0.0
        run(*release.client("log", "create", self.LOG))
        super().__init__("the load over HTTP")

    def send(self, line: str) -> None:
        began = time.monotonic()
        while failure := self._post(line):
            self._failures.append(failure)
            assert time.monotonic() - began < DEADLINE_S, f"{self.name} has stopped: {failure}"
            time.sleep(PAUSE_S)
        self._longest_wait_s = max(self._longest_wait_s, time.monotonic() - began)

    def _post(self, line: str) -> str | None:
        """Returns the reason if the request should be repeated."""
        headers = {
            "Authorization": f"Bearer {self._token}",
            "Content-Type": "text/plain",
            "Idempotency-Key": f"record-{int(line)}",
        }
        connection = http.client.HTTPConnection(self._host, self._port, timeout=60)
        try:
            connection.request("POST", f"/v1/logs/{self.LOG}/records", line, headers)
            response = connection.getresponse()
            body = response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return repr(error)
        finally:
            connection.close()
        if response.status == HTTPStatus.OK:
            return None
        assert response.status >= HTTPStatus.INTERNAL_SERVER_ERROR, f"{self.name} is refused: {body}"
        return body

    def wait_for_progress(self) -> None:
        super().wait_for_progress()
        last = f", the last after {self._failures[-1][:200]}" if self._failures else ""
        print(
            f"    longest wait {self._longest_wait_s:.1f} s, {len(self._failures)} requests repeated{last}", flush=True
        )
        self._failures = []
        self._longest_wait_s = 0.0

    def flush(self) -> None:
        """Each record was acknowledged before the next was sent."""

    def read(self, *, only_last: bool) -> list[list[str]]:
        return [read_log(self._release, self.LOG, only_last=only_last)]
