"""Task helpers for the worker's event loop."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Iterator
from typing import Any, Generic, Protocol, TypeVar

from ._grant import Grant
from ._log import warn_once
from ._loop import call_when_done, running_timers
from .errors import Error, Lost

T = TypeVar("T")


class Cancelable(Protocol):
    def cancel(self) -> object: ...


class Tasks:
    """A set of tasks that keep running even if no caller awaits them."""

    def __init__(self) -> None:
        self._running: set[Cancelable] = set()
        self._idle: asyncio.Event | None = None  # exists while join is waiting

    def start(
        self, work: Coroutine[Any, Any, T], on_done: Callable[[asyncio.Task[T]], None] | None = None
    ) -> asyncio.Task[T]:
        """Start a task. If on_done is set, it must retrieve the task's exception."""

        def finish(task: asyncio.Task[T]) -> None:
            self.remove(task)
            (on_done or report_bug)(task)

        task = asyncio.Task(work, loop=asyncio.get_running_loop())
        self._running.add(task)
        task.add_done_callback(finish)
        return task

    async def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Run work in a task that continues if the caller is canceled, and return its result."""
        done: Pending[None] = Pending()  # asyncio.wait would cost more than most work

        def on_done(task: asyncio.Task[T]) -> None:
            done.set(None)
            report_bug(task)

        task = self.start(work, on_done)
        await done.get()
        return task.result()

    def __iter__(self) -> Iterator[Cancelable]:
        return iter(self._running)

    def add(self, work: Cancelable) -> None:
        """Include work that runs in callbacks, until remove is called."""
        self._running.add(work)

    def remove(self, work: Cancelable) -> None:
        self._running.remove(work)
        if self._idle and not self._running:
            self._idle.set()
            self._idle = None

    def cancel(self) -> None:
        for work in list(self._running):
            work.cancel()

    async def join(self) -> None:
        while self._running:
            self._idle = self._idle or asyncio.Event()
            await self._idle.wait()


def report_bug(task: asyncio.Task[Any]) -> None:
    """Pass an exception to the event loop, which logs it. Errors of lockd are expected."""
    if not task.cancelled():
        with contextlib.suppress(Error):
            task.result()


class Pending(Generic[T]):
    """Passes a result or an Error from a callback to a task, which may have been canceled."""

    def __init__(self) -> None:
        self._future: asyncio.Future[T | Error] = asyncio.get_running_loop().create_future()

    def set(self, result: T | Error) -> None:
        if not self._future.done():
            self._future.set_result(result)

    async def get(self) -> T:
        result = await self._future
        if isinstance(result, Error):
            raise result
        return result


class SharedTask:
    """Runs work once for all concurrent callers, and cancels it when the last of them leaves."""

    def __init__(self, tasks: Tasks) -> None:
        self._tasks = tasks
        self._task: asyncio.Task[None] | None = None
        # A task would take linear time to remove the callback of each caller that leaves.
        self._waiters: dict[asyncio.Future[None], None] = {}

    async def run(self, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Start the work unless it is running, and wait for it."""
        task = self._task = self._task or self._tasks.start(work(), self._wake)
        waiter = task.get_loop().create_future()
        self._waiters[waiter] = None
        try:
            await waiter
        finally:
            del self._waiters[waiter]
            if not self._waiters and self._task is task:
                self._task = None
                task.cancel()
        task.result()

    def _wake(self, task: asyncio.Task[None]) -> None:
        if self._task is task:
            self._task = None
            for waiter in self._waiters:
                if not waiter.done():
                    waiter.set_result(None)
        report_bug(task)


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
def until_lost(parent: Grant) -> Iterator[None]:
    """Cancel the with block when the parent of its request is lost, and raise the loss."""
    task, active, interrupted = current_task(), True, False

    def interrupt() -> None:
        nonlocal interrupted
        if isinstance(parent.shared_error(), Lost):
            interrupted = active and task.cancel()
        elif active:
            warn_once("a request continues although its parent was released (to end it, cancel it or set a timeout)")

    callback = call_when_done(parent.ended, interrupt)
    try:
        yield
    except asyncio.CancelledError:
        if interrupted and (error := parent.error()):
            raise error from None
        raise
    finally:
        active = False
        parent.ended.remove_done_callback(callback)


class Timeout:
    """Cancels a with block after a timeout, and raises the exception that error() returns.

    If the block finishes just as the timeout expires, its result is kept. asyncio.wait_for could
    discard the result in that case.
    """

    def __init__(self, seconds: float, error: Callable[[], Error]) -> None:
        self._seconds, self._error, self._timed_out = seconds, error, False

    def __enter__(self) -> None:
        self._task = current_task()
        self._timers = running_timers()
        self._timers.start(self._seconds, self._interrupt)

    def __exit__(self, exc_type: object, exc: object, traceback: object) -> None:
        self._timers.cancel(self._interrupt)
        if self._timed_out and isinstance(exc, asyncio.CancelledError):
            raise self._error() from None

    def _interrupt(self) -> None:
        self._timed_out = self._task.cancel()


NO_LIMIT = contextlib.nullcontext()
