"""The jobs that acquire and release a lock.

In the common case, they send one command, on a loan or else with a callback. A task would cost more
CPU time than all the rest of the request.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import math
import sys
from collections.abc import Callable, Coroutine
from typing import Any

from . import _nesting, _outbox, _own_holds, _telemetry, _threads, wire
from ._commands import Acquire, Release
from ._drain import is_needed
from ._engine import Engine
from ._grant import CLOSED_MESSAGE, SHUTDOWN_MESSAGE, Grant
from ._job import MIN_WAIT, Job
from ._loan import MAX_WAIT
from ._log import log
from ._messages import Reply
from ._request import Request
from ._session_state import SessionState
from ._worker import Worker
from .errors import Closed, Error, Lost, Rejected, TimedOut, Unavailable, describe

MAX_PENDING = 100_000  # acquisitions of one client
# asyncio takes two steps to close an abandoned generator, and with it the block that it runs.
_CLOSING_STEPS = 8
# The seconds between checks of whether a block's task has started to wait for its child task.
_MIN_POLL_INTERVAL, _MAX_POLL_INTERVAL = 0.01, 1


class AcquireJob(Job[Grant]):
    """Calls Engine.acquire, or has the same effect. A shutdown or its timeout cancels it."""

    _command: Acquire | None = None  # set while the job waits for it
    _interruption: Error | None = None  # the reason why the task was canceled
    _timer_limit = math.inf  # the time limit for which the timer was started

    def __init__(self, worker: Worker, request: Request) -> None:
        Job.__init__(self, worker, functools.partial(_acquire, request), worker.engine.discard)
        self._request = request

    def result(self) -> Grant:
        if self._request.origin and self._request.origin.enclosing:
            self._reenter_or_reject()
        self._wait = _telemetry.current_wait()
        if self._wait and not self._wait.has_span:
            _outbox.spans.flush()
        return Job.result(self)

    def raw_result(self) -> Coroutine[Any, Any, Grant]:
        self._wait = _telemetry.current_wait()
        origin = self._request.origin
        if origin and origin.enclosing and _own_holds.enclosing_holds(self._request, self.worker.lifecycle):
            return self._result_under_own_hold()
        return Job.raw_result(self)

    def _reenter_or_reject(self) -> None:
        _own_holds.reenter(self._request, self.worker.lifecycle)
        if error := _own_holds.self_wait_error(self._request, self.worker.lifecycle):
            raise error

    async def _result_under_own_hold(self) -> Grant:
        """Wait until the request is granted, or the task of an enclosing block waits for it."""
        request, client, loop = self._request, self.worker.lifecycle, asyncio.get_running_loop()
        for _ in range(_CLOSING_STEPS):
            if request.infers_parent or _own_holds.self_wait_error(request, client):
                await asyncio.sleep(0)
        self._reenter_or_reject()
        timer: asyncio.TimerHandle

        def check(interval: float) -> None:
            nonlocal timer
            if error := _own_holds.self_wait_error(request, client):
                with contextlib.suppress(Closed):
                    self.worker.call_soon(lambda: self._interrupt(error))
            elif _own_holds.enclosing_holds(request, client):
                timer = loop.call_later(interval, check, min(2 * interval, _MAX_POLL_INTERVAL))

        timer = loop.call_later(_MIN_POLL_INTERVAL, check, _MIN_POLL_INTERVAL)
        try:
            return await Job.raw_result(self)
        finally:
            timer.cancel()

    def cancel(self) -> None:
        self._interrupt(Closed(SHUTDOWN_MESSAGE if self.worker.lifecycle.has_shutdown else CLOSED_MESSAGE))

    def timeout_error(self) -> Error:
        """Return the error for the end of the timeout or the deadline. Any thread may call it."""
        engine, request = self.worker.engine, self._request
        session, seconds = engine.current_session, round(self._time_limit(), 3)
        place = request.place
        if session and place.queued_in is session and session.is_responsive():
            if place.is_embargoed:
                return Unavailable(f"{', '.join(request.names)}: {describe(wire.EMBARGO)}")
            return TimedOut(wire.TIMED_OUT, f"{', '.join(request.names)}: timed out after {seconds:g} s")
        return engine.timeout_error(seconds)

    def _time_limit(self) -> float:
        """Return the seconds from the call until the end of the timeout or the deadline."""
        request = self._request
        due = math.inf if request.due == wire.FOREVER else request.due
        return min(request.timeout or math.inf, (due - request.created_at) / wire.SECOND)

    def _rejection(self, due: int) -> Error | None:
        """Return the error of a request that must not be sent."""
        engine, request = self.worker.engine, self._request
        if engine.lifecycle.has_shutdown and not is_needed(request, engine):
            return Closed(SHUTDOWN_MESSAGE)
        if len(engine.acquisitions) >= MAX_PENDING:
            return Unavailable(f"{', '.join(request.names)}: overloaded: {MAX_PENDING} requests are already waiting")
        if due != wire.FOREVER and due <= wire.now():
            return Unavailable(f"{', '.join(request.names)}: the deadline passed before the request was sent")
        return None

    def _interrupt(self, error: Error) -> None:
        if self._command:
            self._command.finish(error)
        elif self._task and self._task.cancel():
            self._interruption = error

    def _new_command(self, session: SessionState) -> Acquire | None:
        """Return the command that does the whole job, if it can be sent now."""
        engine, request = self.worker.engine, self._request
        if not request.is_ordinary() or engine.releases.pending or not engine.turns.is_clear(request):
            return None
        if self._wait and not self._wait.has_span:  # the request carries the ID of the span
            return None
        self._session, request.owner = session, next(engine.owner_ids)
        command = Acquire(session, request, self._on_response)
        if command.trace or request.candidate or self._wait:
            engine.set_metadata(session, request)
            command.on_outcome = engine.outcome_observer(session, request)
        return command

    def new_call(self, session: SessionState) -> Acquire | None:
        due = self._request.due
        if self._rejection(due) or not session.deadline.remaining():
            return None
        if (self._request.timeout or due != wire.FOREVER) and self._time_limit() < 2 * MAX_WAIT:
            return None
        return self._new_command(session)

    def read_response(self, call: Acquire, response: Reply) -> Grant | Error:
        return self._session.read_grant(call, response.outcome)

    def record(self, result: Grant | Error) -> None:
        if isinstance(result, Grant):
            self._session.grants.add(result)
        self._future.offer(result)

    def _start(self) -> None:
        if error := self._rejection(self._request.due):
            self._future.set_exception(error)
            return
        session = self.worker.engine.live_session()
        self._start_with(self._new_command(session) if session else None)

    def _start_with(self, command: Acquire | None) -> None:
        """Start the command, or else a task."""
        engine, request = self.worker.engine, self._request
        engine.acquisitions[self] = request
        if request.timeout or request.due != wire.FOREVER:
            self._start_timer()
        if not command:
            engine.turns.join(request)
            super()._start()
            return
        engine.calls.add(self)
        if request.wait != wire.FOREVER:
            self._seconds = request.wait / wire.SECOND + engine.config.timeout
            engine.timers.start(self._seconds, self._time_out)
        self._command, self._context = command, contextvars.copy_context()
        command.start()

    def _time_out(self) -> None:
        if self._command:
            self._command.finish(self.worker.engine.timeout_error(self._seconds))

    def _start_timer(self) -> None:
        self._timer_limit = self._time_limit()
        if self._timer_limit != math.inf:
            elapsed = (wire.now() - self._request.created_at) / wire.SECOND
            self.worker.engine.timers.start(self._timer_limit - elapsed, self._give_up)

    def _give_up(self) -> None:
        if self._time_limit() > self._timer_limit:  # an inherited deadline has ended with its block
            self.worker.engine.timers.cancel(self._give_up)
            self._start_timer()
        else:
            self._interrupt(self.timeout_error())

    def _unregister(self) -> None:
        engine, request = self.worker.engine, self._request
        del engine.acquisitions[self]
        if self._task:
            engine.turns.leave(request)
        if request.place.queued_in and (session := engine.current_session):
            session.warnings.new_waits.pop(request.place, None)
        if self._timer_limit != math.inf:
            engine.timers.cancel(self._give_up)
        if self._wait and self._wait.lookup:
            self._wait.lookup.cancel()

    def _on_done(self, task: asyncio.Task[Grant]) -> None:
        self._unregister()
        if self._interruption and task.cancelled():
            self._future.set_exception(self._interruption)
        else:
            super()._on_done(task)

    def _on_response(self, response: Reply | Error) -> None:
        engine, command, self._command = self.worker.engine, self._command, None
        assert command
        engine.calls.remove(self)
        if self._request.wait != wire.FOREVER:
            engine.timers.cancel(self._time_out)
        if isinstance(response, Error):
            # The current context can belong to another call.
            self._context.run(self._on_error, command, response)
            return
        self._unregister()
        try:
            grant = self._session.accept(command, response)
        except Exception as error:
            self._future.set_exception(error)
        else:
            self._future.set_result(grant)

    def _on_error(self, command: Acquire, error: Error) -> None:
        engine = self.worker.engine
        if isinstance(error, Lost):
            self._task = engine.calls.start(engine.acquire_again(self._session, self._request), self._on_done)
            return
        self._unregister()
        if command.attempts or not isinstance(error, Rejected):
            self._session.abandon(command)
        else:
            self._session.pacer.acknowledge(command)
        self._future.set_exception(error)

    def _cancel(self) -> None:
        if self._command:
            self.cancel()
        elif self._task:
            super()._cancel()
        elif self._future.done() and not self._future.exception():
            self.worker.engine.discard(self._future.result())


def _acquire(request: Request, engine: Engine) -> Coroutine[Any, Any, Grant]:
    wait = _telemetry.current_wait()
    return _acquire_with_span(request, engine) if wait and not wait.has_span else engine.acquire(request)


async def _acquire_with_span(request: Request, engine: Engine) -> Grant:
    await _outbox.spans.flush_async()  # the request carries the ID of the span
    return await engine.acquire(request)


class ReleaseJob(Job[None]):
    """Releases a hold. If the caller stops waiting, the release continues in the background."""

    _is_pending = False  # whether the engine is sending the release
    _on_finished: Callable[[Error | None], None] | None = None  # set once no caller waits

    def __init__(self, worker: Worker, grant: Grant, delay: int) -> None:
        Job.__init__(self, worker, lambda engine: engine.send_release(grant, delay))
        self._grant = grant
        self.limiting_blocks = _nesting.limiting_blocks()
        return_by = 0 if _is_canceled() else wire.FOREVER
        for hold in (grant, *self.limiting_blocks):
            return_by = min(return_by, hold.due)
        if return_by != wire.FOREVER:
            # Nested locks share one minimum. Work that has outlasted it gets a new one.
            late, overdue = (wire.now() - return_by) / wire.SECOND, worker.engine.releases.overdue
            minimum = MIN_WAIT - late if 0 < late < MIN_WAIT else MIN_WAIT
            self._patience = max(-late, 0 if overdue and not overdue.done() else minimum)

    def cancel(self) -> None:
        self._complete(Closed(CLOSED_MESSAGE))

    def detach(self) -> None:
        """Start the release, and let it continue in the background."""
        self._submit()
        self._abandon()

    def new_call(self, session: SessionState) -> Release | None:
        if not self._is_one_command() or not session.deadline.remaining():
            return None
        if self._patience is not None and self._patience <= MIN_WAIT:
            return None
        self._session = session
        return self.worker.engine.new_release(session, self._grant, self._on_released)

    def read_response(self, call: Release, response: Reply) -> Error | None:
        return call.error_of(response)

    def record(self, result: Error | None) -> None:
        self._session.grants.discard(self._grant)
        self._future.offer(result)

    def _start_with(self, release: Release) -> None:
        self._register()
        self._session.grants.discard(self._grant)
        release.start()

    def _is_one_command(self) -> bool:
        return self._grant.lease == wire.NO_ID and not self.worker.engine.releases.pending

    def _stop_waiting(self) -> None:
        self._abandon()

    def _abandon(self) -> None:
        if not self._future.done():
            self.worker.engine.releases.overdue = self._future
            with contextlib.suppress(Closed):
                self.worker.call_soon(self._move_to_background)

    def _move_to_background(self) -> None:
        self._start_once()  # the caller may have been interrupted before it submitted the job
        if self._is_pending and not self._on_finished:
            self._on_finished = self.worker.engine.add_background_release(self._grant)

    def _submit(self) -> None:
        try:
            super()._submit()
        except Closed:
            parked = self.worker.parked
            if not parked or self._grant not in parked.grants or sys.is_finalizing():
                raise
            self._future = parked.release_finished()

    def _register(self) -> None:
        engine, self._is_pending = self.worker.engine, True
        engine.calls.add(self)
        engine.timers.start(engine.config.timeout, self._time_out)

    def _start(self) -> None:
        engine = self.worker.engine
        self._register()
        if self._is_one_command():
            engine.start_release(self._grant, self._on_released)
            return
        engine.releases.begin_call()
        engine.background.start(self._work(engine), self._on_done)

    def _on_done(self, task: asyncio.Task[None]) -> None:
        error: Error | None = Closed(CLOSED_MESSAGE)
        try:
            error = task.result()
        except Error as failure:
            error = failure
        except asyncio.CancelledError:
            pass
        finally:
            self._on_released(error)

    def _on_released(self, error: Error | None) -> None:
        self._is_pending = False
        if self._on_finished:
            self._on_finished(error)
        elif isinstance(error, Lost) and not self._future.done():
            _warn_unconfirmed(self._grant, error)
        self._complete(None if isinstance(error, Lost) else error)  # the session's end also releases the lock

    def _time_out(self) -> None:
        engine = self.worker.engine
        self._complete(engine.timeout_error(engine.config.timeout))

    def _unregister(self) -> None:
        engine = self.worker.engine
        engine.calls.remove(self)
        engine.timers.cancel(self._time_out)

    def _complete(self, error: Error | None) -> None:
        if self._future.done():
            return
        self._unregister()
        if error:
            self._future.set_exception(error)
        else:
            self._future.set_result(None)


def _is_canceled() -> bool:
    """Return whether the caller is handling a cancellation, which is how it enforces a deadline."""
    if not (error := sys.exc_info()[1]):
        return False
    if sys.version_info >= (3, 11) and (task := _threads.calling_task()):
        return task.cancelling() > 0
    # The timeouts of gevent and eventlet are not derived from Exception either.
    return not isinstance(error, (Exception, GeneratorExit, KeyboardInterrupt, SystemExit))


def _warn_unconfirmed(grant: Grant, cause: Error) -> None:
    if not grant.was_taken_away():  # or else the caller receives the loss
        log.warning("the release of %s is not confirmed, because its session has ended: %s", grant.names[0], cause)
