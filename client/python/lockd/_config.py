"""The settings of a client, from its arguments and the environment."""

from __future__ import annotations

import os
import re
import socket
import ssl
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

from . import wire
from .errors import invalid

_ENDPOINT = re.compile(r"(?:\[(?P<ipv6>[^\s\]]+)\]|(?P<host>[^\s/\[\]]+?))(?::(?P<port>[0-9]{1,5}))?")
_DEFAULT_PORT = 7400


@dataclass(frozen=True)
class Config:
    endpoints: list[str]
    ttl: int  # nanoseconds
    grace: int
    identity: str | None
    timeout: float  # seconds
    tls: ssl.SSLContext | None = None
    server_name: str | None = None
    credential: bytes | None = field(default=None, repr=False)

    @property
    def span(self) -> int:
        """How long the cluster keeps the session after a KeepAlive, whatever happens to the connection."""
        return min(self.ttl, self.grace or self.ttl)

    @property
    def patience(self) -> float:
        """The seconds that a node may be silent before another one is tried."""
        return min(max(self.span / wire.SECOND / 5, 0.2), 1)

    def metadata(self, trace: bytes | None = None) -> bytes:
        host, pid = socket.gethostname(), os.getpid()
        return wire.pack([f"{host}:{pid}" if self.identity is None else self.identity, host, pid, trace])


def host_and_port(endpoint: str) -> tuple[str, int]:
    match = _ENDPOINT.fullmatch(endpoint)
    if match and (match["host"] or "").count(":") != 1:
        port = int(match["port"] or _DEFAULT_PORT)
        if 0 < port < 1 << 16:
            return match["ipv6"] or match["host"], port
    raise invalid(f"the endpoint {endpoint!r} is not HOST:PORT, such as 127.0.0.1:7400 or [::1]:7400")


def variable(name: str) -> str | None:
    return os.environ.get(name, "").strip() or None


def read_endpoints(given: str | Iterable[str] | None) -> list[str]:
    if given is None:
        given = variable("LOCKD_ENDPOINTS") or f"127.0.0.1:{_DEFAULT_PORT}"
    endpoints = (given if isinstance(given, str) else ",".join(given)).replace(",", " ").split()
    if not endpoints:
        raise invalid("there are no endpoints: name the client port of at least one node")
    for endpoint in endpoints:
        host_and_port(endpoint)
    return endpoints


def read_credential(given: str | bytes | None) -> bytes | None:
    if given is None and (file := variable("LOCKD_CREDENTIAL_FILE")):
        try:
            return Path(file).read_bytes().removeprefix(b"\xef\xbb\xbf").strip()
        except OSError as error:
            raise invalid(f"LOCKD_CREDENTIAL_FILE: {error}") from error
    return given.strip().encode() if isinstance(given, str) else given


def read_tls(given: ssl.SSLContext | bool | None) -> ssl.SSLContext | None:
    if isinstance(given, ssl.SSLContext):
        return given
    authorities, certificate, key = variable("LOCKD_CACERT"), variable("LOCKD_CERT"), variable("LOCKD_KEY")
    if given is False or not (given or authorities or certificate or _is_true("LOCKD_TLS")):
        return None
    try:
        context = ssl.create_default_context(cafile=authorities)
    except OSError as error:
        raise invalid(f"LOCKD_CACERT={authorities}: {error}") from error
    # Python 3.13 sets this flag, and then refuses authorities without keyUsage, which openssl makes and the nodes accept.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if certificate:
        try:
            context.load_cert_chain(certificate, key)
        except OSError as error:
            raise invalid(f"LOCKD_CERT={certificate} with LOCKD_KEY={key or ''}: {error}") from error
    return context


def _is_true(name: str) -> bool:
    word = (variable(name) or "false").lower()
    if word not in ("1", "t", "true", "0", "f", "false"):
        raise invalid(f"{name} is {word!r}: say true or false")
    return word in ("1", "t", "true")
