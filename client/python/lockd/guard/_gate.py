"""The in-memory guard for exclusive and shared locks."""

from __future__ import annotations

import asyncio
import concurrent.futures
import threading
from collections import OrderedDict
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Union

from .._arguments import flag
from .._durations import SECOND, Duration, nanoseconds
from ..errors import Unavailable, invalid
from ._http import ASGIApp, Exempt, Request, WSGIApp, wrap_asgi, wrap_wsgi
from ._token import check_fence, check_hold

Resource = Union[str, Callable[[Request], str]]


class Gate:
    """Protects resources under exclusive and shared locks. For semaphores, use Holders.

    For each resource, a gate records the highest floor that it has seen and rejects tokens below
    it. It keeps one number per resource in memory. If the check must survive a restart or cover
    several processes, store the floor with the data instead.

    A gate is safe for concurrent use by threads and asyncio tasks.
    """

    def __init__(self) -> None:
        self._mutex = threading.Lock()
        self._floors: dict[str, int] = {}
        self._queues = _Queues()

    def admit(self, resource: str, token: int | str, *, floor: int | str = 0) -> None:
        """Raise the floor of a resource, or raise StaleToken if the token is below it.

        The admitted operation must finish before one with a higher floor starts. Use serialize or
        the resource's own mutex to ensure that.

        Args:
            resource: The name of the resource.
            token: The fencing token of the hold.
            floor: The floor of the hold. If it is 0, the token is used, which is correct only for
                an exclusive hold.
        """
        token, floor = check_hold(token, floor)
        with self._mutex:
            highest = self._floors.get(_check_resource(resource), 0)
            check_fence(resource, token, highest)
            self._floors[resource] = max(highest, floor)

    def serialize(
        self, resource: str, token: int | str, *, floor: int | str = 0, timeout: Duration | None = None
    ) -> GateEntry:
        """Return a context manager, for with or async with, that admits the token on entry.

        Blocks for the same resource run one at a time, so a slow write by the previous holder
        cannot complete after the next holder has read. Entering raises Unavailable after waiting
        for timeout seconds.
        """
        seconds = None if timeout is None else nanoseconds("timeout", timeout) / SECOND
        return GateEntry(
            self._queues, _check_resource(resource), lambda: self.admit(resource, token, floor=floor), seconds
        )

    def forget(self, resource: str) -> None:
        """Discard the floor of a resource. Call it after the resource has been deleted."""
        with self._mutex:
            self._floors.pop(_check_resource(resource), None)

    def wsgi(
        self, app: WSGIApp, resource: Resource, *, serialize: bool = True, exempt: Exempt | None = None
    ) -> WSGIApp:
        """Wrap a WSGI application, so that it receives only requests with an admitted token.

        The response is 428 for a missing token, 400 for a malformed token or floor, and 412 for a
        stale token.

        Args:
            app: The application.
            resource: The name of the resource, or a function that returns it for an environment.
            serialize: Run the requests for each resource one at a time. If it is false, the
                application must check the token again when it writes.
            exempt: A function that selects the requests that need no token, such as health checks.
        """
        name_of, serialize = _resolver(resource), flag("serialize", serialize)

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
                self.admit(name_of(request), token, floor=floor)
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

    def __init__(self, queues: _Queues, resource: str, admit: Callable[[], None], timeout: float | None) -> None:
        self._queues, self._resource, self._admit, self._timeout = queues, resource, admit, timeout

    def __enter__(self) -> None:
        with self._waiting() as turn:
            concurrent.futures.wait([turn], self._timeout)

    async def __aenter__(self) -> None:
        with self._waiting() as turn:
            if not turn.done():
                await asyncio.wait([asyncio.wrap_future(turn)], timeout=self._timeout)

    def __exit__(self, *_: object) -> None:
        self._queues.leave(self._resource, self._turn)

    async def __aexit__(self, *_: object) -> None:
        self.__exit__()

    @contextmanager
    def _waiting(self) -> Iterator[concurrent.futures.Future[None]]:
        """Join the queue, and admit the token after the block has waited."""
        turn = self._queues.join(self._resource)
        try:
            yield turn
            if not turn.done():
                raise Unavailable(f"wait for {self._resource!r}: timed out")
            self._admit()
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
