"""The guard for exclusive and shared locks."""

from __future__ import annotations

import asyncio
import concurrent.futures
import inspect
import threading
from collections import OrderedDict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Union, cast

from .._arguments import flag
from .._durations import SECOND, Duration, nanoseconds
from ..errors import Unavailable, invalid
from ._http import ASGIApp, Exempt, Request, WSGIApp, wrap_asgi, wrap_wsgi
from ._token import check_fence, check_hold
from ._verifier import AsyncVerifier, BlockingVerifier, SharedQueries

Resource = Union[str, Callable[[Request], str]]

# The limit on the memory of a gate, which discards its fences when it has this many.
_MAX_FENCES = 100_000


class Gate:
    """Protects resources under exclusive and shared locks. For semaphores, use Holders.

    Each resource has the name of its lock. A gate verifies every token with the cluster, so it also
    rejects a stale token after a restart, or if another process has served the next holder. It also
    rejects tokens below the highest floor that it has seen, called the fence. The fence covers a
    response that arrives late.

    A gate is safe for concurrent use by threads and asyncio tasks.

    Args:
        client: A Client, which is required. For asgi and async with, it can be an AsyncClient.
    """

    def __init__(self, client: BlockingVerifier | AsyncVerifier | None = None) -> None:
        if client is None or not hasattr(client, "valid_tokens"):
            raise invalid("Gate requires a client: use Gate(client), and give each resource the name of its lock")
        self._client, self._is_async = client, inspect.iscoroutinefunction(client.valid_tokens)
        self._mutex = threading.Lock()
        self._floors: dict[str, int] = {}
        self._queues, self._queries = _Queues(), SharedQueries()

    def admit(self, resource: str, token: int | str, *, floor: int | str = 0) -> None:
        """Raise StaleToken unless the token may access the resource. It blocks during the query.

        The admitted operation must finish before one with a higher floor starts. Use serialize or
        the resource's own mutex to ensure that.

        Args:
            resource: The name of the lock that protects the resource.
            token: The fencing token of the hold.
            floor: The floor of the hold. If it is 0, the token is used, which is correct only for
                an exclusive hold.
        """
        token, floor = check_hold(token, floor)
        self._queries.verify(self._blocking_client(), _check_resource(resource), token)
        self._raise_fence(resource, token, floor)

    async def _admit_async(self, resource: str, token: int | str, floor: int | str) -> None:
        token, floor = check_hold(token, floor)
        if self._is_async:
            await self._queries.verify_async(cast(AsyncVerifier, self._client), resource, token)
        else:
            await asyncio.to_thread(self._queries.verify, self._blocking_client(), resource, token)
        self._raise_fence(resource, token, floor)

    def _blocking_client(self) -> BlockingVerifier:
        if self._is_async:
            raise invalid("a Gate with an AsyncClient supports only asgi and async with; use a Client")
        return cast(BlockingVerifier, self._client)

    def _raise_fence(self, resource: str, token: int, floor: int) -> None:
        with self._mutex:
            highest = self._floors.get(resource, 0)
            check_fence(resource, token, highest)
            if len(self._floors) >= _MAX_FENCES:
                self._floors.clear()
            self._floors[resource] = max(highest, floor)

    def serialize(
        self, resource: str, token: int | str, *, floor: int | str = 0, timeout: Duration | None = None
    ) -> GateEntry:
        """Return a context manager, for with or async with, that admits the token on entry.

        Blocks for the same resource run one at a time, so a slow write by the previous holder
        cannot complete after the next holder has read. Entering raises Unavailable after waiting
        for timeout seconds for another block, or if the cluster does not respond.
        """
        seconds = None if timeout is None else nanoseconds("timeout", timeout) / SECOND
        return GateEntry(
            self._queues,
            _check_resource(resource),
            lambda: self.admit(resource, token, floor=floor),
            lambda: self._admit_async(resource, token, floor),
            seconds,
        )

    def forget(self, resource: str) -> None:
        """Discard the fence of a resource."""
        with self._mutex:
            self._floors.pop(_check_resource(resource), None)

    def wsgi(
        self, app: WSGIApp, resource: Resource, *, serialize: bool = True, exempt: Exempt | None = None
    ) -> WSGIApp:
        """Wrap a WSGI application, so that it receives only requests with an admitted token.

        The response is 428 for a missing token, 400 for a malformed token, floor or lock name, 412
        for a stale token, and 503 if the cluster query fails.

        Args:
            app: The application.
            resource: The name of the lock, or a function that returns it for an environment.
            serialize: Run the requests for each resource one at a time. If it is false, the
                application must check the token again when it writes.
            exempt: A function that selects the requests that need no token, such as health checks.
        """
        name_of, serialize = _resolver(resource), flag("serialize", serialize)
        self._blocking_client()  # Fail at the start, instead of in every request.

        @contextmanager
        def enter(request: Request, token: int, floor: int) -> Iterator[None]:
            if serialize:
                with self.serialize(name_of(request), token, floor=floor):
                    yield
            else:
                self.admit(name_of(request), token, floor=floor)
                yield

        return wrap_wsgi(app, enter, exempt)

    def asgi(
        self, app: ASGIApp, resource: Resource, *, serialize: bool = True, exempt: Exempt | None = None
    ) -> ASGIApp:
        """Wrap an ASGI application that runs on asyncio. See wsgi for the arguments.

        The functions receive the scope. WebSocket connections are rejected unless they are exempt.
        """
        name_of, serialize = _resolver(resource), flag("serialize", serialize)

        @asynccontextmanager
        async def enter(request: Request, token: int, floor: int) -> AsyncIterator[None]:
            if serialize:
                async with self.serialize(name_of(request), token, floor=floor):
                    yield
            else:
                await self._admit_async(name_of(request), token, floor)
                yield

        return wrap_asgi(app, enter, exempt)


