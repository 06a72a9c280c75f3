"""A DNS server for services and their pods, which answers from the control plane's endpoint slices.

There are no cluster IPs and no load balancers. The name of a service resolves to its ready pods, like that of a
headless one, and so does the name in a load balancer's annotation for ExternalDNS.
"""

import pathlib
import random
import socket
import struct

from containers import HOST

from .api import Watch, in_background

DOMAIN = "svc.cluster.local"
HOST_ANNOTATION = "external-dns.alpha.kubernetes.io/hostname"
HEADER_BYTES = 12
TYPE_A = 1
CLASS_INTERNET = 1
# An authoritative response to a recursive query.
RESPONSE_FLAGS = 0x8580
NO_SUCH_NAME = 3
# A compressed name that points to the question's.
QUESTION_NAME = 0xC000 | HEADER_BYTES


def configure_resolver(file: pathlib.Path, namespace: str) -> None:
    file.write_text(f"nameserver {HOST}\nsearch {namespace}.{DOMAIN} {DOMAIN} cluster.local\noptions ndots:5\n")
    file.chmod(0o644)


class NameServer:
    def __init__(self, services: Watch, slices: Watch) -> None:
        self._services = services
        self._slices = slices
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.bind((HOST, 53))
        in_background(self._run)

    def _run(self) -> None:
        while True:
            query, sender = self._socket.recvfrom(512)
            self._socket.sendto(self._answer(query), sender)

    def _answer(self, query: bytes) -> bytes:
        labels = []
        at = HEADER_BYTES
        while length := query[at]:
            labels.append(query[at + 1 : at + 1 + length].decode().lower())
            at += 1 + length
        (record_type,) = struct.unpack_from(">H", query, at + 1)
        question = query[HEADER_BYTES : at + 5]

        addresses = self._addresses(".".join(labels))
        flags = RESPONSE_FLAGS if addresses else RESPONSE_FLAGS | NO_SUCH_NAME
        record = struct.pack(">HHHIH", QUESTION_NAME, TYPE_A, CLASS_INTERNET, 0, 4)
        records = [record + socket.inet_aton(address) for address in addresses if record_type == TYPE_A]
        return query[:2] + struct.pack(">HHHHH", flags, 1, len(records), 0, 0) + question + b"".join(records)

    def _addresses(self, name: str) -> list[str]:
        name = self._load_balancers().get(name, name)
        addresses = []
        for endpoint_slice in self._slices.all():
            metadata = endpoint_slice["metadata"]
            service = f"{metadata['labels']['kubernetes.io/service-name']}.{metadata['namespace']}.{DOMAIN}"
            for endpoint in endpoint_slice.get("endpoints") or []:
                is_named = name in (service, f"{endpoint.get('hostname')}.{service}")
                if is_named and endpoint["conditions"]["ready"]:
                    addresses += endpoint["addresses"]
        random.shuffle(addresses)
        return addresses

    def _load_balancers(self) -> dict[str, str]:
        """The name of each load balancer's service, by its name outside Kubernetes."""
        names = {}
        for service in self._services.all():
            metadata = service["metadata"]
            host = metadata.get("annotations", {}).get(HOST_ANNOTATION)
            if host and service["spec"]["type"] == "LoadBalancer":
                names[host] = f"{metadata['name']}.{metadata['namespace']}.{DOMAIN}"
        return names
