"""Threads, futures and waiting that work the same with and without gevent or eventlet.

State that the engine's thread shares with the application must use these instead of threading and
concurrent.futures, whose monkey-patched locks work only within one native thread.
"""

from __future__ import annotations

import _thread
import asyncio
import contextlib
import contextvars
import math
import os
import sys
import threading
import weakref
from collections.abc import Callable
from concurrent.futures import InvalidStateError
from types import FrameType
from typing import Any, Generic, TypeVar, cast

from . import _clock, _green

T = TypeVar("T")

# In seconds. The main thread can miss Ctrl-C or a fork in a signal handler while it sleeps. Other
# callers wake only once, because thousands of them can be waiting.
_MAX_MAIN_SLEEP, _MAX_SLEEP = 1.0, 86400.0
_UNTIL_EXIT = 86400  # seconds; unlike a bare future, a timer keeps its task from being collected

# Returns a native lock, which any thread can release.
new_lock: Callable[[], threading.Lock] = _green.original("_thread", "allocate_lock")
# The state of each native thread. The defaults avoid slow lookups of missing attributes.
_local = _green.native_local(
    marker=None,  # an object that lives as long as the thread
    started_by_lockd=False,
    may_wait=False,
)
# The markers of the running threads that lockd has started for its own work.
_own_threads: set[weakref.ref[_Marker]] = set()
# Maps a process ID to the thread or greenlet that is stopping the clients at exit.
_exiting: dict[int, Caller] = {}


def new_mutex() -> contextlib.AbstractContextManager[object]:
    """Return a reentrant native lock. Its holder must not wait or switch greenlets."""
    return cast("contextlib.AbstractContextManager[object]", vars(_thread)["RLock"]())


class Future(Generic[T]):
    """A result that any thread can set or wait for, like a concurrent.futures.Future.

    It uses atomic operations instead of a lock, so signal handlers and forked children can use it.
    """

    __slots__ = ("_callbacks", "_outcome")

    def __init__(self) -> None:
        self._outcome: dict[None, tuple[Any, BaseException | None]] = {}
        self._callbacks: list[Callable[[Future[T]], object]] = []

    def done(self) -> bool:
        return bool(self._outcome)

    def result(self) -> T:
        """Wait for the future, and return its result or raise its exception."""
        if not self._outcome and not wait(self):
            return cast(T, None)  # the thread that would complete the future no longer runs
        result: T
        result, error = self._outcome[None]
        if error:
            raise error
        return result

    def peek(self) -> T | None:
        """Return the result, or None if there is none."""
        result: T | None = self._outcome[None][0] if self._outcome else None
        return result

    def outcome(self) -> tuple[T | None, BaseException | None]:
        """Return the result and the exception of a completed future."""
        return self._outcome[None]

    def exception(self) -> BaseException | None:
        """Return the exception of a completed future, or None."""
        return self._outcome[None][1]

    def set_result(self, result: T) -> None:
        self._complete((result, None))

    def set_exception(self, error: BaseException) -> None:
        self._complete((None, error))

    def offer(self, outcome: T | BaseException) -> None:
        """Set the result or exception, unless the future is complete."""
        self._outcome.setdefault(None, (None, outcome) if isinstance(outcome, BaseException) else (outcome, None))
        if self._callbacks:
            self._run_callbacks()

    def add_done_callback(self, callback: Callable[[Future[T]], object]) -> None:
        """Call callback in the thread that completes the future, or now if it is complete."""
        self._callbacks.append(callback)
        if self._outcome:
            self._run_callbacks(own=callback)

    def remove_done_callback(self, callback: Callable[[Future[T]], object]) -> None:
        if not self._outcome:  # a failing list.remove can replace KeyboardInterrupt with its error
            try:
                self._callbacks.remove(callback)
            except ValueError:  # the callbacks have started
                pass

    def _complete(self, outcome: tuple[Any, BaseException | None]) -> None:
        if self._outcome.setdefault(None, outcome) is not outcome:
            raise InvalidStateError("the future is already complete")
        if self._callbacks:
            self._run_callbacks()

    def _run_callbacks(self, own: object = None) -> None:
        while self._callbacks:
            try:
                callback = self._callbacks.pop(0)
            except IndexError:  # another thread has taken the last one
                return
            try:
                callback(self)
            except Exception:  # the remaining callbacks and the engine must still run
                if callback is own:  # the exception can come from the caller's signal handler
                    raise
                sys.excepthook(*sys.exc_info())


def wait(future: Future[Any], timeout: float | None = None) -> bool:
    """Wait up to timeout seconds for the future, and return whether it is complete.

    Other greenlets run in the meantime. The wait also ends in a forked child and during interpreter
    finalization, because the engine's thread does not run there, and if must_not_wait is true.
    """
    if not future._outcome and not sys.is_finalizing() and not must_not_wait():
        # At exit, the application's greenlets must not resume.
        if "greenlet" in sys.modules and not is_exiting() and (mailbox := _green.current_mailbox()):
            semaphore = mailbox.library.semaphore(0)
            mailbox.add_user()
            mailbox.sleepers.add(semaphore)
            try:
                _sleep_until_done(future, timeout, semaphore.acquire, lambda _: mailbox.post(semaphore.release))
            finally:
                mailbox.sleepers.remove(semaphore)
                mailbox.remove_user()
        else:
            lock = new_lock()
            lock.acquire()
            _sleep_until_done(future, timeout, lock.acquire, lambda _: lock.release())
    return bool(future._outcome)