class _Queues:
    """A FIFO mutex for each resource, which both threads and tasks can wait for."""

    def __init__(self) -> None:
        self._mutex = threading.Lock()
        self._queues: dict[str, OrderedDict[concurrent.futures.Future[None], None]] = {}

    def join(self, resource: str) -> concurrent.futures.Future[None]:
        """Return a future that completes when the caller has the resource."""
        turn: concurrent.futures.Future[None] = concurrent.futures.Future()
        turn.set_running_or_notify_cancel()  # A canceled task must not cancel this future.
        with self._mutex:
            queue = self._queues.setdefault(resource, OrderedDict())
            queue[turn] = None
            if len(queue) == 1:
                turn.set_result(None)
        return turn

    def leave(self, resource: str, turn: concurrent.futures.Future[None]) -> None:
        """Free the resource, or stop waiting for it."""
        with self._mutex:
            queue = self._queues[resource]
            del queue[turn]
            first = next(iter(queue), None)
            if first is None:
                del self._queues[resource]
            elif not first.done():
                first.set_result(None)


class GateEntry:
    """The context manager that Gate.serialize returns."""

    def __init__(
        self,
        queues: _Queues,
        resource: str,
        admit: Callable[[], None],
        admit_async: Callable[[], Awaitable[None]],
        timeout: float | None,
    ) -> None:
        self._queues, self._resource, self._timeout = queues, resource, timeout
        self._admit, self._admit_async = admit, admit_async

    def __enter__(self) -> None:
        with self._queued() as turn:
            concurrent.futures.wait([turn], self._timeout)
            self._check_turn(turn)
            self._admit()

    async def __aenter__(self) -> None:
        with self._queued() as turn:
            if not turn.done():
                await asyncio.wait([asyncio.wrap_future(turn)], timeout=self._timeout)
            self._check_turn(turn)
            await self._admit_async()

    def __exit__(self, *_: object) -> None:
        self._queues.leave(self._resource, self._turn)

    async def __aexit__(self, *_: object) -> None:
        self.__exit__()

    def _check_turn(self, turn: concurrent.futures.Future[None]) -> None:
        if not turn.done():
            raise Unavailable(f"wait for {self._resource!r}: timed out")

    @contextmanager
    def _queued(self) -> Iterator[concurrent.futures.Future[None]]:
        """Join the queue, and leave it if the block fails."""
        turn = self._queues.join(self._resource)
        try:
            yield turn
        except BaseException:
            self._queues.leave(self._resource, turn)
            raise
        self._turn = turn


def _check_resource(resource: str) -> str:
    if not isinstance(resource, str):
        raise invalid(f"invalid resource {resource!r:.80}: expected a string")
    return resource


def _resolver(resource: Resource) -> Callable[[Request], str]:
    if callable(resource):
        return resource
    name = _check_resource(resource)
    return lambda _: name
