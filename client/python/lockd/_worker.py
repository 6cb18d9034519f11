"""The background thread that runs a client's Engine.

The thread keeps sessions alive even if the application blocks its own thread, event loop or hub.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import os
import sys
import weakref
from collections.abc import Callable
from typing import Any

from . import _clock, _exit, _green, _log, _nesting, _outbox, _service, _telemetry, _threads
from ._config import Config
from ._engine import Engine
from ._grant import CLOSED_MESSAGE, Grant
from ._log import log
from ._loop import Loop
from ._tasks import Tasks
from ._threads import Caller, Future
from .errors import Closed

FORKED_MESSAGE = "the object belongs to the parent of this forked process"
_EXIT_TIMEOUT = 2  # maximum number of seconds by which releasing the locks delays the exit
_IDLE_CHECK_INTERVAL = 1  # seconds; at least the largest safety margin

_running: set[_Runner] = set()
# Runners inherited through a fork. They stay referenced so that their finalizers never run.
_inherited: list[_Runner] = []
_exit_registered: set[int] = set()  # IDs of the processes that have called at_multiprocessing_exit


class Worker:
    """Runs an Engine in an event loop on a dedicated thread.

    The client, its locks and its watches refer to the Worker, but the thread does not. After the
    Worker is garbage collected, the thread stops as soon as the session holds no locks.
    """

    def __init__(self, config: Config) -> None:
        runner = _Runner(config)
        self.engine, self._runner = runner.engine, runner
        self.call_soon, self.close = runner.call_soon, runner.close
        finalizer: Any = weakref.finalize(self, runner.close_when_idle)
        finalizer.atexit = False

    @property
    def inherited(self) -> bool:
        return self._runner.inherited

    def handle_exit(self, cause: object) -> bool:
        """Handle the end of a client's with block, and return whether the caller must close it.

        If cause is an interruption, close follows the rule for the exit. If an exception is leaving
        an ended hold, the client closes in the background.
        """
        # If the caller is a greenlet, the main greenlet of its thread is alive too.
        if _is_interruption(cause) and (
            _green.current_greenlet() is not None or _others_may_be_working(_threads.get_ident())
        ):
            self._runner.leave_locks = True
        if cause is None or not _nesting.is_under_ended_hold():
            return True
        self.close()
        return False


class _Runner:
    """The thread of a Worker."""

    def __init__(self, config: Config) -> None:
        self.engine = Engine(config)
        self._pid = os.getpid()
        self._stopped: Future[None] = Future()
        self.leave_locks = False  # whether close leaves the unreleased locks to expire
        self._exit_tasks = Tasks()
        self._mutex = _threads.new_mutex()  # guards the attributes below
        self._loop: Loop | None = None
        self._closed = False
        self._closer: Caller | None = None
        self._close_requested = False  # whether the application closed the client

    @property
    def inherited(self) -> bool:
        return self._pid != os.getpid()

    def call_soon(self, action: Callable[[], object]) -> None:
        """Schedule action on the worker thread, with the caller's trace context.

        The first call starts the thread.
        """
        if self._pid != os.getpid():
            raise Closed(FORKED_MESSAGE)
        _green.open_main_mailbox()
        context = _telemetry.engine_context()
        with self._mutex:
            if self._closed or sys.is_finalizing():
                raise Closed(CLOSED_MESSAGE)
            self._loop = self._loop or self._start()
            if not self._loop.post(action, context):  # a signal handler has closed the client
                raise Closed(CLOSED_MESSAGE)

    def close(self, *, requested: bool = True) -> Future[None]:
        """Start shutting down, and return a future that completes when the thread has stopped."""
        if self.inherited or sys.is_finalizing():  # the thread is gone and may have left the mutex locked
            return self._stopped
        with self._mutex:
            closed, self._closed = self._closed, True
            if not closed and self._loop:
                self._closer, self._close_requested = Caller(), requested
                self._loop.post(self._loop.stop, contextvars.Context())
            elif not closed:
                self._stopped.set_result(None)
        return self._stopped

    def close_when_idle(self) -> None:
        """Shut down once no lock is held. Programs may drop a lock and rely on it until exit."""

        def check() -> None:
            loop, grants = asyncio.get_running_loop(), self._grants()
            if any(not grant.error() for grant in grants):
                loop.call_later(_IDLE_CHECK_INTERVAL, check)
            elif grants:  # the work under a lost lock needs time to stop
                loop.call_later(_IDLE_CHECK_INTERVAL, lambda: self.close(requested=False))
            else:
                self.close(requested=False)

        # The garbage collector can call this method in any thread, so it must not take a mutex.
        if self._loop and not self.inherited:
            with contextlib.suppress(RuntimeError):  # the loop is closed
                self._loop.call_soon_threadsafe(check, context=contextvars.Context())

    def release_at_exit(self, in_use: bool) -> Future[None]:
        """Release the locks unless they may be in use, and return a future for the completion.

        Locks and leases that may be in use keep working, and report a loss, until the process ends.
        """
        released: Future[None] = Future()

        async def release() -> None:
            if not in_use:
                for grant in self._grants():
                    grant.end_by_release()  # a destructor that releases the lock must not see a loss
                self.close(requested=False)
                return
            self.engine.calls.cancel()
            await self.engine.calls.join()
            await self.engine.releases.join()
            if self._grants():
                log.info("leaving the locks to expire, because other threads or greenlets may be using them")
            elif session := self.engine.current_session:
                session.end(CLOSED_MESSAGE)
            await self.engine.background.join()
            finish(None)

        def finish(_: object) -> None:
            if not released.done():
                released.set_result(None)

        self._stopped.add_done_callback(finish)
        with contextlib.suppress(Closed):
            self.call_soon(lambda: self._exit_tasks.start(release()))
        return released

    def _grants(self) -> list[Grant]:
        """Return the unreleased grants. The cluster still holds one that has been yielded."""
        session = self.engine.current_session
        return list(session.grants) if session else []

    def _start(self) -> Loop:
        if self._pid not in _exit_registered:
            _exit_registered.add(self._pid)
            _exit.at_multiprocessing_exit(_release_all)
        loop = contextvars.Context().run(Loop, self.engine.timers)  # the loop would keep the caller's variables
        loop.set_exception_handler(_log_loop_error)
        _running.add(self)
        try:
            _threads.start_own_thread("lockd", lambda: self._run(loop))
        except RuntimeError:
            _running.discard(self)
            loop.close()
            raise
        _service.add_client(self)
        return loop

    def _run(self, loop: asyncio.AbstractEventLoop) -> None:
        try:
            loop.run_forever()
            loop.run_until_complete(self.engine.close(self._closer, self.leave_locks, self._close_requested))
            while tasks := asyncio.all_tasks(loop):
                for task in tasks:
                    task.cancel()
                loop.run_until_complete(asyncio.wait(tasks, timeout=0.1))
            for conn in list(self.engine.dialer.connections):
                conn.close()
            # Run one more iteration, in which the sockets are closed.
            loop.run_until_complete(asyncio.sleep(0))
            loop.close()
        finally:
            _running.discard(self)
            _service.remove_client(self)
            self._stopped.set_result(None)


def _log_loop_error(_: object, details: dict[str, Any]) -> None:
    log.error("internal error: %s", details["message"], error=details.get("exception"))


def _is_interruption(error: object) -> bool:
    """Return whether error is, or has replaced, an exception such as SystemExit.

    A cancellation counts too, because asyncio.run delivers Ctrl-C and SystemExit that way.
    """
    task = None if error is None else _threads.calling_task()
    if sys.version_info >= (3, 11) and task and task.cancelling():
        return True  # the error of a TaskGroup does not refer to the cancellation
    seen: set[int] = set()
    while isinstance(error, (Exception, GeneratorExit)) and id(error) not in seen:
        seen.add(id(error))
        error = error.__context__
    return error is not None and id(error) not in seen


def _others_may_be_working(main_thread: int) -> bool:
    """Return whether a critical section may be running. Any thread can work under any lock."""
    return _threads.others_alive(main_thread) or _outbox.standby.busy


def _release_all(main_thread: int) -> None:
    """Release the locks of all clients concurrently, because the process is exiting."""
    in_use = bool(_running) and _others_may_be_working(main_thread)
    _threads.begin_exit(release=bool(_running) and not in_use)
    start = _clock.monotonic()
    for runner, released in [(runner, runner.release_at_exit(in_use)) for runner in list(_running)]:
        config = runner.engine.config
        if not _threads.wait(released, timeout=start + min(config.timeout, _EXIT_TIMEOUT) - _clock.monotonic()):
            endpoints = ", ".join(config.endpoints)
            log.warning("exiting without a response from %s; any locks stay held until their TTL expires", endpoints)
    _telemetry.flush_at_exit()
    _log.flush_at_exit()


def _after_fork() -> None:
    while _running:
        runner = _running.pop()
        runner.engine.dialer.detach()
        _inherited.append(runner)


_exit.at_interpreter_exit(_release_all)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
