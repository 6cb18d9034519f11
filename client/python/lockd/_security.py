"""TLS settings and credentials. Their files are reread for every new connection."""

from __future__ import annotations

import codecs
import contextlib
import datetime
import functools
import os
import re
import ssl
import stat
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Generic, NamedTuple, Optional, TypeVar, Union, cast

from . import _arguments, _clock
from ._log import log
from .errors import Invalid, invalid, wrong_type

T = TypeVar("T")
FilePath = Union[str, "os.PathLike[str]"]
Secrets = tuple[Optional[ssl.SSLContext], Optional[bytes]]  # the TLS context and the credential

_TRUE_TEXT = ("1", "t", "true", "y", "yes", "on")
_FALSE_TEXT = ("0", "f", "false", "n", "no", "off")
_MAX_CREDENTIAL_SIZE = 8192
# For this many seconds after a file changes, it may be incomplete or ahead of the nodes.
_SETTLING_TIME = 5


def getenv(name: str) -> str | None:
    return os.environ.get(name, "").strip() or None


class _File(NamedTuple):
    """A file and the argument or variable that names it."""

    setting: str
    path: Path

    @classmethod
    def find(cls, argument: str, value: FilePath | None, variable: str) -> _File | None:
        if value is not None and not isinstance(value, (str, os.PathLike)):
            raise wrong_type(f"{argument} must be a path, not {type(value).__name__}")
        setting, path = (argument, os.fspath(value)) if value else (variable, getenv(variable))
        if path and "-----BEGIN" in path:  # the error must not quote a private key
            raise invalid(f"{setting} must be the path of a PEM file, not its contents")
        # The path must survive a change of directory. Symbolic links are not resolved, because
        # Kubernetes updates a secret by replacing one.
        return cls(setting, Path(path).absolute()) if path else None

    def __str__(self) -> str:
        return f"{self.setting}={self.path}"

    def snapshot(self) -> bytes | None:
        """Return the contents, or None if the file is unreadable or is a pipe or device."""
        try:
            return self.path.read_bytes() if stat.S_ISREG(self.path.stat().st_mode) else None
        except OSError:
            return None


class _Reloading(Generic[T]):
    """A value that is loaded from files, and loaded again when their contents change.

    The argument of load is whether the call is a reload. If a reload raises Invalid, the previous
    value stays in use. load must not be a closure, because programs pickle unused clients.
    """

    def __init__(self, files: list[_File], load: Callable[[bool], T]) -> None:
        self.changed_at = -float("inf")
        self._load, self._error = load, ""
        self._contents = [file.snapshot() for file in files]
        self.value = load(False)
        # A pipe, such as a shell's process substitution, can be read only once.
        self.files = [] if None in self._contents else files

    def refresh(self) -> bool:
        """Reload the value if necessary, and return whether it was replaced."""
        contents = [file.snapshot() for file in self.files]
        if not self.files or contents == self._contents:
            self._error = ""
            return False
        try:
            self.value = self._load(True)
        except Invalid as error:
            if error.text != self._error:
                log.warning("cannot reload %s; using the previous contents", error.text)
            self._error = error.text
            return False
        self._contents, self._error, self.changed_at = contents, "", _clock.monotonic()
        return True


class _TLS(NamedTuple):
    context: ssl.SSLContext | None
    validity: tuple[datetime.datetime, datetime.datetime] | None = None  # of the client certificate


