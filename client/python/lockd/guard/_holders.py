"""The guard for semaphores."""

from __future__ import annotations

import inspect
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Protocol

from ..errors import invalid
from ._http import ASGIApp, Exempt, Request, WSGIApp, wrap_asgi, wrap_wsgi
from ._token import StaleToken, check_token


class BlockingVerifier(Protocol):
    def valid_tokens(self, name: str, tokens: Iterable[int]) -> list[int]: ...


class AsyncVerifier(Protocol):
    async def valid_tokens(self, name: str, tokens: Iterable[int]) -> list[int]: ...


def check_held(name: str, token: int, valid: list[int]) -> None:
    """Raise StaleToken unless a token is among those that the cluster has confirmed."""
    if token not in valid:
        raise StaleToken(f"stale token: {token} does not hold the lock {name!r}")


class Holders:
    """Protects a resource under a semaphore by verifying tokens with the cluster.

    A floor does not work for semaphores, because the holder that lost its slot need not be the
    oldest one. The cluster is queried for every request. A cached result would admit a stale token
    after another process has served the next holder. Holders is safe for concurrent use.

    Args:
        client: A Client.
        name: The name of the semaphore.
    """

    def __init__(self, client: BlockingVerifier, name: str) -> None:
        if inspect.iscoroutinefunction(client.valid_tokens):
            raise invalid("Holders requires a Client; use AsyncHolders with an AsyncClient")
        self._client, self._name = client, name

    def admit(self, token: int | str) -> None:
        """Raise StaleToken unless the token currently holds the lock.

        An admitted operation must finish before another holder is admitted. Use the resource's own
        mutex to ensure that.
        """
        token = check_token(token)
        check_held(self._name, token, self._client.valid_tokens(self._name, [token]))

    def wsgi(self, app: WSGIApp, *, exempt: Exempt | None = None) -> WSGIApp:
        """Wrap a WSGI application like Gate.wsgi."""

        @contextmanager
        def enter(_request: Request, token: int, _floor: int) -> Iterator[None]:
            self.admit(token)
            yield

        return wrap_wsgi(app, enter, exempt)


class AsyncHolders:
    """The asyncio version of Holders, for an AsyncClient."""

    def __init__(self, client: AsyncVerifier, name: str) -> None:
        if not inspect.iscoroutinefunction(client.valid_tokens):
            raise invalid("AsyncHolders requires an AsyncClient; use Holders with a Client")
        self._client, self._name = client, name

    async def admit(self, token: int | str) -> None:
        """Raise StaleToken unless the token currently holds the lock. See Holders.admit."""
        token = check_token(token)
        check_held(self._name, token, await self._client.valid_tokens(self._name, [token]))

    def asgi(self, app: ASGIApp, *, exempt: Exempt | None = None) -> ASGIApp:
        """Wrap an ASGI application like Gate.asgi."""

        @asynccontextmanager
        async def enter(_request: Request, token: int, _floor: int) -> AsyncIterator[None]:
            await self.admit(token)
            yield

        return wrap_asgi(app, enter, exempt)
