"""The guard for semaphores."""

from __future__ import annotations

import inspect
import threading
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Protocol

from ..errors import invalid
from ._http import ASGIApp, Exempt, Request, WSGIApp, wrap_asgi, wrap_wsgi
from ._token import StaleToken, check_token


class _Client(Protocol):
    def valid_tokens(self, name: str, tokens: Iterable[int]) -> list[int]: ...


class _AsyncClient(Protocol):
    async def valid_tokens(self, name: str, tokens: Iterable[int]) -> list[int]: ...


class _Cache:
    """The tokens that were valid at the last query."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.tokens: set[int] = set()  # replaced, never modified
        self._mutex = threading.Lock()

    def update(self, token: int, queried: set[int], valid: list[int]) -> None:
        """Record the result of a query for token and then the tokens in queried.

        The order matters if the query takes several requests: the token that was replaced must be
        checked after its successor.
        """
        if token not in valid:
            raise StaleToken(f"stale token: {token} no longer holds {self.name!r}")
        with self._mutex:
            # If a concurrent call has admitted a new holder, it may have replaced this one.
            if self.tokens is queried:
                self.tokens = set(valid)


class Holders:
    """Protects a resource under a semaphore by verifying tokens with the cluster.

    A floor does not work for semaphores, because the holder that lost its slot need not be the
    oldest one. The cluster is queried once for each new token. Holders is safe for concurrent use.

    Args:
        client: A Client.
        name: The name of the semaphore.
    """

    def __init__(self, client: _Client, name: str) -> None:
        if inspect.iscoroutinefunction(client.valid_tokens):
            raise invalid("Holders requires a Client; use AsyncHolders with an AsyncClient")
        self._client, self._cache = client, _Cache(name)

    def admit(self, token: int | str) -> None:
        """Raise StaleToken unless the token may access the resource.

        Once a new holder has been admitted, the previous holder of its slot is rejected. An
        admitted operation must finish before another holder is admitted. Use the resource's own
        mutex to ensure that.
        """
        token, cache = check_token(token), self._cache
        while token not in (cached := cache.tokens):
            cache.update(token, cached, self._client.valid_tokens(cache.name, [token, *cached]))

    def wsgi(self, app: WSGIApp, *, exempt: Exempt | None = None) -> WSGIApp:
        """Wrap a WSGI application like Gate.wsgi. The response is 503 if the query fails."""

        @contextmanager
        def enter(_request: Request, token: int, _floor: int) -> Iterator[None]:
            self.admit(token)
            yield

        return wrap_wsgi(app, enter, exempt)


class AsyncHolders:
    """The asyncio version of Holders, for an AsyncClient."""

    def __init__(self, client: _AsyncClient, name: str) -> None:
        if not inspect.iscoroutinefunction(client.valid_tokens):
            raise invalid("AsyncHolders requires an AsyncClient; use Holders with a Client")
        self._client, self._cache = client, _Cache(name)

    async def admit(self, token: int | str) -> None:
        """Raise StaleToken unless the token may access the resource. See Holders.admit."""
        token, cache = check_token(token), self._cache
        while token not in (cached := cache.tokens):
            cache.update(token, cached, await self._client.valid_tokens(cache.name, [token, *cached]))

    def asgi(self, app: ASGIApp, *, exempt: Exempt | None = None) -> ASGIApp:
        """Wrap an ASGI application like Gate.asgi. The response is 503 if the query fails."""

        @asynccontextmanager
        async def enter(_request: Request, token: int, _floor: int) -> AsyncIterator[None]:
            await self.admit(token)
            yield

        return wrap_asgi(app, enter, exempt)
