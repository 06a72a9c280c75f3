"""TLS, certificates and tokens: the steps of the manual's page about security."""

from __future__ import annotations

from pathlib import Path

import pytest

import quorate
from cluster import CLUSTER_ID, MortalCluster


@pytest.mark.nodes
def test_nodes_know_their_callers(tmp_path: Path) -> None:
    cluster = MortalCluster(tmp_path)
    certificates = tmp_path / "certificates"

    def issue(*arguments: str) -> None:
        cluster.run("cert", *arguments, "--dir", str(certificates))

    issue("init", "--cluster-id", CLUSTER_ID)
    issue("client", "root")
    for node in 1, 2, 3:
        issue("node", str(node), "--address", "node.example")
        settings = tmp_path / f"node{node}.toml"
        secured = settings.read_text()
        secured += f"""
[auth]
administrators = ["root"]
[tls]
certificate = "{certificates}/node-{node}.pem"
key = "{certificates}/node-{node}.key"
ca = "{certificates}/ca.pem"
"""
        settings.write_text(secured)
    ca, own, key = (certificates / name for name in ("ca.pem", "client-root.pem", "client-root.key"))
    cluster.start(1, 2, 3)
    try:
        connect = quorate.sync.connect
        with connect(*cluster.endpoints, timeout=60, ca_file=ca, certificate_file=own, key_file=key) as root:
            root.create_log("orders")
        as_root = ["--endpoints", ",".join(cluster.endpoints), "--ca", str(ca)]
        as_root += ["--certificate", str(own), "--key", str(key), "access"]
        cluster.run(*as_root, "add", "billing", "--allow", "append:orders")
        token = tmp_path / "token"
        token.write_text(cluster.run(*as_root, "token", "billing"))
        with connect(*cluster.endpoints, ca_file=ca, token_file=token) as billing:
            billing.append("orders", "a", expected_offset=0)
            with pytest.raises(quorate.Error) as refused:
                billing.read("orders").collect()
            assert refused.value.kind == "NOT_ALLOWED"
        with connect(*cluster.endpoints, ca_file=ca) as nobody:
            with pytest.raises(quorate.Error) as refused:
                nobody.append("orders", "b", expected_offset=1)
            assert refused.value.kind == "NOT_AUTHENTICATED"
    finally:
        cluster.end(*cluster.nodes)
