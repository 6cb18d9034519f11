"""Name resolution and file reads, which can hang and therefore run in their own threads."""

from __future__ import annotations

import contextlib
import functools
import socket
from collections.abc import Callable
from concurrent.futures import InvalidStateError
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
        self._result: Future[T] | None = None  # of whichever call returns first
        self._calls: set[object] = set()  # those that have not returned
        self._started_at = 0.0  # of the newest call
        self._warning = RepeatedWarning("%s has not finished; using the previous result")
        self._what = what

    @property
    def pending(self) -> bool:
        return self._result is not None and not self._result.done()

    async def get(self) -> T:
        """Return a result. Raises OSError if there is none and no thread can be started."""
        try:
            future = self._start()
        except RuntimeError as error:
            if self._previous is None:
                raise OSError(f"{self._what}: {error}") from error
            return self._previous
        if self._previous is None:
            while not await wait_for_future(future, _RETRY_INTERVAL):
                with contextlib.suppress(RuntimeError):
                    self._start()
        elif not await wait_for_future(future, self._started_at + self._max_wait - _clock.monotonic()):
            self._warning.log(self._what)
            return self._previous
        return future.result()

    def _start(self) -> Future[T]:
        """Return the next result, after starting a call if necessary."""
        recent = self.pending and _clock.monotonic() < self._started_at + _RETRY_INTERVAL
        if not self._result or self._result.done():
            self._result = Future()
        result, call = self._result, object()
        if not self._calls or (not recent and len(self._calls) < _MAX_THREADS):
            self._calls.add(call)
            try:
                start_own_thread("lockd lookup", lambda: self._run(call))
            except RuntimeError:
                self._calls.remove(call)
                raise
            self._started_at = _clock.monotonic()
        return result

    def _run(self, call: object) -> None:
        error: Exception | None = None
        try:
            result = self._previous = self._call()
        except Exception as failure:
            error = failure
        self._calls.remove(call)
        assert self._result
        with contextlib.suppress(InvalidStateError):  # another call was faster
            if error:
                self._result.set_exception(error)
            else:
                self._result.set_result(result)


class Resolver:
    """Resolves names without asyncio's default executor, which the application can exhaust."""

    def __init__(self, max_wait: float) -> None:
        self._max_wait = max_wait
        self._lookups: dict[tuple[str, int], Lookup[Any]] = {}

    def is_pending(self, host: str, port: int) -> bool:
        return (host, port) in self._lookups and self._lookups[host, port].pending

    async def resolve(self, host: str, port: int) -> Any:
        """Return the addresses of a host, in the format of socket.getaddrinfo."""
        with contextlib.suppress(OSError):
            return [numeric_address(host, port)]
        if (host, port) not in self._lookups:
            call = functools.partial(_getaddrinfo, host, port)
            self._lookups[host, port] = Lookup(f"resolving {host}", call, self._max_wait)
        return await self._lookups[host, port].get()


def _getaddrinfo(host: str, port: int) -> Any:
    return _green.original("socket", "getaddrinfo")(host, port, type=socket.SOCK_STREAM)
