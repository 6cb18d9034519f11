"""Grants and their validity deadlines. Any thread may query them."""

from __future__ import annotations

import copy
import os
import weakref
from collections.abc import Callable, Sequence, Set
from concurrent.futures import InvalidStateError
from typing import Any

from . import _watchdog, wire
from ._durations import format_duration
from ._expiries import Watched
from ._loop import running_timers
from ._messages import Outcome, Reply
from ._result import Report
from ._run import Run
from ._threads import Caller, Future
from .errors import Broken, Error, Lost, NotAcquired, NotHeld, TimeLimit, Unavailable, describe, error_for_code

CLOSED_MESSAGE = "the client is closed"
SHUTDOWN_MESSAGE = "the client is closed to new work, because it is shutting down"
_SUCCESS_CODES = wire.OK, wire.GRANTED, wire.REENTERED


def safety_margin(ttl: int) -> int:
    """Return the margin that the client subtracts from a TTL to allow for local delays."""
    return max(min(ttl // 10, wire.SECOND), wire.clock_resolution())


def validity_period(ttl: int) -> int:
    """Return how long a confirmed request keeps a hold valid, measured from its send time.

    See "Clocks" in client/README.md.
    """
    return ttl // 100 * 99 - safety_margin(ttl)


class Move(Error):
    """The outcome of a member's request if the work under the shard with this token must stop."""

    def __init__(self, token: int) -> None:
        super().__init__(token)
        self.token = token


def check_outcome(name: str, reply: Reply) -> Outcome:
    """Return the outcome of a Reply, or raise the error that it stands for."""
    if error := outcome_error(name, reply.outcome):
        raise error
    return reply.outcome


def outcome_error(name: str, outcome: Outcome) -> Error | None:
    if outcome.code in _SUCCESS_CODES:
        return None
    if outcome.code == wire.MOVE:
        return Move(outcome.token)
    if outcome.code == wire.EMBARGO:
        return Unavailable(f"{name}: {describe(outcome.code)}")
    error = error_for_code(outcome.code, f"{name}: {describe(outcome.code)}")
    if outcome.holder and isinstance(error, NotAcquired):
        if outcome.code != wire.SKIPPED:
            prefix = "" if outcome.code == wire.HELD else f"{describe(outcome.code)}, "
            error = type(error)(outcome.code, f"{name}: {prefix}held by {_quote(outcome.holder)}")
        error.holder = outcome.holder
    return error


def _quote(text: str) -> str:
    """Quote another client's text, so that it cannot add lines or control a terminal."""
    escaped = (c if c.isprintable() and c != "\\" else c.encode("unicode_escape").decode() for c in text)
    return '"' + "".join(escaped).replace('"', '\\"') + '"'


class Deadline:
    """A deadline that can be extended until it expires."""

    def __init__(self, until: int, error: Lost) -> None:
        self.until, self.error = until, error
        self._renewed_ttl = 0  # TTL of the lease renewal that set the deadline, if any
        self._expired = False  # once any thread has observed the expiry, an extension has no effect

    def remaining(self) -> int:
        # A mutex would not do, because a finalizer of the application can block its holder.
        now = wire.now()
        remaining = self.until - now
        if remaining <= 0:
            self._expired = True
        return 0 if self._expired else remaining

    def extend(self, until: int, renewed_ttl: int = 0) -> bool:
        """Move the deadline, unless it has expired. Of concurrent calls, any one can prevail."""
        extended = self.remaining() > 0 and self.until < until
        if extended:
            self.until, self._renewed_ttl = until, renewed_ttl
        return extended

    def watch(self, ttl: int, ended: Future[Error], on_expired: Callable[[], None]) -> None:
        """Call on_expired when the deadline expires, unless the ended future completes first."""
        if ended.done():
            return
        if self.remaining():
            interval = safety_margin(self._renewed_ttl or ttl) // 2
            running_timers().watch(Watched(self.remaining, ended.done, on_expired), interval)
        else:
            on_expired()


class Limit(Deadline):
    """The time limit of a hold, which its re-entries share."""

    def __init__(self, duration: int) -> None:
        super().__init__(wire.now() + duration, TimeLimit(f"time limit of {format_duration(duration)} exceeded"))
        self._duration = duration

    def restart(self) -> None:
        self.extend(wire.now() + self._duration)


def do_nothing() -> None:
    pass


class Grant:
    """The client-side state of a hold. Each re-entry has its own Grant."""

    grace: Deadline | None = None  # end of the grace period, if an operator broke the hold
    limit: Limit | None = None
    run: Run | None = None  # set if the request had a schedule
    lease_break: Broken | None = None  # a pending break that a renewal reported
    client: object = None  # identifies the client, once a block has started
    own_due = wire.FOREVER  # the request's own deadline, which does not end the hold
    limited_by: tuple[Grant, ...] = ()  # the holds whose deadlines the request has inherited
    finished_at = wire.FOREVER  # the end of the work, if the hold has its own deadline
    root: Grant | None = None  # for a re-entry, the grant that has started the hold
    value = b""  # as requested
    mode = wire.EXCLUSIVE
    count = 0  # the requested number of slots; 0 means 1
    has_lock_delay = False
    adopted = False  # whether this is a lease from a reference, whose lock-delay is unknown
    is_leadership = False
    kept_until_death = False  # whether the exit has signaled the work; no release is sent then
    loss_callbacks: Sequence[Future[None]] = ()  # the completions of started on_lost callbacks
    requester: Caller | None = None
    background_release = False  # whether the application's release returns without waiting
    retained_lease: bytes | None = None  # the lease that a release leaves for a minimum hold
    successor_ready_at = 0  # log index at which a nominee last reported that it is ready
    ancestors: tuple[Grant, ...] = ()  # the enclosing holds, innermost first
    entries = 0  # the running with blocks and campaign iterations, even after a release
    user: Caller | None = None  # the caller whose campaign loop is working under the hold
    relinquished = False  # whether the hold may be released once it has no user
    # Set if the application has requested a delayed release of the lease. Even if that has failed,
    # the end of a with block must not release the lease.
    delay_requested = False
    span: Any = None  # the OpenTelemetry span of the hold, once it has started
    handles: weakref.WeakSet[Grant] | None = None  # this client's grants for the lease
    unwatched_ttl = 0  # TTL of a lease whose expiry timer has not started
    _expiry: Lost | None = None  # a loss that error has returned before ended completed

    def __init__(self, names: tuple[str, ...], outcome: Outcome, deadline: Deadline, owner: int, lease: bytes) -> None:
        self.names, self.outcome, self.deadline, self.owner, self.lease = names, outcome, deadline, owner, lease
        self.token = outcome.token
        self.ended: Future[Error] = Future()  # result is Lost, or NotHeld after a release
        self.breaking: Future[Broken] = Future()
        self.on_successor_ready: Callable[[], None] = do_nothing
        # The callers that entered the running with blocks. Unique keys make a removal atomic.
        self.blocks: dict[object, Caller] = {}
        self.report = Report()
        self.record_end: Callable[[], None] = do_nothing  # ends the span and records the metrics
        self._pid = os.getpid()

    @property
    def inherited(self) -> bool:
        """Whether this process is a forked child of the holder.

        A child must not acquire the grant's mutexes, which may have been locked during the fork.
        """
        return self._pid != os.getpid()

    @property
    def due(self) -> int:
        """The deadline of the work. Only a block inherits one, so a handle can be kept."""
        return earliest_due(self.own_due, self.limited_by) if self.limited_by and self.client else self.own_due

    def note_finish(self) -> None:
        if self.own_due != wire.FOREVER and self.entries <= 0:
            self.finished_at = min(self.finished_at, wire.now())

    def error(self) -> Error | None:
        """Check the deadlines, and return the error that ended the hold or None if it is held."""
        error = self.shared_error()
        return error and copy.copy(error)

    def shared_error(self) -> Error | None:
        """Like error, but faster. The result must not be raised or passed to the application."""
        if self._pid != os.getpid():
            return Lost("the hold belongs to the parent of this forked process")
        if error := self.ended.peek():
            return error
        if not self._expiry and (self.grace or self.limit or not self.deadline.remaining()):
            self._note_expiry()
        return self._expiry

    def _note_expiry(self) -> None:
        if expiry := self.find_expiry():
            # The caller must not run the callbacks of ended, because Ctrl-C could interrupt them.
            self._expiry = expiry
            _watchdog.watch(lambda: 0, self.ended, self.expire)

    def add_loss_callback(self, done: Future[None]) -> None:
        vars(self).setdefault("loss_callbacks", []).append(done)  # atomic, unlike an assignment

    def is_used_by_another(self, caller: Caller | None) -> bool:
        """Return whether anyone but caller may be working under the hold."""
        user = self.user
        if user is not None and user != caller and user.is_alive():
            return True
        # A block can outlive the task or thread that entered it.
        return any(block != caller for block in self.blocks.copy().values())

    def is_running(self) -> bool:
        """Return whether a with block or an iteration is working under the hold."""
        return self.is_used_by_another(None)

    def is_in_use(self) -> bool:
        """Return whether work may be running under the hold, even if that has ended."""
        return self.is_running() or not self.relinquished or self.kept_until_death

    def users(self) -> list[Caller]:
        """Return the callers that run a with block or an iteration under the hold."""
        return [caller for caller in (self.user, *self.blocks.copy().values()) if caller]

    def handle_owner(self) -> Caller | None:
        """Return the caller that has acquired the hold, if that is open and has no block."""
        return self.requester if self.is_open() and not self.is_running() else None

    def is_open(self) -> bool:
        """Return whether the application has not finished with the hold."""
        return self.is_running() or not (self.relinquished or self.shared_error())

    def was_taken_away(self) -> bool:
        """Return whether the hold has ended by an expiry, a break or its time limit."""
        error = self.shared_error()
        return error is self.deadline.error or isinstance(error, Broken) or self.exceeded_limit() is not None

    def exceeded_limit(self) -> Lost | None:
        """Return the error of a time limit that has passed before the release, or None."""
        if not self.limit or self.limit.remaining() or self.report.unused:
            return None
        return self.limit.error if isinstance(self.shared_error(), Lost) else None

    def succeeded_run(self) -> Run | None:
        """Return the run, if its work has succeeded and the hold is still valid."""
        result = self.report.result if self.run and not self.shared_error() else None
        return self.run if result and result.outcome == "succeeded" else None

    def release_options(self) -> list[wire.Fields]:
        """Return the options of a session hold's release, which keep the lock-delay of a loss."""
        if self.has_lock_delay and self.was_taken_away():
            self.report.expired = True
        if self.limit and (error := self.exceeded_limit()):
            return self.report.interrupted_by(error).options()
        return self.report.options()

    def relinquish(self) -> None:
        """Record that the application has finished its work under the hold."""
        self.relinquished = True
        self.note_finish()
        self.blocks.clear()
        self.user = None

    def remaining(self) -> int:
        deadlines = filter(None, (self.grace, self.limit, self.deadline))
        return 0 if self.error() else min(map(Deadline.remaining, deadlines))

    def find_expiry(self) -> Lost | None:
        for deadline in (self.grace, self.deadline, self.limit):
            if deadline and not deadline.remaining():
                return deadline.error
        return None

    def expire(self) -> None:
        if error := self._expiry or self.find_expiry():
            self.end(error)

    def end(self, error: Error) -> None:
        try:
            self.ended.set_result(self._expiry or error)
        except InvalidStateError:  # keep the first error
            pass

    def end_by_release(self) -> None:
        if not self.shared_error():
            self.end(self.released_error())

    def released_error(self) -> Error:
        return NotHeld(wire.NOT_HELD, f"{self.names[0]}: released")

    def report_lease_break(self, error: Broken | None) -> None:
        """Record a pending break, if any. It does not shorten the lease."""
        if error and not self.lease_break:
            self.lease_break = error
            self.breaking.set_result(error)

    def revoke(self, grace: Deadline, ttl: int) -> None:
        if self.grace and self.grace.until <= grace.until:
            return
        self.grace = grace
        if isinstance(grace.error, Broken) and not self.breaking.done():
            self.breaking.set_result(grace.error)
        grace.watch(ttl, self.ended, self.expire)
        _watchdog.watch(grace.remaining, self.ended, self.expire)


def earliest_due(own: int, holds: Sequence[Grant]) -> int:
    """Return the earliest deadline. That of a hold no longer counts if its work ended in time."""
    return min([own, *(grant.own_due for grant in holds if grant.own_due <= grant.finished_at)])


def holds_in_use(grants: Set[Grant]) -> set[Grant]:
    """Return the grants under which work may be running, and their ancestors."""
    return {held for grant in filter(Grant.is_in_use, grants) for held in (grant, *grant.ancestors) if held in grants}
