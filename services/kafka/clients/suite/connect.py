"""A distributed Connect worker that copies a PostgreSQL table with Debezium."""

from __future__ import annotations

import json
import os
import shutil
import tempfile
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from .processes import Process, attempt, run
from .servers import PORT, address
from .trial import TOOLS, Trial, java

DATABASE, REST = 60, 61
PSQL = ("psql", "--no-psqlrc", f"postgresql://postgres@{address(DATABASE)}/postgres", "--command")


@contextmanager
def postgres(log: Path) -> Iterator[None]:
    programs = Path(os.environ["POSTGRES_BIN_DIR"])
    with tempfile.TemporaryDirectory() as data:
        options = {"cwd": data}
        if os.geteuid() == 0:  # PostgreSQL refuses to run as root.
            shutil.chown(data, "postgres")
            options["user"] = "postgres"
        run(programs / "initdb", "--no-sync", "--auth=trust", "--username=postgres", data, stdin="", **options)
        listen = ("-h", "127.0.0.1", "-p", str(PORT + DATABASE), "-k", "")
        with Process(log, programs / "postgres", "-D", data, *listen, "--wal_level=logical", **options) as server:
            server.until("PostgreSQL", lambda: attempt(*PSQL, "select").returncode == 0)
            yield
            server.stop()


def rest(path: str, body: object = None) -> Any:
    """Gets or puts. Returns None while the worker can't answer."""
    request = urllib.request.Request(f"http://{address(REST)}{path}", headers={"Content-Type": "application/json"})
    if body is not None:
        request.method, request.data = "PUT", json.dumps(body).encode()
    try:
        with urllib.request.urlopen(request, timeout=60) as answer:
            return json.load(answer)
    except OSError:
        return None


def start_worker(trial: Trial, more: dict[str, object]) -> Process:
    client = trial.server.java_settings()
    settings = {
        **client,
        **{f"{role}.{name}": value for role in ("producer", "consumer", "admin") for name, value in client.items()},
        "group.id": trial.name,
        "listeners": f"http://{address(REST)}",
        "plugin.path": TOOLS / "plugins",
        "plugin.discovery": "service_load",
        "offset.flush.interval.ms": 500,
        "offset.storage.partitions": 2,
        "status.storage.partitions": 2,
    }
    for part in "key", "value":
        settings[f"{part}.converter"] = "org.apache.kafka.connect.json.JsonConverter"
        settings[f"{part}.converter.schemas.enable"] = "false"
    for store in "config", "offset", "status":
        settings[f"{store}.storage.topic"] = f"{trial.name}-{store}"
        settings[f"{store}.storage.replication.factor"] = 1
    file = trial.properties("worker", settings | more)
    return Process(trial.folder / "worker.log", *java("org.apache.kafka.connect.cli.ConnectDistributed", file))


def connector(trial: Trial) -> dict[str, object]:
    return {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "database.hostname": "127.0.0.1",
        "database.port": PORT + DATABASE,
        "database.user": "postgres",
        "database.dbname": "postgres",
        "plugin.name": "pgoutput",
        "topic.prefix": trial.name,
    }


def check(trial: Trial) -> None:
    def changes() -> list[str]:
        records = (line.split("\t") for line in trial.records("connect.public.users", "%k\t%s"))
        return [f"{'tombstone' if v == 'NULL' else json.loads(v)['op']} {json.loads(k)['id']}" for k, v in records]

    def expect(what: str, expected: list[str]) -> None:
        start = len(seen)
        worker.until(what, lambda: len(changes()) >= start + len(expected))
        seen[:] = changes()
        trial.expect(what, seen[start:], expected)

    seen: list[str] = []
    with postgres(trial.folder / "postgres.log"), start_worker(trial, {}) as worker:
        run(*PSQL, "create table users (id int primary key, name text); insert into users values (1, 'a'), (2, 'b')")
        worker.until("the connector", lambda: rest("/connectors/users/config", connector(trial)))
        expect("the snapshot", ["r 1", "r 2"])
        run(*PSQL, "insert into users values (3, 'c'); update users set name = 'z' where id = 1")
        run(*PSQL, "delete from users where id = 2")
        expect("changes", ["c 3", "u 1", "d 2", "tombstone 2"])
        worker.stop()
        run(*PSQL, "insert into users values (4, 'd')")
        # The worker has no state of its own: the connector and its position come from the compacted topics.
        worker.start()
        expect("changes after a restart", ["c 4"])
