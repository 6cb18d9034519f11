"""Task helpers for the worker's event loop."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Iterator
from typing import Any, TypeVar

from ._grant import Grant
from ._loop import call_when_done
from .errors import Error

T = TypeVar("T")


class Tasks:
    """A set of tasks that keep running even if no caller awaits them."""

    def __init__(self) -> None:
        self._running: set[asyncio.Task[Any]] = set()

    def start(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        task = asyncio.create_task(work)
        self._running.add(task)
        task.add_done_callback(self._on_done)
        return task

    async def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Run work in a task that continues if the caller is canceled, and return its result."""
        task = self.start(work)
        await asyncio.wait([task])
        return task.result()

    def cancel(self) -> None:
        for task in self._running:
            task.cancel()

    async def join(self) -> None:
        while self._running:
            await asyncio.wait(self._running)

    def _on_done(self, task: asyncio.Task[Any]) -> None:
        self._running.remove(task)
        if not task.cancelled():
            # Ignore lockd errors, which are expected. Any exception that is not a lockd Error
            # indicates a bug, so let it propagate to the event loop, which logs it.
            with contextlib.suppress(Error):
                task.result()


class YieldOnError:
    """Lets the event loop run before an Error leaves the async with block.

    A task whose calls all fail at once could otherwise never be canceled for the loss of its lock.
    """

    async def __aenter__(self) -> None:
        pass

    async def __aexit__(self, exc_type: object, exc: object, traceback: object) -> None:
        if isinstance(exc, Error):
            await asyncio.sleep(0)


def current_task() -> asyncio.Task[Any]:
    task = asyncio.current_task()
    assert task is not None
    return task


@contextlib.contextmanager
def while_held(grant: Grant) -> Iterator[None]:
    """Cancel the with block when a hold ends, and raise the error that ended the hold."""
    task, active, interrupted = current_task(), True, False

    def interrupt() -> None:
        nonlocal interrupted
        interrupted = active and task.cancel()

    callback = call_when_done(grant.ended, interrupt)
    try:
        yield
    except asyncio.CancelledError:
        if interrupted and (error := grant.error()):
            raise error from None
        raise
    finally:
        active = False
        grant.ended.remove_done_callback(callback)


@contextlib.contextmanager
def time_limit(seconds: float | None, error: Callable[[], Error]) -> Iterator[None]:
    """Cancel the with block after a timeout, and raise the exception that error() returns.

    If the block finishes just as the timeout expires, its result is kept. asyncio.wait_for could
    discard the result in that case.
    """
    task, timed_out = current_task(), False

    def interrupt() -> None:
        nonlocal timed_out
        timed_out = task.cancel()

    timer = None if seconds is None else asyncio.get_running_loop().call_later(seconds, interrupt)
    try:
        yield
    except asyncio.CancelledError:
        if timed_out:
            raise error() from None
        raise
    finally:
        if timer:
            timer.cancel()