class Security:
    """The TLS context and the credential of a client.

    The arguments have the same meaning as those of Client, and tls_required is whether an
    endpoint's scheme selects TLS. The constructor raises Invalid if a file cannot be loaded. Later
    failures are logged.
    """

    def __init__(
        self,
        *,
        tls: ssl.SSLContext | bool | None = None,
        server_name: str | None = None,
        credential: str | bytes | None = None,
        ca_file: FilePath | None = None,
        cert_file: FilePath | None = None,
        key_file: FilePath | None = None,
        credential_file: FilePath | None = None,
        insecure: bool | None = None,
        tls_required: bool = False,
    ) -> None:
        if tls_required and tls is False:
            raise invalid("tls=False cannot be combined with a tls:// or https:// endpoint")
        self._certificate: _File | None = None
        self._tls = self._read_tls(True if tls_required and tls is None else tls, ca_file, cert_file, key_file)
        if server_name is not None:
            server_name = _arguments.text("server_name", server_name)
        self.server_name = server_name or getenv("LOCKD_SERVER_NAME")
        self._credential = _read_credential(credential, credential_file)
        insecure = _is_true("LOCKD_INSECURE") if insecure is None else _arguments.flag("insecure", insecure)
        has_credential = bool(self._credential.value or self._credential.files)  # an empty file can be filled later
        # Whether the credential would cross a network in plaintext at any address but loopback.
        self.loopback_only = has_credential and not self._tls.value.context and not insecure

    @property
    def has_files(self) -> bool:
        return bool(self._tls.files or self._credential.files)

    @property
    def current(self) -> Secrets:
        return self._tls.value.context, self._credential.value

    def load(self) -> Secrets:
        """Reread the files, which can block, and return the settings for a new connection."""
        if self._tls.refresh():
            log.info("reloaded the TLS certificates")
        if self._credential.refresh():
            log.info("reloaded the credential")
        return self.current

    def is_settling(self) -> bool:
        """Return whether a file changed so recently that a rejection may be temporary."""
        return _clock.monotonic() - max(self._tls.changed_at, self._credential.changed_at) < _SETTLING_TIME

    def certificate_problem(self) -> str:
        """Describe why the client certificate is not valid now, or return an empty string."""
        if validity := self._tls.value.validity:
            (start, end), now = validity, datetime.datetime.now(datetime.timezone.utc)
            if now > end:
                return f"the client certificate {self._certificate} expired at {end:%Y-%m-%dT%H:%M:%SZ}"
            if now < start:
                return f"the client certificate {self._certificate} is not valid before {start:%Y-%m-%dT%H:%M:%SZ}"
        return ""

    def rejection_hint(self) -> str:
        """Name the setting whose absence may have made a node end the handshake, if any."""
        if not self._tls.value.context:
            return " (if the node uses TLS, set LOCKD_CACERT or ca_file)"
        if self._certificate:
            return ""
        return " (if the node requires a client certificate, set LOCKD_CERT and LOCKD_KEY, or cert_file and key_file)"

    def _read_tls(
        self, tls: object, ca_file: FilePath | None, cert_file: FilePath | None, key_file: FilePath | None
    ) -> _Reloading[_TLS]:
        # isinstance would not recognize a context that was created before gevent patched ssl.
        context = cast(ssl.SSLContext, tls) if hasattr(tls, "wrap_bio") else None
        enabled = not context and _arguments.flag("tls", tls, "for a CA certificate, use ca_file")
        if context or tls is False:
            if ca_file or cert_file or key_file:
                raise invalid("ca_file, cert_file and key_file cannot be combined with tls=False or an ssl.SSLContext")
            return _Reloading([], functools.partial(_fixed_tls, context))
        ca = _File.find("ca_file", ca_file, "LOCKD_CACERT")
        certificate = self._certificate = _File.find("cert_file", cert_file, "LOCKD_CERT")
        key = _File.find("key_file", key_file, "LOCKD_KEY")
        if key and not certificate:
            raise invalid(f"{key.setting} requires a certificate (set cert_file or LOCKD_CERT)")
        if not (enabled or ca or certificate or _is_true("LOCKD_TLS")):
            return _Reloading([], functools.partial(_fixed_tls, None))
        files = [file for file in (ca, certificate, key) if file]
        return _Reloading(files, functools.partial(_load_tls, ca, certificate, key))


def _is_true(name: str) -> bool:
    value = (getenv(name) or "false").lower()
    if value in _TRUE_TEXT:
        return True
    if value in _FALSE_TEXT:
        return False
    raise invalid(f"invalid value {value!r} for {name}: expected true or false")


def _fixed_tls(context: ssl.SSLContext | None, _reload: bool) -> _TLS:
    return _TLS(context)


def _load_tls(ca: _File | None, certificate: _File | None, key: _File | None, reload: bool) -> _TLS:
    try:
        with _pem_path(ca) as path:
            context = ssl.create_default_context(cafile=path)
    except OSError as error:
        raise invalid(f"{ca}: {error}") from error
    # Python 3.13 sets this flag, which rejects CA certificates without a keyUsage extension.
    # OpenSSL generates such certificates, and the nodes accept them.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if not certificate:
        return _TLS(context)
    try:
        # Without a password, OpenSSL prompts for one, and the reload would never finish.
        with _pem_path(certificate) as cert_path, _pem_path(key) as key_path:
            context.load_cert_chain(cert_path or "", key_path, "" if reload else None)
    except OSError as error:
        raise invalid(f"{certificate} with {key or 'no key file'}: {error}") from error
    return _TLS(context, _read_validity(_repair_pem(certificate.snapshot() or b"")))


