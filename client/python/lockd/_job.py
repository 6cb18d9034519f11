"""Jobs, through which the application's threads and tasks call the engine."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import functools
import math
import sys
from collections.abc import Callable, Coroutine
from typing import Any, Generic, TypeVar

from . import _green, _nesting, _outbox, _telemetry, _threads, wire
from ._engine import Engine
from ._grant import CLOSED_MESSAGE, Grant
from ._loan import Exchange
from ._loan_reader import wait_on_loan
from ._loop import wait_for_future
from ._queries import Query
from ._session_state import SessionState
from ._tasks import Timeout, YieldOnError
from ._threads import Future
from ._transport import Call
from ._worker import FORKED_MESSAGE, Worker
from .errors import Closed, Error, Unavailable

MIN_WAIT = 0.1  # the seconds that a healthy cluster has for a response even after the deadline

T = TypeVar("T")
Work = Callable[[Engine], Coroutine[Any, Any, T]]


class Job(Generic[T]):
    """An Engine operation that one caller waits for with result() or async_result().

    The job is canceled if the caller is interrupted. If the operation has already succeeded by
    then, its result is passed to undo. A subclass that implements Borrower sends its request on
    the calling thread if the engine is idle.
    """

    _patience: float | None = None  # the seconds after which the caller returns with _stop_waiting
    _is_started = False  # whether the engine has started or adopted the job
    _task: asyncio.Task[T] | None = None
    _wait: _telemetry.Wait | None = None  # the span that ends with the job

    def __init__(self, worker: Worker, work: Work[T], undo: Callable[[T], None] | None = None) -> None:
        self.worker, self._work, self._undo = worker, work, undo
        self._future: Future[T] = Future()

    @classmethod
    def with_timeout(cls, worker: Worker, work: Work[T], undo: Callable[[T], None] | None = None) -> Job[T]:
        """Return a job that raises Unavailable after the client's timeout or a block's deadline."""
        return cls(worker, functools.partial(_run_with_timeout, work, _nesting.earliest_block_due()), undo)

    def result(self) -> T:
        try:
            _threads.stop_if_exiting()
            # A greenlet must let the others run while it waits.
            loan = None if "greenlet" in sys.modules and _green.current_mailbox() else self.worker.current_loan()
            if loan and (exchange := loan.send(self, _telemetry.engine_context())):
                loan.wait(exchange)
                self._reduce_patience(exchange)
            if not loan or not self._future.done():
                self._submit()
            if not _threads.wait(self._future, self._patience):
                if _threads.must_not_wait():  # as after a timeout, a release continues
                    raise Unavailable("a finalizer cannot wait for a response on a thread of lockd")
                if self._patience is not None and not self.worker.inherited:
                    return self._stop_waiting()
                raise Closed(FORKED_MESSAGE if self.worker.inherited else CLOSED_MESSAGE)
            flush_telemetry(self._finish())
            _threads.stop_if_exiting()
            return self._outcome()
        except BaseException:
            self._abandon()
            raise

    async def async_result(self) -> T:
        async with YieldOnError():
            return await self.raw_result()

    async def raw_result(self) -> T:
        """Like async_result, but fail without suspending.

        A collected coroutine cannot suspend, and other callers have their own YieldOnError.
        """
        try:
            if _threads.is_exiting():
                await _threads.stop_task_if_exiting()
            loan = self.worker.current_loan()
            woken = None
            if loan and (exchange := loan.send(self, _telemetry.engine_context())):
                if woken := wait_on_loan(loan, exchange):
                    await woken
                self._reduce_patience(exchange)
            if not woken or not self._future.done():
                self._submit()
                if not await wait_for_future(self._future, self._patience):
                    return self._stop_waiting()
            grant = self._finish()
            if _outbox.has_telemetry():
                await flush_telemetry_async(grant)
            if _threads.is_exiting():
                await _threads.stop_task_if_exiting()
            return self._outcome()
        except BaseException:
            self._abandon()
            raise

    def _reduce_patience(self, exchange: Exchange) -> None:
        if self._patience:
            self._patience = max(self._patience - (wire.now() - exchange.sent) / wire.SECOND, 0)

    def new_call(self, session: SessionState) -> Call | None:
        return None

    def read_response(self, call: Any, response: Any) -> object:
        raise NotImplementedError

    def record(self, result: Any) -> None:
        self._future.offer(result)

    def adopt(self, call: Any) -> None:
        self._is_started = True
        self._start_with(call)

    def _start_with(self, call: Any) -> None:
        """Like _start, for a request from new_call. It must reach the transport in any case."""
        raise NotImplementedError

    def _outcome(self) -> T:
        """Return the result, or raise a copy of an Error.

        The job refers to the original, so its traceback would form a cycle with the caller's stack.
        In an outage, collecting those cycles would pause the process.
        """
        result, error = self._future.outcome()
        if error:
            raise _copy_with_cause(error) if isinstance(error, Error) else error
        return result  # type: ignore[return-value]  # only an error comes without a result

    def _stop_waiting(self) -> T:
        raise NotImplementedError

    def _submit(self) -> None:
        if not self._is_started:
            self.worker.call_soon(self._start_once)

    def _start_once(self) -> None:
        if not self._is_started and not self._future.done():
            self._is_started = True
            self._start()

    def _finish(self) -> Grant | None:
        """Start the span of the result and return the result, if it is a grant."""
        del self._work  # the worker thread must not drop the last reference to the caller's objects
        result, error = self._future.outcome()
        grant = result if isinstance(result, Grant) else None
        if self._wait:
            self._wait.end(grant or error)
        if grant:
            _telemetry.start_hold(grant, self._wait)
        return grant

    def _start(self) -> None:
        engine = self.worker.engine
        engine.releases.begin_call()
        self._task = engine.calls.start(self._work(engine), self._on_done)

    def _on_done(self, task: asyncio.Task[T]) -> None:
        if task.cancelled():
            self._future.set_exception(Closed(CLOSED_MESSAGE))
        elif error := task.exception():
            self._future.set_exception(error)
        else:
            self._future.set_result(task.result())

    def _abandon(self) -> None:
        if self._future.done() and self._future.exception():
            return  # there is nothing to cancel or undo
        with contextlib.suppress(Closed):
            # Defer the cancellation by one loop iteration so that the task starts first. A release
            # that is canceled before it starts would not continue in the background.
            self.worker.call_soon(lambda: asyncio.get_running_loop().call_soon(self._cancel))

    def _cancel(self) -> None:
        task = self._task
        if task and not task.cancel() and self._undo and not task.cancelled() and not task.exception():
            self._undo(task.result())


class QueryJob(Job[T]):
    """Runs a query. It raises Unavailable after the client's timeout, or at the time due."""

    _call: Call | None = None

    def __init__(self, worker: Worker, query: Query[T], due: int) -> None:
        super().__init__(worker, functools.partial(_run_with_timeout, self._run, due))
        self._query, self._due = query, due

    def new_call(self, session: SessionState) -> Call | None:
        if self.worker.engine.releases.pending or self._due < wire.now() + MIN_WAIT * wire.SECOND:
            return None
        return Call(self._query.kind, self._query.fields.copy)

    def read_response(self, call: Call, response: wire.Fields) -> T:
        return self._query.read(response)

    def _start_with(self, call: Call) -> None:
        self._call = call
        self._start()

    async def _run(self, engine: Engine) -> T:
        if self._call:
            return self._query.read(await engine.transport.request(self._call))
        return await engine.query(self._query)


async def _run_with_timeout(work: Work[T], due: int, engine: Engine) -> T:
    seconds = min(engine.config.timeout, max((due - wire.now()) / wire.SECOND, MIN_WAIT))
    with Timeout(seconds, lambda: engine.timeout_error(seconds)):
        return await work(engine)


def _copy_with_cause(error: Error) -> Error:
    result = copy.copy(error)
    if error.__cause__:
        result.__cause__ = error.__cause__
    return result


def flush_telemetry(grant: Grant | None = None) -> None:
    """Wait briefly for pending log records and spans, so that they precede the caller's return."""
    if _outbox.has_telemetry():
        limit = _flush_limit(grant)
        _outbox.logs.flush(limit)
        _outbox.spans.flush(limit)


async def flush_telemetry_async(grant: Grant | None = None) -> None:
    limit = _flush_limit(grant)
    await _outbox.logs.flush_async(limit)
    await _outbox.spans.flush_async(limit)


def _flush_limit(grant: Grant | None) -> float:
    """Return the seconds of a new grant's validity that telemetry may use up."""
    return grant.deadline.remaining() / wire.SECOND / 20 if grant else math.inf
