"""Runs the application's callbacks outside the worker thread, so they cannot delay a keepalive."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
from collections.abc import Callable, Iterator

from ._log import log
from ._request import NominationHandler, ready_at_once
from ._threads import start_callback
from .errors import wrong_type

# The event loop references tasks only weakly.
_tasks: set[asyncio.Future[object]] = set()


def check_callback(what: str, callback: Callable[..., object] | None) -> bool:
    """Raise InvalidType unless callback is a function or None, and return whether it is set."""
    if callback is not None and not callable(callback):
        raise wrong_type(f"{what} must be a function, not {type(callback).__name__}")
    return callback is not None


def run_in_thread(callback: Callable[..., object], *arguments: object) -> None:
    """Call a function in a new thread. If it is asynchronous, it gets its own event loop there."""

    def run() -> None:
        if inspect.iscoroutine(result := callback(*arguments)):
            asyncio.run(result)

    start_callback(run)


def run_in_current_loop(callback: Callable[..., object], *arguments: object) -> asyncio.Future[object] | None:
    """Call a function. If it is asynchronous, start it as a task and return the task."""
    result = callback(*arguments)
    if not inspect.isawaitable(result):
        return None
    task = asyncio.ensure_future(result)
    _tasks.add(task)
    task.add_done_callback(_tasks.remove)
    return task


def prepare_in_thread(prepare: Callable[[], object] | None) -> NominationHandler:
    """Return a handler that calls prepare in a new thread."""
    if prepare is None:
        return ready_at_once
    check_callback("prepare", prepare)
    if inspect.iscoroutinefunction(prepare):
        raise wrong_type("prepare cannot be an async function, because it runs in a thread (use AsyncClient)")

    def run(ready: Callable[[], None]) -> None:
        with _log_failure():
            prepare()
            ready()

    def handle_nomination(ready: Callable[[], None]) -> None:
        with _log_failure():  # the thread may fail to start
            start_callback(run, ready)

    return handle_nomination


@contextlib.contextmanager
def prepare_in_current_loop(prepare: Callable[[], object] | None) -> Iterator[NominationHandler]:
    """Yield a handler that calls prepare in a task. An exception in the block cancels the task."""
    if prepare is None:
        yield ready_at_once
        return
    check_callback("prepare", prepare)
    loop, failed = asyncio.get_running_loop(), False
    started: list[asyncio.Future[object] | None] = []

    async def run(ready: Callable[[], None]) -> None:
        with _log_failure():
            if inspect.isawaitable(result := prepare()):
                await result
            ready()

    def start(ready: Callable[[], None]) -> None:
        if not failed:
            started.append(run_in_current_loop(run, ready))

    def handle_nomination(ready: Callable[[], None]) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(start, ready)

    try:
        yield handle_nomination
    except BaseException:
        failed = True
        for task in filter(None, started):
            task.cancel()
        raise


@contextlib.contextmanager
def _log_failure() -> Iterator[None]:
    try:
        yield
    except Exception:
        log.exception("prepare failed, so the holder is not notified that its successor is ready")
