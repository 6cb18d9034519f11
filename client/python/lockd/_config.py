"""Client configuration, read from constructor arguments and environment variables."""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from . import wire
from ._identity import default_identity, default_program, host_name
from ._prefer import Preference
from ._security import Security, getenv
from .errors import invalid

_ENDPOINT = re.compile(r"(?:\[(?P<ipv6>[^\s\]]+)\]|(?P<host>[^\s:/\[\]]+))(?::(?P<port>[0-9]{1,5}))?")
_URL = re.compile(r"(?P<scheme>lockd|tcp|http|tls|https)://(?P<address>.*?)/*", re.IGNORECASE)
_DEFAULT_PORT = 7400


class Metadata(NamedTuple):
    """Describes this process to operators."""

    identity: str
    host: str
    pid: int
    program: str

    def encode(self, trace: bytes | None = None, candidate: bool = False) -> bytes:
        return wire.pack([self.identity, self.host, self.pid, trace, self.program, candidate])


@dataclass(frozen=True)
class Config:
    """Validated client settings."""

    endpoints: list[str]
    ttl: int  # nanoseconds
    grace: int  # nanoseconds
    identity: str | None  # None selects the default, which changes in a forked child
    timeout: float  # seconds
    security: Security = field(default_factory=lambda: Security(tls=False, credential=b""))
    program: str | None = None  # None selects the default
    prefer: Preference = "leader"

    @property
    def effective_ttl(self) -> int:
        """The minimum time, in nanoseconds, that the session survives after a KeepAlive.

        This is the TTL, or the disconnect grace period if one is set and is shorter. The grace
        period applies because the connection can close at any time.
        """
        return min(self.ttl, self.grace or self.ttl)

    @property
    def response_timeout(self) -> float:
        """The number of seconds to wait for a node to respond before trying another node."""
        return min(max(self.effective_ttl / wire.SECOND / 5, 0.2), 1)

    def metadata(self) -> Metadata:
        return Metadata(
            self.identity or default_identity(), host_name(), os.getpid(), self.program or default_program()
        )


def parse_endpoint(endpoint: str) -> tuple[str, int]:
    if "@" in endpoint:  # the error omits the text, which may contain a password
        raise invalid("invalid endpoint: expected HOST:PORT without a user name or password")
    url = _URL.fullmatch(endpoint)
    address = url["address"] if url else endpoint
    if match := _ENDPOINT.fullmatch(address):
        port = int(match["port"] or _DEFAULT_PORT)
        if 0 < port < 1 << 16:
            return match["ipv6"] or match["host"], port
    raise invalid(f"invalid endpoint {endpoint!r}: {_endpoint_advice(address)}")


def _endpoint_advice(address: str) -> str:
    host, _, port = address.rpartition(":")
    if port.isdecimal() and _is_ipv6(host):
        return f"use brackets, as in [{host}]:{port}"
    if _is_ipv6(address):
        return f"use brackets, as in [{address}]:{_DEFAULT_PORT}"
    return "expected HOST:PORT, such as 127.0.0.1:7400 or [::1]:7400"


def _is_ipv6(host: str) -> bool:
    try:
        socket.inet_pton(socket.AF_INET6, host.partition("%")[0])
    except (OSError, ValueError):
        return False
    return True


def requires_tls(endpoints: list[str]) -> bool:
    """Return whether the scheme of any endpoint selects TLS, which then applies to all nodes."""
    return any(endpoint.lower().startswith(("tls://", "https://")) for endpoint in endpoints)


def read_endpoints(value: str | Iterable[str] | None) -> list[str]:
    if value is None:
        value = getenv("LOCKD_ENDPOINTS") or f"127.0.0.1:{_DEFAULT_PORT}"
    endpoints = (value if isinstance(value, str) else ",".join(value)).replace(",", " ").split()
    if not endpoints:
        raise invalid("no endpoints: specify the client address of at least one node")
    for endpoint in endpoints:
        parse_endpoint(endpoint)
    return endpoints
