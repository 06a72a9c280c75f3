"""The nodes' addresses, and the credentials to present to them."""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import NamedTuple

# The nodes that cluster/quickstart.sh starts.
_LOCAL = "127.0.0.1:7101,7102,7103"


class Site:
    """A further site for `connect`, whose arguments of the same names it takes.

    Without `ca_file`, or without credentials, it gets those of the first site.
    """

    __slots__ = ("ca_file", "certificate_file", "endpoints", "key_file", "token", "token_file")

    def __init__(
        self,
        *endpoints: str | Iterable[str],
        ca_file: str | os.PathLike[str] | None = None,
        certificate_file: str | os.PathLike[str] | None = None,
        key_file: str | os.PathLike[str] | None = None,
        token: str | None = None,
        token_file: str | os.PathLike[str] | None = None,
    ) -> None:
        self.endpoints = split(flatten(endpoints))
        self.ca_file = ca_file
        self.certificate_file = certificate_file
        self.key_file = key_file
        self.token = token
        self.token_file = token_file


class Environment(NamedTuple):
    """The settings in the variables that the command line `quorate` uses, too."""

    endpoints: str
    ca_file: str | None
    certificate_file: str | None
    key_file: str | None
    token_file: str | None


def environment() -> Environment:
    """Returns the settings of this process."""

    def variable(name: str) -> str | None:
        return os.environ.get(name, "").strip() or None

    # `quorate consume` gives its command the record's key in QUORATE_KEY, and the key file in QUORATE_KEY_FILE.
    record_key = os.environ.get("QUORATE_RECORD_KEY")
    is_record_key = record_key is not None and record_key == os.environ.get("QUORATE_KEY")
    return Environment(
        variable("QUORATE_ENDPOINTS") or _LOCAL,
        variable("QUORATE_CA"),
        variable("QUORATE_CERTIFICATE"),
        variable("QUORATE_KEY_FILE" if is_record_key else "QUORATE_KEY"),
        variable("QUORATE_TOKEN_FILE"),
    )


def flatten(arguments: Iterable[str | Iterable[str]]) -> list[str]:
    """Returns the strings among the arguments of `connect`, and those in lists."""
    found: list[str] = []
    for argument in arguments:
        several = isinstance(argument, Iterable) and not isinstance(argument, (str, bytes))
        for endpoint in argument if several else [argument]:
            if not isinstance(endpoint, str):
                raise TypeError(f"an address is a str such as 'host:7101', not {type(endpoint).__name__}")
            found.append(endpoint)
    return found


def split(endpoints: Iterable[str]) -> list[str]:
    """Splits lists with commas. What an address leaves out is as in the one before it.

    >>> split(["http://127.0.0.1:7101,7102", "node3:7101"])
    ['http://127.0.0.1:7101', 'http://127.0.0.1:7102', 'node3:7101']
    """
    found = []
    for list_ in endpoints:
        scheme, host = "", "127.0.0.1"
        for item in filter(None, (item.strip().rstrip("/") for item in list_.split(","))):
            before, separator, address = item.rpartition("://")
            scheme = before + separator or scheme
            name, colon, port = address.rpartition(":")
            if not colon and not port.isdigit():
                found.append(scheme + address)
                continue
            host = name or host
            found.append(f"{scheme}{host}:{port}")
    return found