def _sleep_until_done(
    future: Future[Any], timeout: float | None, sleep: Callable[[bool, float], object], wake: Callable[[object], None]
) -> None:
    pid, remaining = os.getpid(), math.inf if timeout is None else timeout
    end = _clock.monotonic() + remaining
    max_sleep = _MAX_MAIN_SLEEP
    try:
        future.add_done_callback(wake)
        while remaining > 0 and not future._outcome:
            sleep(True, remaining if remaining < max_sleep else max_sleep)
            if future._outcome or os.getpid() != pid:
                return
            remaining = end - _clock.monotonic()
            if not _green.is_main_thread() or _green.current_greenlet() is not None:
                max_sleep = _MAX_SLEEP
    finally:
        future.remove_done_callback(wake)


class _Thread(threading.Thread):
    def _delete(self) -> None:
        """Unregister the ending thread. Its ID is unknown if gevent has patched threading since."""
        with contextlib.suppress(KeyError):
            cast(Any, super())._delete()


def start_native_thread(name: str, action: Callable[[], object]) -> None:
    """Run action in a new daemon thread of the operating system.

    Raises RuntimeError if the process cannot start a thread.
    """
    if _green.threads_are_green():
        _green.original("_thread", "start_new_thread")(action, ())
        return
    thread = _Thread(target=action, name=name, daemon=True)
    contextvars.Context().run(thread.start)  # a thread can inherit the context of this call


def start_own_thread(name: str, action: Callable[[], object]) -> None:
    """Like start_native_thread, for a thread that does not count as one of the application."""
    box = [_Marker()]  # only the thread keeps its marker, because a traceback can outlive it
    _own_threads.add(weakref.ref(box[0], _own_threads.discard))

    def run() -> None:
        _local.marker, _local.started_by_lockd = box.pop(), True
        action()

    start_native_thread(name, run)


def is_own_thread() -> bool:
    return bool(_local.started_by_lockd) and weakref.ref(_local.marker) in _own_threads


def has_own_threads() -> bool:
    return bool(_own_threads)


def allow_waiting() -> None:
    """Declare that the current thread runs application code, and that no request depends on it."""
    _local.may_wait = True


def must_not_wait() -> bool:
    """Return whether this is a thread of lockd on which only a finalizer can call the client.

    Such a call could wait for its own thread.
    """
    return bool(_local.started_by_lockd) and is_own_thread() and not _local.may_wait


class _Marker:
    """An object that can be weakly referenced."""

    dead = False  # as in a greenlet


class Caller:
    """Identifies the task, greenlet or thread that created it, without keeping that alive."""

    __slots__ = ("_marker",)

    def __init__(self) -> None:
        marker: Any = calling_task() if asyncio._get_running_loop() else None
        if marker is None and "greenlet" in sys.modules:
            marker = _green.current_greenlet()
        if marker is None:
            marker = _local.marker or vars(_local).setdefault("marker", _Marker())
        self._marker = weakref.ref(marker)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Caller) and self._marker() is other._marker() is not None

    def __hash__(self) -> int:
        return id(self._marker)

    def task(self) -> asyncio.Task[Any] | None:
        marker = self._marker()
        return marker if isinstance(marker, asyncio.Task) else None

    def is_alive(self) -> bool:
        marker = self._marker()
        return marker is not None and not (marker.done() if asyncio.isfuture(marker) else marker.dead)


def in_event_loop() -> bool:
    return asyncio._get_running_loop() is not None


def calling_task() -> asyncio.Task[Any] | None:
    """Return the task that the caller belongs to, if any.

    The thread's current task is not enough, because other greenlets run while a task waits.
    """
    task = asyncio.current_task(loop) if (loop := asyncio._get_running_loop()) else None
    if not task or "greenlet" not in sys.modules or not (root := getattr(task.get_coro(), "cr_frame", None)):
        return task
    frame: FrameType | None = sys._getframe(1)
    while frame and frame is not root:
        frame = frame.f_back
    return task if frame else None


def begin_exit() -> None:
    """Record that the caller is about to cancel all requests and give up all locks."""
    _exiting[os.getpid()] = Caller()


def exiting_caller() -> Caller | None:
    return _exiting.get(os.getpid())


def is_exiting() -> bool:
    return bool(_exiting) and os.getpid() in _exiting


def _must_stop() -> bool:
    return is_exiting() and not sys.is_finalizing() and exiting_caller() != Caller()


def stop_if_exiting() -> None:
    """Block a daemon thread forever once the requests are being canceled at exit.

    The interpreter is about to stop the thread anyway. Until then, the thread must neither continue
    its work nor report the canceled request as a failure.
    """
    if _exiting and _must_stop():
        lock = new_lock()
        while True:
            lock.acquire()


async def stop_task_if_exiting() -> None:
    """Like stop_if_exiting, but let the event loop continue, because it signals losses."""
    if _exiting and _must_stop():
        await asyncio.sleep(_UNTIL_EXIT)


def spawn_in_application(action: Callable[[], object]) -> bool:
    """Like _green.spawn_in_application, but return False at exit, when no greenlet resumes."""
    return not is_exiting() and _green.spawn_in_application(action)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_own_threads.clear)
