"""The member of a pool that run_shards drives. See "Pools" in client/README.md."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import random
from collections.abc import Iterator

from . import _arguments, wire
from ._base_lock import BaseLock
from ._grant import CLOSED_MESSAGE, SHUTDOWN_MESSAGE, Grant, Move
from ._job import Job
from ._log import RepeatedWarning, log
from ._loop import call_when_done, wait_for_future
from ._request import Place, Request
from ._result import result_of
from ._tasks import Pending
from ._threads import Future
from ._worker import Worker
from .errors import Closed, Error, Forbidden, Lost, Yielded

_QUEUED_REQUESTS = 8  # it limits the shards that move to a member at a time
_MIN_RETRY_DELAY, _MAX_RETRY_DELAY = 0.5, 1  # seconds


class Member:
    """Joins a pool, again after each loss, and follows the cluster's instructions.

    The application's threads or tasks call next_shard, working and leave. The other methods run in
    the worker's thread, so a busy application does not delay the signal of a move.
    """

    _arrivals: asyncio.Queue[Grant | BaseException | None]
    _task: asyncio.Task[None] | None = None
    _has_left = False

    def __init__(self, worker: Worker, pool: str, value: str | bytes) -> None:
        self.worker, self._engine, self._pool = worker, worker.engine, _arguments.lock_name(pool)
        self._template = Request((self._pool,), value=_arguments.lock_value(value), candidate=True, for_pool=True)
        self._shards: dict[int, Grant] = {}  # by token
        # The thread that removes a shard from this map must release it.
        self._unstarted: dict[int, Grant] = {}
        self._early_moves: set[int] = set()  # a move can arrive before the grant of its shard
        self._work: set[Future[None]] = set()  # the end of each running function and its release
        self._rejected = RepeatedWarning("a request for the pool %r failed, and will be repeated: %s")

    def next_shard(self) -> Job[Grant | None]:
        """Return a job that waits for a new shard. Its result is None after a shutdown."""
        return _NextShardJob(self.worker, lambda _: self._take())

    @contextlib.contextmanager
    def working(self, shard: BaseLock) -> Iterator[bool]:
        """Yield whether the caller must run the shard's with block, and log a failure of that."""
        done = Future[None]()
        self._work.add(done)  # before the claim, so that a stop either prevents or awaits the work
        is_claimed = not self._has_left and self._unstarted.pop(shard.token, None) is not None
        shard._runs_function = True
        try:
            yield is_claimed
        except (Exception, SystemExit) as error:
            is_signal = isinstance(error, (Lost, Closed)) and (shard.lost or shard.breaking)
            if not is_signal and (isinstance(error, Exception) or result_of(error).outcome == "failed"):
                log.error("the function of the shard %r failed", shard.names[0], error=error)
            if isinstance(error, SystemExit):
                raise
        finally:
            if is_claimed:
                self._shards.pop(shard.token, None)
            self._work.remove(done)
            done.set_result(None)

    def leave(self) -> set[Future[None]]:
        """Start to leave the pool and to stop all shards. Return the futures of their work."""
        self._has_left = True
        with contextlib.suppress(Closed):  # closing the client also ends the holds
            self.worker.call_soon(self.cancel)
        return self._work.copy()

    def cancel(self) -> None:
        if self._task:
            self._task.cancel()

    async def _take(self) -> Grant | None:
        if not self._task:
            if self._has_left or self._engine.lifecycle.has_shutdown:
                return None
            self._arrivals = asyncio.Queue()
            self._task = self._engine.calls.start(self._run(), self._on_done)
            self._engine.acquisitions[self] = self._template  # a shutdown calls cancel
        if isinstance(arrival := await self._arrivals.get(), BaseException):
            raise arrival
        return arrival

    def _on_done(self, task: asyncio.Task[None]) -> None:
        del self._engine.acquisitions[self]
        self._arrivals.put_nowait(Closed(CLOSED_MESSAGE) if task.cancelled() else task.exception())

    async def _run(self) -> None:
        while True:
            self._engine.releases.begin_call()
            try:
                await self._serve(await self._acquire(wire.SHARED, wire.OPTION_JOIN, 1))
            except Error as error:
                if error.kind == "invalid":
                    raise
                self._rejected.log(self._pool, str(error))
            for done in self._work.copy():
                await wait_for_future(done)
            await _pause()

    async def _acquire(self, mode: int, tag: int, number: int) -> Grant:
        options = (wire.required_option(tag, number),)
        request = dataclasses.replace(self._template, mode=mode, options=options, place=Place())
        grant = await self._engine.acquire(request)
        grant.relinquished = True  # the application has no handle, so only a with block uses it
        return grant

    async def _serve(self, membership: Grant) -> None:
        """Run until the membership ends or is being broken. Then leave, and stop all shards."""
        engine, ended = self._engine, Pending[None]()
        call_when_done(membership.ended, lambda: ended.set(None))
        call_when_done(membership.breaking, lambda: ended.set(None))
        requests = [engine.calls.start(self._follow(membership, ended)) for _ in range(_QUEUED_REQUESTS)]
        try:
            await ended.get()
        finally:
            # Leave first, so that a released shard does not return to this member.
            membership.end_by_release()
            engine.release_in_background(membership)
            for request in requests:
                request.cancel()
            reason = SHUTDOWN_MESSAGE if engine.lifecycle.has_shutdown else "the client is leaving the pool"
            for shard in self._shards.copy().values():
                self._stop(shard, reason)
            self._early_moves.clear()

    async def _follow(self, membership: Grant, ended: Pending[None]) -> None:
        """Keep one request queued. Each outcome starts or moves a shard."""
        while True:
            try:
                self._start(await self._acquire(wire.EXCLUSIVE, wire.OPTION_MEMBER, membership.token))
            except Move as move:
                if shard := self._shards.get(move.token):
                    self._stop(shard, "the shard is moving")
                else:
                    self._early_moves.add(move.token)
            except Error as error:
                if error.kind == "lost":
                    return ended.set(None)
                if error.kind == "invalid" and not isinstance(error, Forbidden):
                    return ended.set(error)
                # A quota or a full cluster is no reason to stop the running shards.
                self._rejected.log(self._pool, str(error))
                await _pause()

    def _start(self, shard: Grant) -> None:
        if shard.token in self._early_moves:
            self._early_moves.remove(shard.token)
            self._engine.discard(shard)
        else:
            self._shards[shard.token] = self._unstarted[shard.token] = shard
            self._arrivals.put_nowait(shard)

    def _stop(self, shard: Grant, reason: str) -> None:
        """Signal the function of a shard. The cluster keeps the hold until that has returned."""
        if self._unstarted.pop(shard.token, None):
            del self._shards[shard.token]
            self._engine.discard(shard)
        else:
            shard.expire()
            shard.end(Yielded(reason))


class _NextShardJob(Job["Grant | None"]):
    """A job that returns None instead of failing because of a shutdown."""

    def _submit(self) -> None:
        try:
            super()._submit()
        except Closed as error:
            self._future.set_exception(error)

    def _outcome(self) -> Grant | None:
        if isinstance(self._future.exception(), Closed) and self.worker.lifecycle.has_shutdown:
            return None
        return super()._outcome()


async def _pause() -> None:
    await asyncio.sleep(random.uniform(_MIN_RETRY_DELAY, _MAX_RETRY_DELAY))
