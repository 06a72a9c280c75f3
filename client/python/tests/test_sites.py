"""A client that is given two sites."""

from __future__ import annotations

from pathlib import Path

import pytest

import quorate
from cluster import NOWHERE, Cluster, MortalCluster


def test_a_client_follows_a_switch(cluster: Cluster, mortal: MortalCluster, tmp_path: Path) -> None:
    profile = tmp_path / "old.toml"
    profile.write_text(f"endpoints = {mortal.endpoints}")
    at_new = ["dr", "--no-env", "--endpoints", ",".join(cluster.endpoints), "--timeout", "1m"]
    with quorate.sync.connect(mortal.endpoints, other_sites=[quorate.Site(cluster.endpoints)], timeout=60) as client:
        client.create_log("moving")
        client.append("moving", "before")
        mortal.run("mirror", "create", *at_new, "--from", str(profile), "--logs", "moving")
        mortal.run("mirror", "switch", *at_new, "--from", str(profile))
        mortal.end(1, 2, 3)
        client.append("moving", "after")
        assert [record.value for record in client.read("moving")] == [b"before", b"after"]


def test_mistakes_in_other_sites_are_named() -> None:
    with pytest.raises(TypeError, match=r"quorate\.Site"):
        quorate.sync.connect(NOWHERE, other_sites=[NOWHERE])  # type: ignore[list-item]
    with pytest.raises(quorate.Invalid, match="the other site"):
        quorate.sync.connect(NOWHERE, other_sites=[quorate.Site()])
