"""A Kubernetes cluster in the caller's network, mount and process namespaces.

control_plane.py   etcd, kube-apiserver and kube-controller-manager: the real programs
api.py             calls and watches the API server
scheduler.py       stands in for the scheduler and for a provisioner of volumes
kubelet.py         stands in for the kubelets of all machines, with a worker.py for each pod
streams.py         the kubelet's port, for kubectl exec and kubectl logs
names.py           stands in for the cluster's DNS, and for load balancers
node_ports.py      stands in for kube-proxy at the machines' ports
"""

import contextlib
import dataclasses
import pathlib
from collections.abc import Iterator

from containers import Network, run

from . import control_plane, names, streams
from .api import Api, Watch
from .kubelet import Kubelet
from .node_ports import NodePorts
from .scheduler import Scheduler


@dataclasses.dataclass(frozen=True)
class Kubernetes:
    api: Api
    scheduler: Scheduler
    kubelet: Kubelet
    dir: pathlib.Path


@contextlib.contextmanager
def kubernetes(network: Network, images: pathlib.Path) -> Iterator[Kubernetes]:
    assert not run("ip", "route", "show", "default"), "the network has a route to the outside"
    api, certificate = control_plane.start(network.dir / "kubernetes")
    services = Watch(api, "/api/v1/services")
    slices = Watch(api, "/apis/discovery.k8s.io/v1/endpointslices")
    names.NameServer(services, slices)
    NodePorts(services, slices)
    # The test's own clients resolve names as a pod does.
    names.configure_resolver(network.dir / "resolv.conf", "default")
    run("mount", "--bind", str(network.dir / "resolv.conf"), "/etc/resolv.conf")

    pods = Watch(api, "/api/v1/pods")
    claims = Watch(api, "/api/v1/persistentvolumeclaims")
    scheduler = Scheduler(api, pods, claims)
    kubelet = Kubelet(api, network, images, pods, claims)
    streams.serve(certificate, kubelet.container)
    try:
        yield Kubernetes(api, scheduler, kubelet, network.dir)
    finally:
        kubelet.close()
