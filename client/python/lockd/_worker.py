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
from collections.abc import Callable, Iterator
from typing import Any

from . import _clock, _exit, _green, _loan, _log, _nesting, _parking, _service, _telemetry, _threads
from ._config import Config
from ._drain import Drain
from ._engine import Engine
from ._grant import CLOSED_MESSAGE, Grant
from ._lifecycle import Phase
from ._log import log
from ._loop import Loop
from ._parking import ParkedSession
from ._result import result_of
from ._signals import in_signal_handler, surviving_signals
from ._tasks import Tasks
from ._threads import Caller, Future
from .errors import Closed, Lost

FORKED_MESSAGE = "the object belongs to the parent of this forked process"
_EXIT_TIMEOUT = 2  # maximum number of seconds by which releasing the locks delays the exit
_CALLBACK_TIMEOUT = 1  # the same for the on_lost callbacks of running blocks
_IDLE_CHECK_INTERVAL = 1  # seconds; at least the largest safety margin
# The seconds that close waits for the client's threads to end, and between checks.
_MAX_THREAD_WAIT, _THREAD_POLL_INTERVAL = 0.1, 0.001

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
        self.engine, self.lifecycle, self._runner = runner.engine, runner.engine.lifecycle, runner
        self.call_soon, self.current_loan, self.close = runner.call_soon, runner.current_loan, runner.close
        self.drain, self.stopped = runner.drain, runner._stopped
        finalizer: Any = weakref.finalize(self, runner.close_when_idle)
        finalizer.atexit = False

    @property
    def inherited(self) -> bool:
        return self._runner.inherited

    @property
    def parked(self) -> ParkedSession | None:
        return self._runner.parked

    def shut_down(self, seconds: float) -> None:
        """Reject new work, and close the client once its holds have ended or the time is up."""
        self.lifecycle.limit(seconds)
        self._runner.start_drain()

    def is_blocked_by_caller(self) -> bool:
        """Return whether the work that a shutdown waits for may need the caller to return."""
        if self.lifecycle.phase >= Phase.PARKED:
            return False
        caller = Caller()
        return any(caller in grant.users() for grant in self.engine.holds()) or in_signal_handler()

    def warn_if_dropped(self, lock: object, grant: Grant) -> None:
        """Warn if lock, which is the result of a task or future, is collected while it is held."""
        finalizer: Any = weakref.finalize(lock, self._runner.check_dropped, grant)
        finalizer.atexit = False

    def handle_exit(self, cause: object) -> bool:
        """Handle the end of a client's with block, and return whether the caller must close it.

        If an exception is leaving an ended hold, the client closes in the background.
        """
        caller = Caller()
        for grant in self.engine.holds():
            if grant.user == caller:  # the loop has ended, although its generator is still open
                grant.report.end_work(None, lost=cause is not None or isinstance(grant.shared_error(), Lost))
                grant.relinquished, grant.user = True, None
                self.drain.end_loop(grant)
        if isinstance(cause, BaseException):
            self.lifecycle.abnormal = result_of(cause).outcome != "succeeded"
        if self.lifecycle.has_shutdown:
            return True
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
        self._lifecycle = self.engine.lifecycle
        self.drain = Drain(self.engine)
        self.parked: ParkedSession | None = None
        self._exit_tasks = Tasks()
        self._mutex = _threads.new_mutex()  # guards the loop, and the step to STOPPING
        self._loop: Loop | None = None
        self._lender: _loan.Lender | None = None

    @property
    def inherited(self) -> bool:
        return self._pid != os.getpid()

    def call_soon(self, action: Callable[[], object]) -> None:
        """Schedule action on the worker thread, with the caller's trace context.

        The first call starts the thread.
        """
        if self._pid != os.getpid():
            raise Closed(FORKED_MESSAGE)
        if "greenlet" in sys.modules:
            _green.open_main_mailbox()
        self._post_and_wake(self._post_action, action, _telemetry.engine_context())

    def current_loan(self) -> _loan.Loan | None:
        """Return the loan on which the caller can send a request without waking the thread."""
        return self._lender.loan if self._lender and self._pid == os.getpid() else None

    def close(self) -> Future[None]:
        """Start closing, and return a future that completes when the thread has stopped."""
        # Otherwise the thread is gone, and may have left the mutex locked.
        if not self.inherited and not sys.is_finalizing():
            self._post_and_wake(self._post_stop)
        return self._stopped

    def _post_and_wake(self, post: Callable[..., None], *arguments: object) -> None:
        """Call post under the mutex, and wake the thread even if the caller is interrupted."""
        try:
            if self._lender and (loan := self._lender.unreturned):
                loan.give_way()
            with self._mutex:
                post(*arguments)
            # The write releases the GIL, so under the mutex it would make all callers queue up.
            if self._loop:
                self._loop.wake()
        except BaseException:  # Ctrl-C can precede the wakeup
            if self._loop:
                self._loop.recover_wakeup()
            raise

    def _post_action(self, action: Callable[[], object], context: contextvars.Context) -> None:
        if self._lifecycle.is_stopping or sys.is_finalizing():
            raise Closed(CLOSED_MESSAGE)
        self._loop = self._loop or self._start()
        if not self._loop.post(action, context):  # a signal handler has closed the client
            raise Closed(CLOSED_MESSAGE)

    def _post_stop(self) -> None:
        if not self._lifecycle.advance(Phase.STOPPING):
            return
        self._lifecycle.closer = Caller()
        if self._loop:
            self._loop.post(self._loop.stop, contextvars.Context())
        else:
            self.engine.drained = True
            self._finish()

    def start_drain(self) -> None:
        async def drain() -> None:
            await self.drain.run()
            self.close()

        is_new = self._lifecycle.advance(Phase.DRAINING)
        if not self._loop:
            self.close()
        elif is_new:
            with contextlib.suppress(Closed):
                self.call_soon(lambda: self.engine.calls.start(drain()))

    def check_dropped(self, grant: Grant) -> None:
        if not grant.shared_error() and (session := self.engine.current_session):
            self._call_from_finalizer(lambda: session.warnings.check_dropped(grant))

    def close_when_idle(self) -> None:
        """Close once no lock is held. Programs may drop a lock and rely on it until exit."""

        def check() -> None:
            loop, grants = asyncio.get_running_loop(), self._grants()
            if any(not grant.error() for grant in grants):
                loop.call_later(_IDLE_CHECK_INTERVAL, check)
            elif grants:  # the work under a lost lock needs time to stop
                for grant in grants:
                    grant.relinquished |= not grant.has_lock_delay
                loop.call_later(_IDLE_CHECK_INTERVAL, self.close)
            else:
                self.close()

        self._call_from_finalizer(check)

    def _call_from_finalizer(self, action: Callable[[], object]) -> None:
        """Like call_soon, but without the mutex, because a finalizer can run in any thread."""
        if self._loop and not self.inherited:
            with contextlib.suppress(RuntimeError):  # the loop is closed
                self._loop.call_soon_threadsafe(action, context=contextvars.Context())

    def prepare_exit(self) -> Future[None]:
        """Start Engine.prepare_exit, and return a future for its completion."""
        released: Future[None] = Future()

        async def release() -> None:
            try:
                await self.engine.prepare_exit(_has_crashed())
            finally:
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
        if _loan.is_supported():
            self._lender = _loan.Lender(self.engine, loop.inbox)
            loop.set_sleep(self._lender.sleep)
        _running.add(self)
        try:
            _threads.start_own_thread("lockd", lambda: self._run(loop))
        except RuntimeError:
            _running.discard(self)
            loop.close()
            raise
        _service.add_client(self)
        return loop

    def _run(self, loop: Loop) -> None:
        try:
            loop.run_forever()
            parked = loop.run_until_complete(self.engine.close())
            self.engine.dialer.close_with(loop)
            self.parked = parked
            if parked:  # work that has ended during the close did not find the attribute
                _threads.allow_waiting()
                parked.release_finished().result()
        finally:
            if self._lender:
                self._lender.close()
            _running.discard(self)
            _service.remove_client(self)
            self._finish()

    def _finish(self) -> None:
        self._lifecycle.advance(Phase.PARKED if self.parked else Phase.CLOSED)
        self._stopped.set_result(None)


