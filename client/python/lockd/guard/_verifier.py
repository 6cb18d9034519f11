"""Checks tokens with the cluster, in queries that concurrent callers share."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator
from typing import Protocol

from .. import _threads
from .._async import AsyncClient
from .._blocking import Client
from .._loop import wait_for_future
from ._token import StaleToken

# The seconds for which a query waits for the previous one, so that a distant cluster does not cost
# a request two round trips.
_MAX_DELAY = 0.005
# The seconds after which a caller queries on its own. The caller that runs the shared query may be
# in a stopped event loop, or in the parent of a forked process.
_MAX_SHARED_WAIT = 1


class BlockingVerifier(Protocol):
    def valid_tokens(self, name: str, tokens: Iterable[int]) -> list[int]: ...


class AsyncVerifier(Protocol):
    async def valid_tokens(self, name: str, tokens: Iterable[int]) -> list[int]: ...


class _Query:
    """Checks the tokens of one or more callers. The first of them runs it."""

    def __init__(self) -> None:
        self.tokens: set[int] = set()
        self.has_started = False
        self.valid: set[int] | None = None  # None unless the query has succeeded
        self.done = _threads.Future[None]()


class SharedQueries:
    """Lets the callers that arrive during a query for their lock share the next one.

    They cannot use the running query, whose result may predate a grant or a release that they have
    seen. If a shared query fails or is canceled, each of its other callers queries on its own.
    """

    def __init__(self) -> None:
        self._mutex = _threads.new_mutex()  # guards _latest, and the queries until they have started
        self._latest: dict[str, _Query] = {}  # the newest unfinished query for each lock

    def verify(self, client: BlockingVerifier, name: str, token: int) -> None:
        """Raise StaleToken unless the token holds the lock at some time during the call."""
        valid = self._share(client, name, token) if _is_shareable(client) else None
        _check_held(name, token, client.valid_tokens(name, [token]) if valid is None else valid)

    def _share(self, client: BlockingVerifier, name: str, token: int) -> set[int] | None:
        with self._joined(name, token) as (query, previous):
            if query is previous:  # another caller runs it
                _threads.wait(query.done, _MAX_SHARED_WAIT)
            else:
                if previous:
                    _threads.wait(previous.done, _MAX_DELAY)
                query.valid = set(client.valid_tokens(name, self._start(query)))
        return query.valid

    async def verify_async(self, client: AsyncVerifier, name: str, token: int) -> None:
        valid = await self._share_async(client, name, token) if _is_shareable(client) else None
        _check_held(name, token, await client.valid_tokens(name, [token]) if valid is None else valid)

    async def _share_async(self, client: AsyncVerifier, name: str, token: int) -> set[int] | None:
        with self._joined(name, token) as (query, previous):
            if query is previous:
                await wait_for_future(query.done, _MAX_SHARED_WAIT)
            else:
                if previous:
                    await wait_for_future(previous.done, _MAX_DELAY)
                query.valid = set(await client.valid_tokens(name, self._start(query)))
        return query.valid

    @contextlib.contextmanager
    def _joined(self, name: str, token: int) -> Iterator[tuple[_Query, _Query | None]]:
        """Yield a query that has not started, and the newest one before.

        If the two differ, the caller must run the first.
        """
        with self._mutex:
            query = previous = self._latest.get(name)
            if not query or query.has_started:
                query = self._latest[name] = _Query()
            query.tokens.add(token)
        try:
            yield query, previous
        finally:
            with self._mutex:  # no later caller waits for a query that is overdue
                if self._latest.get(name) is query:
                    del self._latest[name]
            if query is not previous:
                query.done.set_result(None)

    def _start(self, query: _Query) -> list[int]:
        with self._mutex:
            query.has_started = True
            return list(query.tokens)


def _is_shareable(client: BlockingVerifier | AsyncVerifier) -> bool:
    """Return False for a wrapper, whose result may depend on the caller, such as on its tenant."""
    return getattr(client.valid_tokens, "__func__", None) in (Client.valid_tokens, AsyncClient.valid_tokens)


def _check_held(name: str, token: int, valid: Iterable[int]) -> None:
    if token not in valid:
        raise StaleToken(f"stale token: {token} does not hold the lock {name!r}")
