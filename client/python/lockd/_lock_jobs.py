"""The jobs that acquire and release a lock.

In the common case, they send one command and complete in its callback. A task would cost more CPU
time than all the rest of the request.
"""

from __future__ import annotations

import contextvars

from . import _telemetry, wire
from ._commands import Acquire
from ._engine import Engine
from ._grant import CLOSED_MESSAGE, Grant
from ._job import Job
from ._messages import Reply
from ._request import Request
from ._worker import Worker
from .errors import Closed, Error, Lost, Rejected


class AcquireJob(Job[Grant]):
    """Has the same effect as a job that calls Engine.acquire."""

    _command: Acquire | None = None  # set while the job waits for it

    def __init__(self, worker: Worker, request: Request) -> None:
        Job.__init__(self, worker, lambda engine: engine.acquire(request), worker.engine.discard)
        self._request = request

    def cancel(self) -> None:
        if self._command:
            self._command.finish(Closed(CLOSED_MESSAGE))

    def _start(self) -> None:
        engine, request = self.worker.engine, self._request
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
        if error and not isinstance(error, Lost):  # ending the session also releases the lock
            self._future.set_exception(error)
        else:
            self._future.set_result(None)


async def _release_in_order(engine: Engine, grant: Grant) -> None:
    with engine.timeout_scope():
        await engine.release(grant)
