"""What the tests share."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from itertools import count
from pathlib import Path

import pytest

import quorate
from cluster import Cluster


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster that stays up."""
    cluster = Cluster(tmp_path_factory.mktemp("nodes"), base_port=23041)
    cluster.start(1, 2, 3)
    cluster.wait_for_features()
    yield cluster
    cluster.end(*cluster.nodes)


@pytest.fixture
def mortal(tmp_path: Path) -> Iterator[Cluster]:
    """A cluster whose nodes the test may end."""
    cluster = Cluster(tmp_path, base_port=23051)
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
    with socket.create_server(("127.0.0.1", 23499), backlog=128):
        yield "127.0.0.1:23499"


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
