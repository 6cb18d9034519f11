"""Client configuration, read from constructor arguments and environment variables."""

from __future__ import annotations

import os
import re
import ssl
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

from . import wire
from ._identity import default_identity, default_program, host_name
from .errors import invalid

_ENDPOINT = re.compile(r"(?:\[(?P<ipv6>[^\s\]]+)\]|(?P<host>[^\s/\[\]]+?))(?::(?P<port>[0-9]{1,5}))?")
_DEFAULT_PORT = 7400


@dataclass(frozen=True)
class Config:
    """Validated client settings."""

    endpoints: list[str]
    ttl: int  # nanoseconds
    grace: int  # nanoseconds
    identity: str | None  # None selects the default, which changes in a forked child
    timeout: float  # seconds
    tls: ssl.SSLContext | None = None
    server_name: str | None = None
    credential: bytes | None = field(default=None, repr=False)
    program: str | None = None  # None selects the default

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

    def metadata(self, trace: bytes | None = None) -> bytes:
        identity, program = self.identity or default_identity(), self.program or default_program()
        return wire.pack([identity, host_name(), os.getpid(), trace, program])


def parse_endpoint(endpoint: str) -> tuple[str, int]:
    match = _ENDPOINT.fullmatch(endpoint)
    if match and (match["host"] or "").count(":") != 1:
        port = int(match["port"] or _DEFAULT_PORT)
        if 0 < port < 1 << 16:
            return match["ipv6"] or match["host"], port
    raise invalid(f"invalid endpoint {endpoint!r}: expected HOST:PORT, such as 127.0.0.1:7400 or [::1]:7400")


def getenv(name: str) -> str | None:
    return os.environ.get(name, "").strip() or None


def read_endpoints(value: str | Iterable[str] | None) -> list[str]:
    if value is None:
        value = getenv("LOCKD_ENDPOINTS") or f"127.0.0.1:{_DEFAULT_PORT}"
    endpoints = (value if isinstance(value, str) else ",".join(value)).replace(",", " ").split()
    if not endpoints:
        raise invalid("no endpoints: specify the client address of at least one node")
    for endpoint in endpoints:
        parse_endpoint(endpoint)
    return endpoints


def read_credential(value: str | bytes | None) -> bytes | None:
    if value is None and (file := getenv("LOCKD_CREDENTIAL_FILE")):
        try:
            return Path(file).read_bytes().removeprefix(b"\xef\xbb\xbf").strip()
        except OSError as error:
            raise invalid(f"LOCKD_CREDENTIAL_FILE: {error}") from error
    return value.strip().encode() if isinstance(value, str) else value


def read_tls(value: ssl.SSLContext | bool | None) -> ssl.SSLContext | None:
    if isinstance(value, ssl.SSLContext):
        return value
    ca_file, certificate, key = getenv("LOCKD_CACERT"), getenv("LOCKD_CERT"), getenv("LOCKD_KEY")
    if value is False or not (value or ca_file or certificate or _is_true("LOCKD_TLS")):
        return None
    try:
        context = ssl.create_default_context(cafile=ca_file)
    except OSError as error:
        raise invalid(f"LOCKD_CACERT={ca_file}: {error}") from error
    # Python 3.13 sets this flag, which rejects CA certificates without a keyUsage extension.
    # OpenSSL generates such certificates, and the nodes accept them.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if certificate:
        try:
            context.load_cert_chain(certificate, key)
        except OSError as error:
            raise invalid(f"LOCKD_CERT={certificate} with LOCKD_KEY={key or ''}: {error}") from error
    return context


def _is_true(name: str) -> bool:
    value = (getenv(name) or "false").lower()
    if value not in ("1", "t", "true", "0", "f", "false"):
        raise invalid(f"invalid value {value!r} for {name}: expected true or false")
    return value in ("1", "t", "true")
