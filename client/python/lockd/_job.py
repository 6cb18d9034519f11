"""Jobs, through which the application's threads and tasks call the engine."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import math
from collections.abc import Callable, Coroutine
from typing import Any, Generic, TypeVar

from . import _nesting, _outbox, _telemetry, _threads, wire
from ._engine import Engine
from ._grant import CLOSED_MESSAGE, Grant
from ._loop import wait_for_future
from ._tasks import Timeout, YieldOnError
from ._threads import Future
from ._worker import FORKED_MESSAGE, Worker
from .errors import Closed, Error, Unavailable

MIN_WAIT = 0.1  # the seconds that a healthy cluster has for a response even after the deadline

T = TypeVar("T")
Work = Callable[[Engine], Coroutine[Any, Any, T]]


class Job(Generic[T]):
    """An Engine operation that one caller waits for with result() or async_result().

    The job is canceled if the caller is interrupted. If the operation has already succeeded by
    then, its result is passed to undo.
    """

    _patience: float | None = None  # the seconds after which the caller returns with _stop_waiting

    def __init__(self, worker: Worker, work: Work[T], undo: Callable[[T], None] | None = None) -> None:
        self.worker, self._work, self._undo = worker, work, undo
        self._future: Future[T] = Future()
        self._task: asyncio.Task[T] | None = None

    @classmethod
    def with_timeout(cls, worker: Worker, work: Work[T], undo: Callable[[T], None] | None = None) -> Job[T]:
        """Return a job that raises Unavailable after the client's timeout or a block's deadline."""
        due = min((grant.due for grant in _nesting.limiting_blocks()), default=wire.FOREVER)

        async def run_with_timeout(engine: Engine) -> T:
            seconds = min(engine.config.timeout, max((due - wire.now()) / wire.SECOND, MIN_WAIT))
            with Timeout(seconds, lambda: engine.timeout_error(seconds)):
                return await work(engine)

        return cls(worker, run_with_timeout, undo)

    def result(self) -> T:
        _threads.stop_if_exiting()
        try:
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
        if _threads.is_exiting():
            await _threads.stop_task_if_exiting()
        try:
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

    def _outcome(self) -> T:
        """Return the result, or raise a copy of an Error.

        The job refers to the original, so its traceback would form a cycle with the caller's stack.
        In an outage, collecting those cycles would pause the process.
        """
        error = self._future.exception()
        if isinstance(error, Error):
            raise _copy_with_cause(error)
        return self._future.result()

    def _stop_waiting(self) -> T:
        raise NotImplementedError

    def _submit(self) -> None:
        self.worker.call_soon(self._start)

    def _finish(self) -> Grant | None:
        """Start the span of the result and return the result, if it is a grant."""
        del self._work  # the worker thread must not drop the last reference to the caller's objects
        result, _ = self._future.outcome()
        if not isinstance(result, Grant):
            return None
        _telemetry.start_hold(result)
        return result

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
        with contextlib.suppress(Closed):
            # Defer the cancellation by one loop iteration so that the task starts first. A release
            # that is canceled before it starts would not continue in the background.
            self.worker.call_soon(lambda: asyncio.get_running_loop().call_soon(self._cancel))

    def _cancel(self) -> None:
        task = self._task
        if task and not task.cancel() and self._undo and not task.cancelled() and not task.exception():
            self._undo(task.result())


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
