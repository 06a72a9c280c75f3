"""What the tests share."""

from __future__ import annotations

import json
import os
import socket
import subprocess
from collections.abc import Iterator
from itertools import count
from pathlib import Path

import pytest

import quorate
from cluster import Cluster, MortalCluster, program


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Marks the tests that use a cluster, also through another fixture, before `-m` selects by marks."""
    for item in items:
        if isinstance(item, pytest.Function) and {"cluster", "mortal"} & set(item.fixturenames):
            item.add_marker(pytest.mark.nodes)


@pytest.fixture(scope="session")
def cluster() -> Iterator[Cluster]:
    """A cluster that stays up."""
    command = [program("quorate"), "dev", "--nodes", "3", "--free-ports", "--output", "json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as dev:
        try:
            assert dev.stdout is not None
            endpoints = json.loads(dev.stdout.readline())["endpoints"]
            yield Cluster([endpoint.removeprefix("http://") for endpoint in endpoints])
        finally:
            dev.terminate()
    assert dev.returncode == 0


@pytest.fixture
def mortal(tmp_path: Path) -> Iterator[MortalCluster]:
    """A cluster whose nodes the test may end."""
    cluster = MortalCluster(tmp_path)
    cluster.start(1, 2, 3)
    yield cluster
    cluster.end(*cluster.nodes)


@pytest.fixture
def client(cluster: Cluster) -> Iterator[quorate.sync.Client]:
    """A client of the cluster that stays up."""
    with cluster.connect() as client:
        yield client


@pytest.fixture(scope="session")
def silent() -> Iterator[str]:
    """The address of a node that accepts connections and never answers."""
    with socket.create_server(("127.0.0.1", 0), backlog=128) as server:
        yield f"127.0.0.1:{server.getsockname()[1]}"


_numbers = count()


@pytest.fixture
def log(client: quorate.sync.Client) -> str:
    """A new log."""
    return client.create_log(f"log-{os.getpid()}-{next(_numbers)}").log.name


@pytest.fixture
def pair(client: quorate.sync.Client, log: str) -> tuple[str, str]:
    """Two new logs of one group."""
    names = f"{{{log}}}in", f"{{{log}}}out"
    for name in names:
        client.create_log(name)
    return names
