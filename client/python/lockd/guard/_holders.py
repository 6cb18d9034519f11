"""The guard for semaphores."""

from __future__ import annotations

import inspect
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager

from ..errors import invalid
from ._http import ASGIApp, Exempt, Request, WSGIApp, wrap_asgi, wrap_wsgi
from ._token import check_token
from ._verifier import AsyncVerifier, BlockingVerifier, SharedQueries


class Holders:
    """Protects a resource under a semaphore by verifying tokens with the cluster.

    A floor does not work for semaphores, because the holder that lost its slot need not be the
    oldest one. Every request waits for a query that starts after it, which concurrent requests
    share. A cached result would admit a stale token after another process has served the next
    holder. Holders is safe for concurrent use.

    Args:
        client: A Client.
        name: The name of the semaphore.
    """

    def __init__(self, client: BlockingVerifier, name: str) -> None:
        if inspect.iscoroutinefunction(client.valid_tokens):
            raise invalid("Holders requires a Client; use AsyncHolders with an AsyncClient")
        self._client, self._name, self._queries = client, name, SharedQueries()

    def admit(self, token: int | str) -> None:
        """Raise StaleToken unless the token currently holds the lock.

        An admitted operation must finish before another holder is admitted. Use the resource's own
        mutex to ensure that.
        """
        self._queries.verify(self._client, self._name, check_token(token))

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
        self._client, self._name, self._queries = client, name, SharedQueries()

    async def admit(self, token: int | str) -> None:
        """Raise StaleToken unless the token currently holds the lock. See Holders.admit."""
        await self._queries.verify_async(self._client, self._name, check_token(token))

    def asgi(self, app: ASGIApp, *, exempt: Exempt | None = None) -> ASGIApp:
        """Wrap an ASGI application like Gate.asgi."""

        @asynccontextmanager
        async def enter(_request: Request, token: int, _floor: int) -> AsyncIterator[None]:
            await self.admit(token)
            yield

        return wrap_asgi(app, enter, exempt)
