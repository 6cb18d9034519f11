"""Name resolution and file reads, which can hang and therefore run in their own threads."""

from __future__ import annotations

import contextlib
import functools
import socket
from collections.abc import Callable
from typing import Any, Generic, TypeVar

from . import _clock, _green
from ._log import RepeatedWarning
from ._loop import numeric_address, wait_for_future
from ._threads import Future, start_own_thread

T = TypeVar("T")

_RETRY_INTERVAL = 5  # seconds after which another thread repeats a call that has not returned
_MAX_THREADS = 4  # for each Lookup


class Lookup(Generic[T]):
    """Calls a blocking function, and falls back to its previous result if the call is slow."""

    def __init__(self, what: str, call: Callable[[], T], max_wait: float, previous: T | None = None) -> None:
        self._call, self._max_wait, self._previous = call, max_wait, previous
        self._pending: list[Future[T]] = []  # oldest first
        self._started_at = 0.0  # of the newest call
        self._warning = RepeatedWarning("%s has not finished; using the previous result")
        self._what = what

    @property
    def pending(self) -> bool:
        return bool(self._pending) and not self._pending[-1].done()

    async def get(self) -> T:
        """Return a result. Raises OSError if there is none and no thread can be started."""
        try:
            future = self._start()
        except RuntimeError as error:
            if self._previous is None:
                raise OSError(f"{self._what}: {error}") from error
            return self._previous
        if self._previous is None:
            await wait_for_future(future)
        elif not await wait_for_future(future, self._started_at + self._max_wait - _clock.monotonic()):
            self._warning.log(self._what)
            return self._previous
        return future.result()

    def _start(self) -> Future[T]:
        """Return a call that is in progress, after starting one if necessary."""
        recent = self.pending and _clock.monotonic() < self._started_at + _RETRY_INTERVAL
        self._pending = [future for future in self._pending if not future.done()]
        if not self._pending or (not recent and len(self._pending) < _MAX_THREADS):
            future: Future[T] = Future()
            start_own_thread("lockd lookup", lambda: self._run(future))
            self._pending.append(future)
            self._started_at = _clock.monotonic()
        return self._pending[-1]

    def _run(self, future: Future[T]) -> None:
        try:
            result = self._previous = self._call()
        except Exception as error:
            future.set_exception(error)
        else:
            future.set_result(result)


class Resolver:
    """Resolves names without asyncio's default executor, which the application can exhaust."""

    def __init__(self, max_wait: float) -> None:
        self._max_wait = max_wait
        self._lookups: dict[tuple[str, int], Lookup[Any]] = {}

    async def resolve(self, host: str, port: int) -> Any:
        """Return the addresses of a host, in the format of socket.getaddrinfo."""
        with contextlib.suppress(OSError):
            return numeric_address(host, port)
        if (host, port) not in self._lookups:
            call = functools.partial(_getaddrinfo, host, port)
            self._lookups[host, port] = Lookup(f"resolving {host}", call, self._max_wait)
        return await self._lookups[host, port].get()


def _getaddrinfo(host: str, port: int) -> Any:
    return _green.original("socket", "getaddrinfo")(host, port, type=socket.SOCK_STREAM)
