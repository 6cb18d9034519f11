"""Small tools for the tasks of the client's own event loop."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Iterator
from typing import Any, TypeVar

from .errors import Error

T = TypeVar("T")


class Tasks:
    """Tasks that go on when nobody waits for them."""

    def __init__(self) -> None:
        self._running: set[asyncio.Task[Any]] = set()

    def start(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        task = asyncio.create_task(work)
        self._running.add(task)
        task.add_done_callback(self._ended)
        return task

    async def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Waits for the work, which goes on if the caller is cancelled."""
        task = self.start(work)
        await asyncio.wait([task])
        return task.result()

    def cancel(self) -> None:
        for task in self._running:
            task.cancel()

    async def join(self) -> None:
        while self._running:
            await asyncio.wait(self._running)

    def _ended(self, task: asyncio.Task[Any]) -> None:
        self._running.remove(task)
        if not task.cancelled():
            with contextlib.suppress(Error):  # any other error is a bug, and the loop logs it
                task.result()


def current_task() -> asyncio.Task[Any]:
    task = asyncio.current_task()
    assert task is not None
    return task


@contextlib.contextmanager
def time_limit(seconds: float | None, error: Callable[[], Error]) -> Iterator[None]:
    """Cancels the block after the seconds, and raises the error. Unlike asyncio.wait_for it never drops a result."""
    task, passed = current_task(), False

    def interrupt() -> None:
        nonlocal passed
        passed = task.cancel()

    timer = None if seconds is None else asyncio.get_running_loop().call_later(seconds, interrupt)
    try:
        yield
    except asyncio.CancelledError:
        if passed:
            raise error() from None
        raise
    finally:
        if timer:
            timer.cancel()
