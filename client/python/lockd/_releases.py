"""Orders calls after background releases. See "Background release" in client/README.md."""

from __future__ import annotations

import asyncio
import collections
import contextvars
from collections.abc import Callable

from ._threads import Future


class _Release:
    def __init__(self) -> None:
        self.finished = False
        self.settled = asyncio.Event()  # set once all earlier releases have finished too


# The last release that was pending when the application made the current call.
_earlier: contextvars.ContextVar[_Release | None] = contextvars.ContextVar("lockd.earlier_release", default=None)


class PendingReleases:
    """The background releases of a client that are not confirmed yet."""

    # The end of the last release that has outlasted its caller's deadline. Any thread sets it.
    overdue: Future[None] | None = None

    def __init__(self) -> None:
        self._queue: collections.deque[_Release] = collections.deque()

    @property
    def pending(self) -> bool:
        return bool(self._queue)

    def add(self) -> Callable[[], None]:
        """Record a release, and return the function to call when it has finished."""
        release = _Release()
        self._queue.append(release)
        return lambda: self._finish(release)

    def begin_call(self) -> None:
        """Make the current context, and its new tasks, follow the releases that are pending now."""
        if self._queue:
            _earlier.set(self._queue[-1])

    async def join(self) -> None:
        """Wait until no release is pending."""
        while self._queue:
            await self._queue[-1].settled.wait()

    def _finish(self, release: _Release) -> None:
        release.finished = True
        while self._queue and self._queue[0].finished:
            self._queue.popleft().settled.set()


def has_earlier() -> bool:
    """Return whether a release that precedes the current call is still pending."""
    release = _earlier.get()
    return release is not None and not release.settled.is_set()


async def wait_for_earlier() -> None:
    """Wait for the releases that precede the current call."""
    if release := _earlier.get():
        await release.settled.wait()


def ignore_earlier() -> None:
    """Let the current call overtake all releases."""
    _earlier.set(None)
