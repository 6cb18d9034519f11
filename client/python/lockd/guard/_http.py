"""The fencing headers, and the WSGI and ASGI middleware that checks them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator, MutableMapping
from contextlib import AbstractAsyncContextManager, AbstractContextManager, AsyncExitStack, ExitStack
from http import HTTPStatus
from typing import Any, Protocol

from ..errors import Error, Invalid
from ._token import StaleToken, check_hold, check_token, parse_token

TOKEN_HEADER = "Lockd-Token"
FLOOR_HEADER = "Lockd-Floor"

# A WSGI environment or an ASGI scope.
Request = MutableMapping[str, Any]
Exempt = Callable[[Request], bool]
WSGIApp = Callable[[Any, Any], Iterable[bytes]]
ASGIApp = Callable[[Any, Any, Any], Awaitable[None]]


class _Hold(Protocol):
    @property
    def token(self) -> int: ...

    @property
    def floor(self) -> int: ...


def headers(hold: _Hold) -> dict[str, str]:
    """Return the headers that identify a lock or lease in an outgoing request."""
    # The receiver would replace an unknown floor of 0 with the token, and reject other readers.
    token, floor = check_hold(hold.token, check_token(hold.floor, "floor") or min(check_token(hold.token), 1))
    return {TOKEN_HEADER: str(token), FLOOR_HEADER: str(floor)}


class _BadHeader(Error):
    def __init__(self, status: HTTPStatus, message: str) -> None:
        super().__init__(message)
        self.status = status


def _parse_headers(token_text: str, floor_text: str) -> tuple[int, int]:
    if not token_text:
        raise _BadHeader(
            HTTPStatus.PRECONDITION_REQUIRED, f"missing header {TOKEN_HEADER}: this request requires a lock"
        )
    token = parse_token(token_text)
    if token is None:
        raise _BadHeader(HTTPStatus.BAD_REQUEST, f"invalid header {TOKEN_HEADER}: must be a number")
    floor = parse_token(floor_text) if floor_text else token
    if floor is None or floor > token:
        raise _BadHeader(
            HTTPStatus.BAD_REQUEST, f"invalid header {FLOOR_HEADER}: must be a number no greater than the token"
        )
    return token, floor


def _error_response(error: Error) -> tuple[HTTPStatus, list[tuple[str, str]], bytes]:
    status = HTTPStatus.PRECONDITION_FAILED if isinstance(error, StaleToken) else HTTPStatus.SERVICE_UNAVAILABLE
    if isinstance(error, _BadHeader):
        status = error.status
    elif isinstance(error, Invalid):  # the name of the lock, which can come from the URL
        status = HTTPStatus.BAD_REQUEST
    body = f"{error}\n".encode(errors="replace")
    fields = [
        ("content-type", "text/plain; charset=utf-8"),
        ("content-length", str(len(body))),
        ("x-content-type-options", "nosniff"),
    ]
    return status, fields, body


class _Body:
    """A WSGI response body that leaves the guard when the server closes it.

    An application can be a generator, which does its work while the server iterates.
    """

    def __init__(self, body: Iterable[bytes], cleanup: ExitStack) -> None:
        self._body = body
        self.close = cleanup.close

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._body)


def wrap_wsgi(
    app: WSGIApp, enter: Callable[[Request, int, int], AbstractContextManager[object]], exempt: Exempt | None
) -> WSGIApp:
    """Return an application that runs app inside enter(environ, token, floor)."""

    def guarded(environ: Request, start_response: Callable[..., object]) -> Iterable[bytes]:
        if exempt and exempt(environ):
            return app(environ, start_response)
        with ExitStack() as stack:
            try:
                hold = _parse_headers(environ.get("HTTP_LOCKD_TOKEN", ""), environ.get("HTTP_LOCKD_FLOOR", ""))
                stack.enter_context(enter(environ, *hold))
            except Error as error:
                status, fields, message = _error_response(error)
                start_response(f"{status.value} {status.phrase}", fields)
                return [message]
            body = app(environ, start_response)
            if type(body) is list:  # The work is complete, so a slow client need not block others.
                return body
            if hasattr(body, "close"):
                stack.callback(body.close)
            return _Body(body, stack.pop_all())

    return guarded


def wrap_asgi(
    app: ASGIApp, enter: Callable[[Request, int, int], AbstractAsyncContextManager[object]], exempt: Exempt | None
) -> ASGIApp:
    """Return an application that runs app inside enter(scope, token, floor)."""

    async def guarded(scope: Request, receive: object, send: Callable[[Request], Awaitable[None]]) -> None:
        if scope["type"] == "lifespan" or (exempt and exempt(scope)):
            await app(scope, receive, send)
            return
        if scope["type"] != "http":
            # A WebSocket would outlive the check of its token.
            await send({"type": "websocket.close"})
            return
        async with AsyncExitStack() as stack:
            try:
                hold = _parse_headers(_asgi_header(scope, TOKEN_HEADER), _asgi_header(scope, FLOOR_HEADER))
                await stack.enter_async_context(enter(scope, *hold))
            except Error as error:
                status, fields, message = _error_response(error)
                encoded = [(name.encode(), value.encode()) for name, value in fields]
                await send({"type": "http.response.start", "status": status.value, "headers": encoded})
                await send({"type": "http.response.body", "body": message})
                return
            await app(scope, receive, send)

    return guarded


def _asgi_header(scope: Request, name: str) -> str:
    key = name.lower().encode()
    return b",".join(value for field, value in scope["headers"] if field.lower() == key).decode("latin-1")
