"""The guard that stores its fence in object storage."""

from __future__ import annotations

import http.client
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable
from typing import Any, NamedTuple

from ..errors import Error, invalid
from ._token import check_fence, check_token, parse_token

_FENCE_PREFIX = b"lockd-fence "
_MAX_OBJECT_BYTES = 64 << 20  # including the fence line
_MAX_CONFLICTS = 100  # per read or write
_MAX_QUOTED_BYTES = 300
_TIMEOUT = 30
_TOO_LARGE = f"the object is larger than {_MAX_OBJECT_BYTES >> 20} MiB"
_MISSING_OBJECT_HINT = (
    " (S3 also responds with 403 for a missing object unless the caller has s3:ListBucket;"
    " grant that permission or create the object first)"
)


class StoreError(Error):
    """A request to the object store failed, or the object has no valid fence."""


class _Response(NamedTuple):
    status: int
    etag: str | None
    body: bytes

    def describe(self) -> str:
        return f"status {self.status}: {self.body[:_MAX_QUOTED_BYTES].decode(errors='replace')!r}"


class Object:
    """An object in a store such as S3 that is protected by an exclusive lock.

    The store must support If-Match and If-None-Match on PUT requests. The stored object consists of
    the line "lockd-fence TOKEN" followed by the data, and has at most 64 MiB. Never delete the
    object, because that also deletes the fence. An Object is safe for concurrent use.

    Args:
        url: The address of the object. Its query string is omitted from errors.
        send: A function that signs a request and sends it like urllib.request.urlopen. The default
            sends it unsigned, with a timeout of 30 seconds.
    """

    def __init__(self, url: str, *, send: Callable[[urllib.request.Request], Any] | None = None) -> None:
        parts = urllib.parse.urlsplit(url)
        if parts.scheme not in ("http", "https") or not parts.hostname or "@" in parts.netloc:
            raise invalid("invalid object URL: expected http:// or https://, without a user or password")
        self._url, self._name, self._query = url, url.partition("?")[0], parts.query
        self._open = send or (lambda request: urllib.request.urlopen(request, timeout=_TIMEOUT))

    def read(self, token: int | str) -> bytes:
        """Store the token in the object and return the data.

        Afterward, earlier holders can no longer modify the object. A missing object is created with
        empty data. StaleToken is raised if the object contains a higher token.
        """
        return self._update(check_token(token), None)

    def write(self, token: int | str, data: bytes | str) -> None:
        """Replace the data. Text is encoded as UTF-8.

        StaleToken is raised if the object contains a higher token. After any other error, the write
        may still take effect, but never after a later holder has called read.
        """
        if not isinstance(data, (bytes, bytearray, memoryview, str)):
            raise invalid(f"invalid data type {type(data).__name__}: expected bytes or str")
        self._update(check_token(token), data.encode() if isinstance(data, str) else bytes(data))

    def _update(self, token: int, replacement: bytes | None) -> bytes:
        """Store the token and the replacement, if there is one. Return the previous data."""
        for _ in range(_MAX_CONFLICTS + 1):
            etag, fence, data = self._get()
            check_fence(self._name, token, fence)
            if replacement is None and fence == token:
                return data
            body = b"%b%d\n%b" % (_FENCE_PREFIX, token, data if replacement is None else replacement)
            if len(body) > _MAX_OBJECT_BYTES:
                raise self._error("write", _TOO_LARGE)
            condition = {"If-Match": etag} if etag else {"If-None-Match": "*"}
            response = self._send("write", {**condition, "Content-Type": "application/octet-stream"}, body)
            if response.status in (200, 201, 204):
                return data
            if response.status not in (409, 412):
                raise self._error("write", response.describe())
        raise self._error("write", f"too many concurrent modifications: {response.describe()}")

    def _get(self) -> tuple[str | None, int, bytes]:
        """Return the ETag, the fence and the data. A missing object has no ETag."""
        # Disable compression, because it can change the ETag.
        response = self._send("read", {"Accept-Encoding": "identity"}, None)
        if response.status == 404:
            return None, 0, b""
        if response.status != 200:
            raise self._error("read", response.describe() + (_MISSING_OBJECT_HINT if response.status == 403 else ""))
        if not response.etag:
            raise self._error("read", "the response has no ETag")
        line, _, data = response.body.partition(b"\n")
        fence = parse_token(line[len(_FENCE_PREFIX) :].strip().decode("latin-1"))
        if fence is None or not line.startswith(_FENCE_PREFIX):
            raise self._error("read", 'the object does not start with a fence line such as "lockd-fence 0"')
        return response.etag, fence, data

    def _send(self, operation: str, headers: dict[str, str], body: bytes | None) -> _Response:
        request = urllib.request.Request(self._url, body, headers, method="GET" if body is None else "PUT")
        try:
            try:
                response = self._open(request)
            except urllib.error.HTTPError as error:
                response = error
            with response:
                content = response.read(_MAX_OBJECT_BYTES + 1)
        except (OSError, ValueError, http.client.HTTPException) as error:
            # The cause is omitted, because its message may contain the signature.
            message = str(error).replace(f"?{self._query}", "") or type(error).__name__
            raise self._error(operation, message) from None
        # A redirect can turn a PUT into a GET, whose 200 would look like a successful write.
        moved = response.url.partition("?")[0] != request.full_url.partition("?")[0]
        if body is not None and (moved or response.status // 100 == 3):
            raise self._error(operation, "the response is a redirect; use the final URL")
        if len(content) > _MAX_OBJECT_BYTES:
            raise self._error(operation, _TOO_LARGE)
        # A read with a size limit does not report that the connection closed early.
        if len(content) < (parse_token(response.headers.get("Content-Length", "")) or 0):
            raise self._error(operation, "the response is truncated")
        return _Response(response.status, response.headers.get("ETag"), content)

    def _error(self, operation: str, detail: str) -> StoreError:
        return StoreError(f"{operation} {self._name!r}: {detail}")
