"""Runs the application's callbacks outside the worker thread, so they cannot delay a keepalive."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import threading
from collections.abc import Callable, Iterator
from typing import Any

from . import _outbox, _threads
from ._body import callback_context
from ._log import log
from ._request import NominationHandler, ready_at_once
from .errors import wrong_type

# The event loop references tasks only weakly.
_tasks: set[asyncio.Future[object]] = set()
_NOTHING_TO_PREPARE = contextlib.nullcontext(ready_at_once)


class Foreign:
    """A function that refers to objects of the application.

    If a thread of lockd drops the last reference, the finalizers of those objects run elsewhere.
    """

    def __init__(self, function: Callable[..., object]) -> None:
        self._box = [function]

    def __call__(self, *arguments: Any) -> None:
        self._box[0](*arguments)

    def __del__(self) -> None:
        if _threads.is_own_thread():
            _outbox.standby.submit(self._box.clear)


def start_callback(callback: Callable[..., object], *arguments: object) -> None:
    """Run an application's callback in a new thread, which is a greenlet if threads are patched."""

    def run() -> None:
        callback(*arguments)

    def start_green_thread() -> None:
        threading.Thread(target=run, name="lockd callback", daemon=True).start()

    if _threads.spawn_in_application(start_green_thread):
        return
    try:
        _threads.start_native_thread("lockd callback", run)
    except RuntimeError:
        _outbox.standby.submit(run)


def check_callback(what: str, callback: object) -> None:
    if not callable(callback):
        raise wrong_type(f"{what} must be a function, not {type(callback).__name__}")


def with_error_parameter(callback: Callable[..., object]) -> Callable[[Any], object]:
    """Return a function that passes its argument to callback only if that accepts one."""

    def try_both(error: object) -> object:
        try:
            return callback(error)
        except TypeError:
            return callback()

    for follow_wrapped in False, True:  # a decorator may accept anything and pass it on
        try:
            signature = inspect.signature(callback, follow_wrapped=follow_wrapped)
        except (TypeError, ValueError):  # many built-in functions have no signature
            return try_both
        if not _accepts(signature):
            break
        if not _accepts(signature, None):
            return lambda _: callback()
    return callback


def _accepts(signature: inspect.Signature, *arguments: object) -> bool:
    try:
        signature.bind(*arguments)
    except TypeError:
        return False
    return True


def run_in_thread(callback: Callable[..., object], *arguments: object) -> _threads.Future[None]:
    """Call a function in a new thread, and return a future for the end of that thread's work.

    If the function is asynchronous, it gets its own event loop there.
    """
    done: _threads.Future[None] = _threads.Future()

    def run() -> None:
        try:
            if not inspect.iscoroutine(result := callback(*arguments)):
                return
            if _threads.in_event_loop():  # another greenlet of this thread is running one
                _threads.start_native_thread("lockd callback", lambda: asyncio.run(result))
            else:
                asyncio.run(result)
        finally:
            done.set_result(None)

    start_callback(run)
    return done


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

    return Foreign(lambda ready: start_callback(run, ready))


def prepare_in_current_loop(
    prepare: Callable[[], object] | None,
) -> contextlib.AbstractContextManager[NominationHandler]:
    """Yield a handler that calls prepare in a task. An exception in the block cancels the task."""
    return _NOTHING_TO_PREPARE if prepare is None else _prepare_in_task(prepare)


@contextlib.contextmanager
def _prepare_in_task(prepare: Callable[[], object]) -> Iterator[NominationHandler]:
    check_callback("prepare", prepare)
    loop, context, failed = asyncio.get_running_loop(), callback_context(), False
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
            loop.call_soon_threadsafe(start, ready, context=context)

    try:
        yield Foreign(handle_nomination)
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
