"""Starts etcd, kube-apiserver and kube-controller-manager. They exit with the caller's process namespace."""

import json
import os
import pathlib
import secrets
import subprocess

from authority import Authority
from containers import HOST, run, wait_for

from .api import PORT, Api, ApiError, in_background

ETCD = "http://127.0.0.1:26379"
ETCD_PEERS = "http://127.0.0.1:26380"
# As with kubeadm.
ISSUER = "https://kubernetes.default.svc.cluster.local"
# The others manage machines, clouds and volumes, which don't exist here.
CONTROLLERS = (
    "deployment",
    "disruption",
    "endpointslice",
    "garbagecollector",
    "job",
    "pvc-protection",
    "replicaset",
    "root-ca-cert-publisher",
    "serviceaccount",
    "statefulset",
)


def start(dir: pathlib.Path) -> tuple[Api, pathlib.Path]:
    """Points KUBECONFIG at the new cluster. Returns a client, and a folder with a certificate for this host."""
    dir.mkdir()
    authority = Authority(dir)
    certificate = authority.issue("control-plane", f"IP:{HOST}", "DNS:kubernetes.default.svc")
    signing_key = dir / "service-accounts.key"
    run("openssl", "genrsa", "-out", str(signing_key), "2048")
    token = secrets.token_hex(16)
    (dir / "tokens").write_text(f"{token},operator,operator,system:masters\n")
    kubeconfig = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [
            {
                "name": "test",
                "cluster": {"server": f"https://{HOST}:{PORT}", "certificate-authority": str(authority.certificate)},
            }
        ],
        "users": [{"name": "operator", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "operator"}}],
        "current-context": "test",
    }
    (dir / "kubeconfig").touch(0o600)
    (dir / "kubeconfig").write_text(json.dumps(kubeconfig))
    os.environ["KUBECONFIG"] = str(dir / "kubeconfig")

    _run(
        dir,
        "etcd",
        f"--data-dir={dir}/etcd",
        f"--listen-client-urls={ETCD}",
        f"--advertise-client-urls={ETCD}",
        f"--listen-peer-urls={ETCD_PEERS}",
    )
    _run(
        dir,
        "kube-apiserver",
        f"--etcd-servers={ETCD}",
        f"--bind-address={HOST}",
        f"--advertise-address={HOST}",
        f"--secure-port={PORT}",
        f"--tls-cert-file={certificate}/tls.crt",
        f"--tls-private-key-file={certificate}/tls.key",
        f"--token-auth-file={dir}/tokens",
        "--authorization-mode=RBAC",
        f"--service-account-issuer={ISSUER}",
        f"--service-account-key-file={signing_key}",
        f"--service-account-signing-key-file={signing_key}",
        "--service-cluster-ip-range=198.51.100.0/24",
        "--kubelet-preferred-address-types=InternalIP",
        # The WebSocket of kubectl exec then reaches streams.py as it is, instead of as SPDY.
        "--feature-gates=TranslateStreamCloseWebsocketRequests=false",
    )
    api = Api(authority.certificate, token)
    wait_for("the API server is ready", lambda: _is_ready(api), seconds=300, pause=1)
    _run(
        dir,
        "kube-controller-manager",
        f"--kubeconfig={dir}/kubeconfig",
        f"--controllers={','.join(CONTROLLERS)}",
        f"--root-ca-file={authority.certificate}",
        "--leader-elect=false",
        "--secure-port=0",
    )
    return api, certificate


def _run(dir: pathlib.Path, program: str, *options: str) -> None:
    def supervise() -> None:
        log = dir / f"{program}.log"
        with open(log, "w") as output:
            done = subprocess.run([program, *options], check=False, stdout=output, stderr=output)
        raise AssertionError(f"{program} has exited with {done.returncode}:\n{log.read_text()[-3000:]}")

    in_background(supervise)


def _is_ready(api: Api) -> bool:
    try:
        api.open("GET", "/readyz").close()
    except (OSError, ApiError):
        return False
    return True
