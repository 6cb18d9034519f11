"""Base classes with the non-blocking logic that the blocking and asyncio locks share."""

from __future__ import annotations

import contextlib
import copy
import functools
import math
import sys
import threading
from collections.abc import Iterator

from . import _arguments, _handover, _nesting, _telemetry, _watchdog, wire
from ._body import announce_release
from ._completion import CompletionJob
from ._durations import Duration
from ._engine import LeaseRef
from ._grant import SHUTDOWN_MESSAGE, Grant
from ._job import Job
from ._lock_jobs import ReleaseJob
from ._log import log
from ._request import delay_nanoseconds, lease_nanoseconds
from ._result import Outcome, Result, build_optional_result, build_result, read_result, result_of
from ._run import NotRecorded, not_recorded
from ._threads import Caller, Future, is_exiting, stop_if_exiting
from ._views import END_REASONS, EndReason, Waiter, enum_name
from ._worker import Worker
from .errors import Broken, Closed, Error, Lost, NotHeld, Rejected, TimeLimit, Unavailable, Yielded, invalid, wrong_type


class LostBeforeRelease(Lost, NotHeld):
    """Raised by a with block whose hold has been given up before the block's end."""


class BaseLock:
    """Base class for held locks. Its properties are thread-safe and never block."""

    _runs_function = False  # whether this is a leadership of lead, or a shard

    def __init__(self, worker: Worker, grant: Grant) -> None:
        self._worker, self._grant = worker, grant
        # Acquired by the first call to release(), and unlocked only if a delayed release fails.
        self._release_once = threading.Lock()
        self._rejects_blocks = False  # set when the last block or an iteration ends
        self._sites: list[_nesting.Site] = []
        self._block_keys: list[object] = []  # of a lease's with blocks in Engine.lease_blocks

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {', '.join(self.names)} token={self.token} held={not self._grant.error()}>"

    @property
    def names(self) -> tuple[str, ...]:
        """The names of the held locks."""
        return self._grant.names

    @property
    def token(self) -> int:
        """The fencing token. Send it with every write."""
        return self._grant.token

    @property
    def floor(self) -> int:
        """The lowest fencing token that a resource should still accept.

        For an exclusive lock, it equals token. A resource should remember the highest floor that it
        has received and reject lower tokens. If the hold covers several names, this is the highest
        of their floors.
        """
        return self._grant.outcome.floor

    @property
    def behind(self) -> int:
        """The number of other requests that were still waiting when the lock was granted."""
        return self._grant.outcome.waiters_behind

    @property
    def previous(self) -> EndReason:
        """The reason the previous hold ended."""
        return enum_name(END_REASONS, self._grant.outcome.previous.how)

    @property
    def previous_result(self) -> Result:
        """The outcome and exit code of the work under the previous hold.

        After "failed" or "interrupted", that work may be incomplete.
        """
        return read_result(self._grant.outcome.previous_result, self._grant.outcome.previous.how)

    @property
    def slot(self) -> int | None:
        """The lowest zero-based slot number that is held, or None if the lock has no slots."""
        slot = self._grant.outcome.slot
        return slot - 1 if slot else None

    @property
    def item(self) -> str:
        """The item that a pool has granted, without the pool's name, or "" for any other hold."""
        return self._grant.outcome.item

    @property
    def pool_count(self) -> int:
        """The count of the pool that has granted the item, or 0 if its items are listed.

        Use it to map keys to shards. All running shards of a pool have the same count.
        """
        return self._grant.outcome.pool_count

    @property
    def held(self) -> bool:
        """Whether the lock is still held.

        Each access reads the clock. Once false, it stays false.
        """
        return self._error() is None

    @property
    def valid_for(self) -> float:
        """The number of seconds for which the lock stays valid without further confirmation."""
        return 0.0 if self._error() else self._grant.remaining() / wire.SECOND

    @property
    def time_left(self) -> float | None:
        """The seconds until the request's deadline, 0 after it, or None if there is no deadline."""
        due = self._grant.due
        return None if due == wire.FOREVER else max(due - wire.now(), 0) / wire.SECOND

    @property
    def lost(self) -> Lost | None:
        """The error that describes the loss, or None if the lock is held or was released."""
        error = self._grant.shared_error()
        return copy.copy(error) if isinstance(error, Lost) else None

    @property
    def breaking(self) -> Broken | None:
        """A Broken error if an operator is forcibly ending (breaking) the hold, or None.

        The lock stays held until the end of the operator's grace period. For a lease, the break is
        reported by the next renewal.
        """
        grace = self._grant.grace
        return grace.error if grace and isinstance(grace.error, Broken) else self._grant.lease_break

    def check(self) -> None:
        """Raise Lost after a loss, NotHeld after a release, or TimeoutError after the deadline."""
        self._require_held()
        if self.time_left == 0:
            raise self._deadline_error()

    def progress(self) -> None:
        """Restart the timer of at_most. The call does not contact the cluster.

        It has no effect without a time limit, or after the limit has passed.
        """
        if limit := self._grant.limit:
            limit.restart()

    def set_result(self, outcome: Outcome, *, exit_code: int | None = None, message: str = "") -> None:
        """Set the result that the release reports. The call does not contact the cluster.

        The result takes precedence over that of a with block, unless the lock is lost.

        Args:
            outcome: "succeeded", "failed" or "interrupted".
            exit_code: The exit code of the work, from 0 to 2**32 - 1.
            message: Text for the history. It is truncated to 256 bytes.
        """
        self._grant.report.explicit = build_result(outcome, exit_code, message)

    def _require_held(self) -> None:
        if error := self._error():
            raise error

    def _waits_for_end(self, seconds: float) -> Iterator[float | None]:
        """Yield the timeouts of a wait for the end. Raises TimeoutError at the deadline."""
        while not self._grant.shared_error():
            if (left := self.time_left) == 0:
                raise self._deadline_error()
            if left is None or left > seconds:
                yield None if seconds == math.inf else seconds
                return
            yield left  # an inherited deadline can end with its block in the meantime
            seconds -= left

    def _deadline_error(self) -> TimeoutError:
        return TimeoutError(f"{self.names[0]}: the deadline has passed")

    def _error(self) -> Error | None:
        """Return the error that ended the hold. At exit, a daemon thread's work stops here."""
        error = self._grant.error()
        if not isinstance(error, Lost):
            stop_if_exiting()
        return error

    def _end_future(self) -> Future[Error]:
        """Return a future that completes when the hold ends.

        A lease's expiry timer is started only here, because a running timer would keep an
        unused lease from being garbage collected.
        """
        grant = self._grant
        if ttl := grant.unwatched_ttl:
            grant.unwatched_ttl = 0
            _watchdog.watch(grant.deadline.remaining, grant.ended, grant.expire)
            with contextlib.suppress(Closed):  # closing the client also ends the lease
                self._worker.call_soon(lambda: grant.deadline.watch(ttl, grant.ended, grant.expire))
        return grant.ended

    def _begin_block(self) -> Error | None:
        """Register a with block, and return the error that keeps its body from running, if any."""
        caller = Caller()
        _nesting.enter(self._grant, self._worker.lifecycle, self._sites, _nesting.Site(sys._getframe(1), caller))
        if self._grant.lease != wire.NO_ID:
            key = object()
            self._block_keys.append(key)
            self._worker.engine.lease_blocks[key] = self._grant
        _telemetry.enter_hold(self._grant)
        self._grant.blocks[object()] = caller  # close ends the grant, and then reads this
        if self._rejects_blocks and not self._grant.delay_requested:  # the release may be imminent
            return self._grant.error() or self._grant.released_error()
        return self._grant.error()

    def _end_block(self, exc: BaseException | None) -> bool:
        """Unregister a with block, and return whether the caller must release the lock.

        If the hold has ended, its last user releases it, because the others need time to stop.
        """
        _nesting.leave(self._grant, self._sites)
        _telemetry.leave_hold(self._grant)
        # A block that was rejected has done no work.
        result = None if self._rejects_blocks and isinstance(exc, NotHeld) else result_of(exc)
        was_lost = isinstance(self._grant.shared_error(), Lost) and not self._has_stopped_in_time(exc)
        self._grant.report.end_work(result, lost=was_lost)
        self._grant.relinquished = True  # close reads this as soon as it finds no user
        if self._remove_block() and not (self._grant.error() and self._grant.is_used_by_another(Caller())):
            return not self._skip_release() and not (exc is not None and self._release_if_outer_ended())
        if lost := self.lost:
            raise lost
        return False

    def _has_stopped_in_time(self, exc: BaseException | None) -> bool:
        """Return whether a leader's function has finished while a shutdown was waiting for it."""
        if not self._runs_function or isinstance(exc, (Lost, Closed)) or self._worker.lifecycle.is_stopping:
            return False
        return str(self._grant.shared_error()) == SHUTDOWN_MESSAGE and not self._grant.find_expiry()

    def _complete_block(self) -> None:
        """Record that a with block has ended and made its release, which a shutdown waits for."""
        if self._block_keys:
            with contextlib.suppress(LookupError):  # ExitStack.push ends a block without entering it
                del self._worker.engine.lease_blocks[self._block_keys.pop()]

    def _remove_block(self) -> bool:
        """Remove the caller's with block, and return whether it was the last one."""
        blocks = self._grant.blocks
        while running := blocks.copy():  # a release removes all blocks
            own = [key for key, caller in running.items() if caller == Caller()] if len(running) > 1 else []
            key, *_ = own or running
            if blocks.pop(key, None):
                break
        if blocks:
            return False
        self._rejects_blocks = True
        return not blocks  # a block that starts now is either registered or sees the flag

    def _begin_iteration(self, min_term: int | None, priority: int) -> bool:
        """Register an iteration of a campaign loop, and return whether its body may run."""
        campaign = sys._getframe(1)
        _nesting.enter(self._grant, self._worker.lifecycle, self._sites, _nesting.LoopSite(campaign.f_back or campaign))
        if min_term is not None:
            self._yield_after(min_term, priority)
        self._grant.is_leadership = True
        self._grant.user = Caller()  # close ends the grant, and then reads this
        if self._worker.lifecycle.has_shutdown:
            self._grant.report.unused = True  # the next leader must see the previous one's outcome
            return False
        return self.held

    def _end_iteration(self, exc: BaseException | None) -> bool:
        """Unregister an iteration, and return whether the caller must release the lock.

        The with block of another caller loses the lock, and releases it at its own end. If the
        campaign was abandoned, any with block continues to lead.
        """
        grant, abandoned = self._grant, isinstance(exc, GeneratorExit)
        _nesting.leave(grant, self._sites)
        if self._has_exceeded_limit():
            log.warning("the leadership of %r has ended: %s", self.names[0], str(self.lost))
        # A generator receives GeneratorExit both after a break statement and after an exception.
        # It can arrive after the end of the client's with block has relinquished the hold.
        ended_earlier = self._runs_function or (abandoned and grant.relinquished)
        grant.report.end_work(None if abandoned else result_of(exc), lost=bool(self.lost) and not ended_earlier)
        grant.relinquished = True  # close reads this as soon as it finds no user
        grant.user = None
        if abandoned and grant.blocks:
            return False
        self._rejects_blocks = True  # a block that starts now is either registered or sees the flag
        if not grant.is_used_by_another(Caller()):
            return not self._release_if_outer_ended()
        if not grant.error():
            grant.end(LostBeforeRelease(wire.NOT_HELD, f"{self.names[0]}: the campaign's iteration has ended"))
        return False

    def _has_exceeded_limit(self) -> bool:
        return isinstance(self.lost, TimeLimit)

    def _may_lead_again(self, error: Exception) -> bool:
        """Return whether a leader's function has ended for a loss or break. Log its own error."""
        if isinstance(error, (Lost, Closed)):
            return bool(self.lost or self.breaking)
        if self._grant.report.lost:
            log.error("the leader of %r failed after its leadership had ended", self.names[0], error=error)
        return self._grant.report.lost

    def _skip_release(self) -> bool:
        """Return whether the end of a with block must keep the lease. Raises an unreported loss."""
        if not self._grant.delay_requested:
            return False
        self._grant.record_end()
        if not self._release_once.locked() and (lost := self.lost):
            raise lost
        return True

    def _release_if_outer_ended(self) -> bool:
        """Release without waiting if an enclosing hold has ended, and return whether one has."""
        if not _nesting.is_under_ended_hold(besides=self._grant):
            return False
        with self._release_job() as job:
            if job:
                job.detach()
        return True

    def _set_value(self, value: str | bytes) -> Job[None]:
        self._require_held()
        data = _arguments.lock_value(value)
        return Job.with_timeout(self._worker, lambda engine: engine.set_value(LeaseRef.from_grant(self._grant), data))

    def _nominate(self, to: Waiter | None) -> Job[int]:
        self._check_handover(to)
        return Job(self._worker, lambda engine: _handover.nominate(engine, self._grant, to))

    def _wait_for_successor(self, to: Waiter | None, timeout: Duration) -> Job[None]:
        self._check_handover(to)
        seconds = _arguments.timeout_seconds(timeout)
        return Job(self._worker, lambda engine: _handover.wait_for_successor(engine, self._grant, to, seconds))

    def _yield_after(self, min_term: int, priority: int) -> None:
        engine, grant = self._worker.engine, self._grant
        with contextlib.suppress(Closed):  # closing the client also ends the hold
            self._worker.call_soon(
                lambda: engine.calls.start(_handover.yield_to_higher_priority(engine, grant, priority, min_term))
            )

    def _check_handover(self, to: Waiter | None) -> None:
        if to is not None and not isinstance(to, Waiter):
            raise wrong_type(f"to must be a Waiter from get(), or None for the first waiter, not {type(to).__name__}")
        if self._grant.lease != wire.NO_ID:
            raise invalid(f"{self.names[0]}: a lease cannot be handed over to a waiter (use take_lease)")
        if self._grant.mode != wire.EXCLUSIVE:
            raise invalid(f"{self.names[0]}: only an exclusive lock can be handed over")
        self._require_held()

    def _renew(self, ttl: Duration) -> Job[None]:
        self._require_held()
        duration = lease_nanoseconds(ttl)
        return Job.with_timeout(self._worker, lambda engine: engine.extend(self._grant, duration))

    def _release_job(
        self,
        outcome: Outcome | None = None,
        exit_code: int | None = None,
        message: str = "",
        after: Duration | None = None,
    ) -> contextlib.AbstractContextManager[ReleaseJob | None]:
        """End the hold locally. The block receives the job, or None if there is nothing to send."""
        try:
            if result := build_optional_result(outcome, exit_code, message):
                self._grant.report.explicit = result
        except Rejected:
            self._grant.delay_requested |= bool(after)
            raise
        self._grant.relinquish()
        try:
            delay = delay_nanoseconds(after)
        except Rejected:
            self._grant.delay_requested = True
            raise
        if self._grant.inherited or not self._release_once.acquire(blocking=False):
            return contextlib.nullcontext()
        return _Release(self, delay)

    def _log_if_unconfirmed(self, error: Error) -> bool:
        """Log an error that only leaves a release unconfirmed, and return whether it is one."""
        if not isinstance(error, (Unavailable, Closed)):
            return False
        log.warning("the release of %s is not confirmed, and continues in the background: %s", self.names[0], error)
        return True

    def _handle_resign_error(self, error: Error) -> None:
        if not isinstance(error, Closed):  # closing the client completes the release
            self._log_if_unconfirmed(error)

    def _handle_release_error(self, error: Error, exc: BaseException | None) -> None:
        """Log, raise or ignore an error from the release at the end of a with block.

        An exception raised by the block takes precedence over a release error.
        """
        if isinstance(error, NotRecorded) and result_of(exc).outcome == "succeeded":
            raise error
        if not self._log_if_unconfirmed(error) and exc is None:
            if isinstance(error, NotHeld) and self._grant.lease == wire.NO_ID:
                raise LostBeforeRelease(error.code, f"{self.names[0]}: the hold ended before its release") from error
            raise error