def pauses_until_threads_end() -> Iterator[float]:
    """Yield the seconds to sleep while the threads of the last closed client are ending."""
    end = _clock.monotonic() + _MAX_THREAD_WAIT
    while not _running and _threads.has_own_threads() and _clock.monotonic() < end:
        yield _THREAD_POLL_INTERVAL


def _log_loop_error(_: object, details: dict[str, Any]) -> None:
    log.error("internal error: %s", details["message"], error=details.get("exception"))


def _has_crashed() -> bool:
    """Return whether an uncaught exception is ending the process. Python hides the exit code."""
    return hasattr(sys, "last_value")


def _release_all() -> None:
    """Complete the shutdowns in progress, and then prepare all clients for the exit."""
    for runner in list(_running):
        if runner.engine.lifecycle.has_shutdown:
            runner.drain.ignore(Caller())
            _threads.wait(runner._stopped, timeout=runner.drain.remaining())
    _threads.begin_exit()
    runners = list(_running)
    grants = [grant for runner in runners for grant in runner.engine.holds()]

    def is_only_loss() -> bool:
        """Return whether the exit has signaled blocks, and no real loss requires a faster end."""
        return any(grant.kept_until_death for grant in grants) and not any(map(Grant.was_taken_away, grants))

    # An on_lost callback often interrupts or terminates its own process.
    with surviving_signals(is_only_loss) if any(map(Grant.is_running, grants)) else contextlib.nullcontext():
        _prepare_exits(runners)
        _parking.prepare_exit(_has_crashed())
        _wait_for_loss_callbacks(grants)
        _telemetry.flush_at_exit()
        _log.flush_at_exit()


def _prepare_exits(runners: list[_Runner]) -> None:
    start = _clock.monotonic()
    for runner, released in [(runner, runner.prepare_exit()) for runner in runners]:
        config = runner.engine.config
        if not _threads.wait(released, timeout=start + min(config.timeout, _EXIT_TIMEOUT) - _clock.monotonic()):
            endpoints = ", ".join(config.endpoints)
            log.warning("exiting without a response from %s; locks may stay held until their TTL expires", endpoints)


def _wait_for_loss_callbacks(grants: list[Grant]) -> None:
    end = _clock.monotonic() + _CALLBACK_TIMEOUT
    for grant in grants:
        if grant.kept_until_death:
            for done in grant.loss_callbacks:
                _threads.wait(done, timeout=end - _clock.monotonic())


def _after_fork() -> None:
    while _running:
        runner = _running.pop()
        runner.engine.dialer.detach()
        _inherited.append(runner)


_exit.at_interpreter_exit(_release_all)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
