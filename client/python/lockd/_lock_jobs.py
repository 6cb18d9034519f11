"""The jobs that acquire and release a lock.

In the common case, they send one command and complete in its callback. A task would cost more CPU
time than all the rest of the request.
"""

from __future__ import annotations

import asyncio
import contextvars
import sys

from . import _telemetry, wire
from ._commands import Acquire
from ._drain import OpenWork
from ._engine import Engine
from ._grant import CLOSED_MESSAGE, SHUTDOWN_MESSAGE, Grant
from ._job import Job
from ._log import log
from ._messages import Reply
from ._request import Request
from ._worker import Worker
from .errors import Closed, Error, Lost, Rejected, TimedOut


class AcquireJob(Job[Grant]):
    """Calls Engine.acquire, or has the same effect. A shutdown or its timeout cancels it."""

    _command: Acquire | None = None  # set while the job waits for it
    _interruption: Error | None = None  # the reason why the task was canceled

    def __init__(self, worker: Worker, request: Request) -> None:
        Job.__init__(self, worker, lambda engine: engine.acquire(request), worker.engine.discard)
        self._request = request

    def cancel(self) -> None:
        self._interrupt(Closed(SHUTDOWN_MESSAGE if self.worker.engine.draining else CLOSED_MESSAGE))

    def _interrupt(self, error: Error) -> None:
        if self._command:
            self._command.finish(error)
        elif self._task and self._task.cancel():
            self._interruption = error

    def _start(self) -> None:
        engine, request = self.worker.engine, self._request
        if engine.draining and not OpenWork(engine).needs(request):
            self._future.set_exception(Closed(SHUTDOWN_MESSAGE))
            return
        engine.acquisitions[self] = request
        if request.timeout:
            engine.timers.start(request.timeout - (wire.now() - request.created_at) / wire.SECOND, self._give_up)
        session = engine.live_session()
        is_simple = request.is_ordinary() and not engine.releases.pending and not _telemetry.is_traced()
        if not session or not is_simple:
            super()._start()
            return
        self._session, request.owner = session, next(engine.owner_ids)
        engine.calls.add(self)
        if request.wait != wire.FOREVER:
            self._seconds = request.wait / wire.SECOND + engine.config.timeout
            engine.timers.start(self._seconds, self._time_out)
        self._command = Acquire(session, request, self._on_response)
        self._command.start()

    def _time_out(self) -> None:
        if self._command:
            self._command.finish(self.worker.engine.timeout_error(self._seconds))

    def _give_up(self) -> None:
        engine, request = self.worker.engine, self._request
        session, seconds = engine.current_session, request.timeout or 0
        if session and session.is_waiting_for_a_holder(request):
            self._interrupt(TimedOut(wire.TIMED_OUT, f"{', '.join(request.names)}: timed out after {seconds:g} s"))
        else:
            self._interrupt(engine.timeout_error(seconds))

    def _unregister(self) -> None:
        engine = self.worker.engine
        del engine.acquisitions[self]
        session = engine.current_session
        if session and self._request.origin:
            session.queued.pop(self._request.origin, None)
        if self._request.timeout:
            engine.timers.cancel(self._give_up)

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
            contextvars.Context().run(self._on_error, command, response)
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


class ReleaseJob(Job[None]):
    """Releases a session hold. The release continues after an interruption or a timeout."""

    def __init__(self, worker: Worker, grant: Grant) -> None:
        Job.__init__(self, worker, lambda engine: _release_in_order(engine, grant))
        self._grant = grant

    def cancel(self) -> None:
        self._complete(Closed(CLOSED_MESSAGE))

    def _submit(self) -> None:
        try:
            self.worker.call_soon(self._start)
        except Closed:
            parked = self.worker.parked
            if not parked or self._grant not in parked.grants or sys.is_finalizing():
                raise
            self._future = parked.release_finished()

    def _start(self) -> None:
        engine = self.worker.engine
        if engine.releases.pending:
            super()._start()
            return
        engine.calls.add(self)
        engine.timers.start(engine.config.timeout, self._time_out)
        engine.start_release(self._grant, self._complete)

    def _time_out(self) -> None:
        engine = self.worker.engine
        self._complete(engine.timeout_error(engine.config.timeout))

    def _complete(self, error: Error | None) -> None:
        if self._future.done():
            return
        engine = self.worker.engine
        engine.calls.remove(self)
        engine.timers.cancel(self._time_out)
        if isinstance(error, Lost):
            _warn_unconfirmed(self._grant, error)
        if error and not isinstance(error, Lost):  # ending the session also releases the lock
            self._future.set_exception(error)
        else:
            self._future.set_result(None)


async def _release_in_order(engine: Engine, grant: Grant) -> None:
    session = engine.current_session
    with engine.timeout_scope():
        await engine.release(grant)
    if session and session.ended.done():
        _warn_unconfirmed(grant, session.ended.result())


def _warn_unconfirmed(grant: Grant, cause: Error) -> None:
    if not grant.was_taken_away():  # or else the caller receives the loss
        log.warning("the release of %s is not confirmed, because its session has ended: %s", grant.names[0], cause)