class _Release:
    """Ends a hold locally, provides the job that releases it, and interprets the job's error."""

    def __init__(self, lock: BaseLock, delay: int) -> None:
        self._lock, self._delay = lock, delay

    def __enter__(self) -> ReleaseJob | None:
        worker, grant, delay = self._lock._worker, self._lock._grant, self._delay
        # Send the release even if release_lease() or take_lease() has already ended this hold
        # locally. The cluster may have rejected that request, so the lease may still exist.
        self._ended_before = grant.ended.done() and isinstance(grant.shared_error(), NotHeld)
        self._ended_by_ref = self._ended_before and not grant.delay_requested
        grant.delay_requested |= delay > 0
        announce_release(grant if grant.lease == wire.NO_ID else grant.lease)
        self._run = None if delay else grant.succeeded_run()
        grant.end_by_release()
        grant.record_end()
        if self._run:
            return CompletionJob(worker, grant, self._run)
        if grant.background_release and not worker.parked:
            self._release_in_background()
            return None
        return ReleaseJob(worker, grant, delay)

    def _release_in_background(self) -> None:
        worker = self._lock._worker
        try:
            worker.call_soon(functools.partial(worker.engine.release_in_background, self._lock._grant))
        except Closed:
            if not self._lock.lost and not self._ended_by_ref and not is_exiting():
                raise

    def __exit__(self, exc_type: object, error: BaseException | None, traceback: object) -> bool:
        if error is not None and not isinstance(error, Error):
            return False
        if self._run:
            if not self._run.is_recorded:
                raise not_recorded(self._lock.names[0], error) from error
            return True
        if self._delay and isinstance(error, Rejected) and not isinstance(error, NotHeld):
            self._lock._release_once.release()
            return False
        if lost := self._lock.lost:
            if isinstance(lost, Yielded) and isinstance(error, Unavailable):
                self._lock._log_if_unconfirmed(error)
            raise lost
        if isinstance(error, Closed) and is_exiting() and self._lock._grant.lease == wire.NO_ID:
            return True  # a destructor's lock ends with the process
        return self._ended_by_ref or (self._ended_before and isinstance(error, NotHeld))


class BaseLease(BaseLock):
    """Base class for leases."""

    @property
    def ref(self) -> str:
        """The reference with which any process can renew, release or take over the lease.

        Treat it as a secret.
        """
        return str(LeaseRef.from_grant(self._grant))