def _to_utf8(data: bytes) -> bytes:
    """Remove a byte order mark, and convert the UTF-16 that Windows PowerShell writes."""
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        with contextlib.suppress(UnicodeError):
            return data.decode("utf-16").encode()
    return data.removeprefix(codecs.BOM_UTF8)


def _repair_pem(data: bytes) -> bytes:
    """Undo the damage of concatenating and pasting, which makes OpenSSL skip or reject blocks."""
    data = re.sub(rb"\r\n?", b"\n", _to_utf8(data).replace(codecs.BOM_UTF8, b""))
    return re.sub(rb"(?m)^(?:[ \t]|\xc2\xa0)+", b"", data.replace(b"----------BEGIN ", b"-----\n-----BEGIN "))


@contextlib.contextmanager
def _pem_path(file: _File | None) -> Iterator[str | None]:
    """Yield the path of a PEM file, or of a repaired copy.

    The ssl module reads keys only from files. The copy must not reach a disk, so it requires
    os.memfd_create, which only Linux builds of Python have, and not those of conda-forge.
    """
    data = (file and file.snapshot()) or b""
    if (repaired := _repair_pem(data)) == data.replace(b"\r\n", b"\n") or not hasattr(os, "memfd_create"):
        yield str(file.path) if file else None
        return
    with open(os.memfd_create("lockd"), "wb", buffering=0) as copy:
        copy.write(repaired)
        yield f"/proc/self/fd/{copy.fileno()}"


def _read_credential(value: str | bytes | None, path: FilePath | None) -> _Reloading[bytes | None]:
    if not isinstance(value, (str, bytes, bytearray, memoryview, type(None))):
        raise wrong_type(f"credential must be a str or bytes, not {type(value).__name__}")
    if value is not None and path:
        raise invalid("credential and credential_file are mutually exclusive")
    file = _File.find("credential_file", path, "LOCKD_CREDENTIAL_FILE") if value is None else None
    return _Reloading([file] if file else [], functools.partial(_load_credential, value, file))


def _load_credential(value: str | bytes | None, file: _File | None, reload: bool) -> bytes | None:
    credential = value.strip().encode() if isinstance(value, str) else value
    if file:
        try:
            credential = _to_utf8(file.path.read_bytes()).strip()
        except OSError as error:
            raise invalid(f"{file}: {error.strerror}") from error
        if reload and not credential:
            raise invalid(f"{file}: the file is empty")
    if len(credential or b"") > _MAX_CREDENTIAL_SIZE:
        raise invalid(f"{f'{file}: ' if file else ''}credential is longer than {_MAX_CREDENTIAL_SIZE} bytes")
    return credential


def _read_validity(pem: bytes) -> tuple[datetime.datetime, datetime.datetime] | None:
    """Return the validity period of the first certificate in pem (RFC 5280, section 4.1), or None.

    The ssl module decodes only a peer's certificate.
    """
    if not (block := re.search(rb"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", pem, re.DOTALL)):
        return None
    try:
        (certificate,) = _split_der(ssl.PEM_cert_to_DER_cert(block[0].decode()))
        fields = _split_der(_split_der(certificate[1])[0][1])
        # The validity is the third SEQUENCE, after the signature algorithm and the issuer.
        validity = [body for tag, body in fields if tag == 0x30][2]
        start, end = (_parse_time(body.decode()) for _, body in _split_der(validity))
    except (ValueError, IndexError):
        return None
    return start, end


def _split_der(data: bytes) -> list[tuple[int, bytes]]:
    """Return the tag and contents of each DER value in data."""
    values = []
    while data:
        start, length = 2, data[1]
        if length & 0x80:
            start += length & 0x7F
            length = int.from_bytes(data[2:start], "big")
        values.append((data[0], data[start : start + length]))
        data = data[start + length :]
    return values


def _parse_time(text: str) -> datetime.datetime:
    if len(text) == len("YYMMDDHHMMSSZ"):
        text = ("20" if text < "50" else "19") + text
    fields = (int(text[i : i + 2]) for i in range(4, 14, 2))
    month, day, hour, minute, second = fields
    return datetime.datetime(int(text[:4]), month, day, hour, minute, second, tzinfo=datetime.timezone.utc)
