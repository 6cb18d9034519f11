"""Client operations. They run in the worker's event loop for both Client and AsyncClient."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import dataclasses
import functools
import itertools
import os
import re
from collections.abc import Callable
from typing import NamedTuple, TypeVar

from . import _arguments, _clock, _exit, _messages, _queries, _releases, _telemetry, _threads, _time_limit, wire
from ._commands import Release
from ._config import Config
from ._dialer import Dialer
from ._grant import CLOSED_MESSAGE, Grant, check_outcome, holds_in_use, safety_margin, validity_period
from ._leases import LeaseRegistry
from ._lifecycle import Lifecycle
from ._log import log
from ._messages import Outcome, Reply, decode_list
from ._pacer import OVERLOAD_MESSAGE
from ._parking import ParkedSession, close_on_disconnect
from ._queries import Query
from ._request import Request
from ._result import Report
from ._session_state import SessionState, lease_deadline, lease_grant
from ._tasks import NO_LIMIT, Cancelable, SharedTask, Tasks, Timeout, until_lost
from ._timers import Timers
from ._transport import Call, Transport
from ._turns import Turns
from ._views import Holder, LockInfo
from ._warnings import warn_still_held
from .errors import Broken, Deadlock, Error, Lost, NotAcquired, NotHeld, Rejected, Unavailable, error_for_code, invalid
from .wire import Fields

T = TypeVar("T")

_LEASE_GONE_MESSAGE = "the lease no longer exists"
_MAX_LINKED_HOLDERS = 10
_UNKNOWN_FLOOR = 1  # fences off no holder, whereas a guard would replace 0 with the token
# The seconds that close waits for the with blocks of other threads and tasks, and between checks.
_MAX_BLOCK_WAIT, _BLOCK_POLL_INTERVAL = 2, 0.002
_STOP_WAIT = 0.5  # the limit on that wait, in seconds after the deadline of a shutdown


class LeaseRef(NamedTuple):
    """Identifies a lease. Its string form is ID.TOKEN.NAME."""

    name: str
    id: bytes
    token: int

    @classmethod
    def from_grant(cls, grant: Grant) -> LeaseRef:
        return cls(grant.names[0], grant.lease, grant.token)

    @classmethod
    def parse(cls, text: str) -> LeaseRef:
        match = re.fullmatch(r"\s*([0-9a-fA-F]{32})\.([0-9]{1,19})\.([^\r\n]+)\s*", _arguments.text("ref", text))
        if not match:
            # The error omits the text, which may contain a secret.
            raise invalid("invalid lease reference: expected ID.TOKEN.NAME")
        return cls(match[3], bytes.fromhex(match[1]), int(match[2]))

    def __str__(self) -> str:
        return f"{self.id.hex()}.{self.token}.{self.name}"


class Renewal(NamedTuple):
    """The result of a successful lease renewal."""

    sent: int  # time from which the new TTL is measured
    broken: Broken | None  # the pending break, if an operator is breaking the lease


class Engine:
    """Implements the operations of one client.

    Its methods must run in the worker's thread, except that a caller with a loan can build a
    command with new_release, set_metadata and outcome_observer.
    """

    def __init__(self, config: Config) -> None:
        self.config = config
        self.dialer = Dialer(config)
        self.timers = Timers()
        self.transport = Transport(config, self.dialer, self.timers)
        self.calls = Tasks()  # application requests; close() cancels them
        self.background = Tasks()  # commands and cleanup; close() waits for them
        self.releases = _releases.PendingReleases()
        self.acquisitions: dict[Cancelable, Request] = {}  # the calls that wait for a lock
        self.completions: set[object] = set()  # the calls that record the success of a run
        self.turns = Turns()
        self.lifecycle = Lifecycle()
        self.drained = False  # whether the client was closed without unfinished work
        # The lease of each with block that has not completed its release. Any thread may change it.
        self.lease_blocks: dict[object, Grant] = {}
        self._session: SessionState | None = None
        self._opening = SharedTask(self.calls)
        self.owner_ids = itertools.count(1)  # an owner ID identifies a caller within the session
        self._leases = LeaseRegistry()
        # The new lease ID of each takeover that was canceled before its response arrived.
        self._takeover_ids: dict[LeaseRef, bytes] = {}

    @property
    def current_session(self) -> SessionState | None:
        """The open session, or None. An ended session unregisters from the transport."""
        return self._session if self.transport.listener is self._session else None

    def live_session(self) -> SessionState | None:
        """Like current_session, but first end a session whose deadline has passed."""
        session = self._session
        return session if session and session.is_alive() else None

    def timeout_scope(self, wait: int = 0) -> contextlib.AbstractContextManager[None]:
        """Return a context manager that raises Unavailable after wait plus the client's timeout."""
        if wait == wire.FOREVER:
            return NO_LIMIT
        seconds = wait / wire.SECOND + self.config.timeout
        return Timeout(seconds, lambda: self.timeout_error(seconds))

    def timeout_error(self, seconds: float) -> Error:
        endpoints = ", ".join(self.config.endpoints)
        cause = self.dialer.last_error or self.transport.last_error or f"no response from {endpoints}"
        session = self.current_session
        overload = f"; {OVERLOAD_MESSAGE}" if session and not session.pacer.may_acquire() else ""
        return Unavailable(f"lockd did not respond within {seconds:g} s: {self.dialer.disk_stall or cause}{overload}")

    async def ensure_session(self) -> SessionState:
        """Return the current session, opening one if necessary."""
        while not (session := self.live_session()):
            await self._opening.run(self._open)
        return session

    async def _open(self) -> None:
        self._session = await SessionState.open(self.config, self.transport, self.background, self.turns)

    def holds(self) -> set[Grant]:
        """Return the unreleased locks and the leases with a block. Any thread may call it."""
        return {*self.lease_blocks.copy().values(), *(self._session.grants.copy() if self._session else ())}

    def unconfirmed_releases(self) -> list[Grant]:
        return [work.grant for work in self.background if isinstance(work, Release)]

    def is_releasing(self) -> bool:
        has_pending_lease = self.lease_blocks or self._leases.has_pending_end
        return bool(has_pending_lease or self.completions or self.unconfirmed_releases())

    async def close(self) -> ParkedSession | None:
        """End all holds and requests. Return the session if some locks are still in use."""
        self.drained = not any(grant.is_open() for grant in self.holds())
        self.calls.cancel()
        self._leases.end_all(Lost(CLOSED_MESSAGE))
        if not (session := self.current_session):
            await self.join()
            return None
        handles = [grant for grant in session.grants if grant.handle_owner()]
        for grant in session.grants:
            grant.end(Lost(CLOSED_MESSAGE))
        await self._wait_for_work(session)
        in_use = holds_in_use(session.grants)
        if not self.lifecycle.has_shutdown:  # which has its own warning
            warn_still_held(grant for grant in handles if grant in in_use)
        # Close is not sent if it would free a lock in use, and it cannot report a result.
        releases = [
            grant for grant in session.grants - in_use if in_use or grant.report.result or grant.was_taken_away()
        ]
        for grant in releases:
            grant.relinquish()
            self.background.start(self.send_release(grant))
        is_arranged = any(grant.kept_until_death for grant in in_use)
        if in_use and not is_arranged and session.deadline.remaining():
            self.background.start(self._close_on_disconnect(session, self.lifecycle.abnormal))
        start = wire.now()  # these requests share one timeout with Close
        if releases or in_use or self.releases.pending:
            await self.join()
        session.end(CLOSED_MESSAGE, leave_locks=bool(in_use), at_once=True, lost=False)
        await self.join(wire.now() - start)
        return ParkedSession(self.config, self.dialer, session, self.lifecycle.abnormal) if in_use else None

    async def prepare_exit(self, abnormal: bool) -> None:
        """Cancel all requests, and arrange that the locks are freed when the process dies.

        The session stays alive until then, so a loss is still signaled. Running blocks lose their
        holds now if a subprocess could continue their work after the exit.
        """
        self.calls.cancel()
        await self.calls.join()
        if session := self.live_session():
            if session.grants or self.unconfirmed_releases():
                await self._close_on_disconnect(session, abnormal)
            _signal_running_blocks(session)
            await self.background.join()  # Close must not overtake a release
            if not session.grants:
                session.end(CLOSED_MESSAGE)
        await self.background.join()

    async def _close_on_disconnect(self, session: SessionState, abnormal: bool) -> None:
        grants = [*session.grants, *self.unconfirmed_releases()]
        await close_on_disconnect(self.transport, session, grants, abnormal)

    async def join(self, waited: int = 0) -> None:
        """Wait for all tasks, up to the client's timeout minus the nanoseconds already waited."""
        with contextlib.suppress(Unavailable), self.timeout_scope(-waited):
            await self.calls.join()
            await self.background.join()

    async def _wait_for_work(self, session: SessionState) -> None:
        """Give the blocks of other callers some time to end."""
        end = _clock.monotonic() + min(self.config.timeout, _MAX_BLOCK_WAIT, self.lifecycle.time_left() + _STOP_WAIT)
        while any(grant.is_used_by_another(self.lifecycle.closer) for grant in session.grants):
            if _clock.monotonic() >= end or _threads.is_exiting():
                return
            await asyncio.sleep(_BLOCK_POLL_INTERVAL)

    # Locks.

    async def acquire(self, request: Request) -> Grant:
        """Acquire a lock, unless the request's parent is lost first."""
        if not request.ancestors:
            return await self._acquire(request)
        parent = request.ancestors[0]
        with until_lost(parent):
            grant = await self._acquire(request)
        error = parent.error()
        if isinstance(error, Lost):
            self.discard(grant)
            raise error
        return grant

    async def _acquire(self, request: Request) -> Grant:
        """Acquire a lock. If the session is lost while waiting, retry in a new session."""
        with self.timeout_scope(request.wait):
            overtakes = _releases.has_earlier()
            if overtakes and not request.may_overtake():
                overtakes = False
                await _releases.wait_for_earlier()
            while True:
                session = self.live_session() or await self.ensure_session()
                try:
                    grant = await self._reenter(session, request) if request.ancestors else None
                    if not grant and overtakes:
                        overtakes = False
                        grant = await self._overtake(session, request)
                    grant = grant or await self._acquire_in_session(session, request)
                except Lost:
                    if request.parent:
                        raise
                    # Close the old session first, if allowed. Otherwise a non-blocking retry
                    # could conflict with a grant to it. The close runs in a separate task, so that
                    # its timeout cannot swallow a cancellation of this task.
                    await self.background.run(session.send_close())
                else:
                    grant.ancestors = request.ancestors
                    self._enforce_limit(session, grant)
                    return grant

    def _enforce_limit(self, session: SessionState, grant: Grant) -> None:
        if grant.limit:
            release = functools.partial(self.start_release, grant, lambda _: None)
            _time_limit.enforce(session, grant, grant.limit, self.config.ttl, release)

    async def acquire_again(self, lost: SessionState, request: Request) -> Grant:
        """Continue like _acquire with a request whose first attempt was lost with its session."""
        elapsed = 0 if request.wait == wire.FOREVER else wire.now() - request.created_at
        with self.timeout_scope(request.wait - elapsed):
            await self.background.run(lost.send_close())
            return await self._acquire(request)

    async def _overtake(self, session: SessionState, request: Request) -> Grant | None:
        """Send a request at once, but report its outcome only after the earlier releases.

        The result is None after a rejection, whose cause may be a hold that is being released.
        """
        try:
            grant = await self._acquire_in_session(session, request)
        except Rejected:
            await _releases.wait_for_earlier()
            return None  # the caller repeats the request
        try:
            await _releases.wait_for_earlier()
        except asyncio.CancelledError:
            self.discard(grant)
            raise
        session.require_alive()
        return grant

    async def _reenter(self, session: SessionState, request: Request) -> Grant | None:
        """Re-enter the lock if an ancestor holds it. Otherwise, return None.

        An ancestor is an enclosing lock. Only a re-entry reuses its owner ID, so requests with the
        same parent exclude each other.
        """
        held = (grant for grant in request.ancestors if grant in session.grants and not grant.error())
        holders = (grant for grant in held if grant.mode != wire.SLOT and set(grant.names) & set(request.names))
        if request.mode == wire.SLOT or not (ancestor := next(holders, None)):
            return None
        if not request.reentrant or request.mode != ancestor.mode or len(ancestor.names) > 1:
            raise error_for_code(wire.ALREADY_HELD, f"{', '.join(request.names)}: already held")
        if request.at_most:
            raise invalid(f"{request.names[0]}: at_most does not apply to a re-entry (set it on the outermost lock)")
        if request.value not in (b"", ancestor.value):
            raise invalid(f"{request.names[0]}: a re-entry cannot change the value (use set_value)")
        if request.min_hold:  # it can apply to the ancestor even if the request gets no response
            session.keep_min_hold(ancestor)
        ancestor.background_release = False  # the releases of one hold must not overtake each other
        # The ancestor's hold can end while the request is in flight.
        with contextlib.suppress(NotAcquired, Deadlock):
            grant = await self._acquire_in_session(session, dataclasses.replace(request, owner=ancestor.owner, wait=0))
            if grant.token == ancestor.token:
                grant.limit = ancestor.limit
                grant.value, grant.root = ancestor.value, ancestor.root or ancestor
                # Any level can set the lock-delay of the hold, and can outlast the others.
                grant.has_lock_delay = grant.root.has_lock_delay = grant.has_lock_delay or grant.root.has_lock_delay
                return grant
            with contextlib.suppress(NotHeld, Lost):
                await self.background.run(self.send_release(grant))  # another nested request may share it
        return None

    async def _acquire_in_session(self, session: SessionState, request: Request) -> Grant:
        if not request.names:
            raise invalid("at least one lock name is required")
        await self.turns.take(request)
        request.owner = request.owner or next(self.owner_ids)
        self.set_metadata(session, request)
        if request.lease_ttl:
            request = dataclasses.replace(request, lease=os.urandom(16))
        grant = await session.acquire(request, self.outcome_observer(session, request))
        if not request.lease_ttl:
            return grant
        # A repeated grant has no slot number if its hold has ended in the meantime.
        may_have_ended = (request.mode == wire.SLOT and not grant.outcome.slot) or request.lacks_item(grant.outcome)
        return await self._init_lease(grant, request.lease_ttl, may_have_ended)

    def set_metadata(self, session: SessionState, request: Request) -> None:
        """Give a request its own metadata, unless the session's metadata applies."""
        trace = _telemetry.trace_context()
        if trace or request.lease_ttl or request.candidate:
            request.metadata = session.metadata.encode(trace, request.candidate)

    def outcome_observer(self, session: SessionState, request: Request) -> Callable[[Outcome], None] | None:
        """Return the function that adds a request's outcomes to its wait span, if it has one."""
        if not (wait := _telemetry.current_wait()):
            return None

        def on_outcome(outcome: Outcome) -> None:
            wait.note_outcome(session.public_id, outcome)
            if outcome.code == wire.QUEUED and wait.recording and not wait.lookup:
                wait.lookup = contextvars.Context().run(self.calls.start, self._find_holders(wait, request.names[0]))

        return on_outcome

    async def _find_holders(self, wait: _telemetry.Wait, name: str) -> None:
        if lock := await self.get(name, _MAX_LINKED_HOLDERS):
            wait.holders = decode_list(_messages.Holder, lock.holders)

    def discard(self, grant: Grant) -> None:
        """Release a grant whose caller is no longer waiting for it, and end its minimum hold."""
        grant.relinquish()
        # A re-entered hold has been used, and a lease has no such option.
        grant.report.unused = grant.outcome.code == wire.GRANTED and grant.lease == wire.NO_ID

        async def release() -> None:
            with contextlib.suppress(Lost):  # the session's end also releases the lock
                await self.send_release(grant)
            if grant.retained_lease:
                await self.release_lease(LeaseRef(grant.names[0], grant.retained_lease, grant.token))

        self.background.start(release())

    async def send_release(self, grant: Grant, delay: int = 0) -> None:
        """Release a grant. Run it as a background task, because it must not be canceled."""
        grant.end_by_release()
        if grant.lease != wire.NO_ID:
            if grant.was_taken_away():
                if grant.has_lock_delay:
                    return  # the lease is left to expire, which applies the lock-delay
                grant.report.expired = grant.adopted and not delay
            ref = LeaseRef.from_grant(grant)
            if delay:
                self.record_delay_request(ref)
            await self._release_lease(ref, delay, grant.report)
            return
        done: asyncio.Queue[Error | None] = asyncio.Queue()
        self.start_release(grant, done.put_nowait)
        error = await done.get()
        await _releases.wait_for_earlier()
        if error:
            raise error

    def release_in_background(self, grant: Grant) -> None:
        """Start the release of a session hold. Later calls wait for it."""
        self.start_release(grant, self.add_background_release(grant))

    def add_background_release(self, grant: Grant) -> Callable[[Error | None], None]:
        """Order later calls after a release, and return the function that receives its error."""
        finish = self.releases.add()

        def on_done(error: Error | None) -> None:
            finish()
            if error and not isinstance(grant.shared_error(), Lost):  # or else the caller has raised that
                log.warning("the background release of %s failed: %s", grant.names[0], error)

        return on_done

    def start_release(self, grant: Grant, on_done: Callable[[Error | None], None]) -> None:
        """Release a session hold that has ended locally, and pass the error to on_done."""
        session = self._session
        if session and session.is_alive() and (release := self.new_release(session, grant, on_done)):
            session.grants.discard(grant)
            release.start()
        else:
            on_done(None)

    def new_release(
        self, session: SessionState, grant: Grant, on_done: Callable[[Error | None], None]
    ) -> Release | None:
        """Return the command that releases a grant, or None if none must be sent."""
        if grant in session.grants and not grant.kept_until_death:
            return Release(session, self.background, grant, on_done)
        return None

    async def set_value(self, ref: LeaseRef, value: bytes) -> None:
        """Set the value of a lease, or of a session hold if the lease ID is zero."""
        await _releases.wait_for_earlier()
        fields = [ref.name, ref.token, ref.id, value]
        wire.check_sendable(fields)
        session = await self.ensure_session()
        try:
            check_outcome(ref.name, await self.background.run(session.command(wire.SET_VALUE, fields)))
        except NotHeld:
            self._leases.end(ref.id, Lost(_LEASE_GONE_MESSAGE))
            raise

    async def break_hold(self, name: str, token: int, details: Broken, grace: int, now: bool) -> None:
        call = _new_call(wire.BREAK, [name, token, details.by, details.reason, grace, now])
        await _releases.wait_for_earlier()
        try:
            reply = await self.transport.command(call)
        except (Error, asyncio.CancelledError):
            if now and call.attempts:  # the break may have taken effect
                self._leases.end_token(token, details)
            raise
        # After a retry, GONE means that an earlier attempt probably ended the hold.
        if reply.outcome.code == wire.GONE and call.attempts == 1:
            raise NotHeld(wire.GONE, f"{name}: not held with token {token}")
        if reply.outcome.code != wire.GONE:
            check_outcome(name, reply)
        if now:  # the notification to the holder of a lease is best effort
            self._leases.end_token(token, details)

    # Leases.

    async def renew_lease(self, ref: LeaseRef, ttl: int) -> Grant:
        _releases.ignore_earlier()  # the lease could expire in the meantime
        names, outcome = await self._describe_lease(ref)
        renewal = await self.renew(ref, ttl)
        grant = lease_grant(names, outcome, ref.id, renewal.sent, ttl)
        grant.adopted = True
        grant.report_lease_break(renewal.broken)
        return self._register_lease(grant, ttl)

    async def _describe_lease(self, ref: LeaseRef) -> tuple[tuple[str, ...], Outcome]:
        """Return the names and the outcome of a lease's grant, which other responses omit."""
        if known := self._leases.find(ref.id, ref.token):
            return known.names, known.outcome
        names: tuple[str, ...] = (ref.name,)
        outcome = _messages.bare_outcome(wire.GRANTED, ref.token, _UNKNOWN_FLOOR)
        with contextlib.suppress(Rejected):  # access rules may hide the lock
            lock = await self.get(ref.name, wire.MAX_ENTRIES, lease=ref.id)
            holders = decode_list(_messages.Holder, lock.holders if lock else None)
            holder = next((holder for holder in holders if holder.token == ref.token), None)
            if not lock or not holder:
                return names, outcome
            names = tuple(dict.fromkeys((ref.name, *(holder.names or ()))))
            outcome = outcome._replace(floor=lock.floor or _UNKNOWN_FLOOR, slot=min(holder.slots or [0]))
            if holder.mode == wire.EXCLUSIVE:
                outcome = outcome._replace(floor=ref.token)
                # No other hold can have ended since the grant. Several names have several reasons.
                if len(names) == 1:
                    outcome = outcome._replace(previous_hold=lock.previous_hold, previous_result=lock.previous_result)
            elif len(names) > 1:
                checks = await self.query(_queries.check(*((name, ref.token) for name in names)))
                outcome = outcome._replace(floor=max(outcome.floor, *(check.floor for check in checks)))
        return names, outcome

    async def renew(self, ref: LeaseRef, ttl: int) -> Renewal:
        call = _new_call(wire.RENEW_LEASE, [*ref, ttl])
        call.lease_token = ref.token
        try:
            with self._leases.renewing(ref.name, ref.id):
                _check_lease_outcome(ref.name, await self.transport.command(call), call.broken)
        except NotHeld:
            self._leases.end(ref.id, call.broken or Lost(_LEASE_GONE_MESSAGE))
            raise
        for grant in self._leases.handles(ref.id):
            grant.deadline.extend(call.attempt_sent + validity_period(ttl), ttl)
            grant.report_lease_break(call.broken)
        return Renewal(call.attempt_sent, call.broken)

    async def extend(self, grant: Grant, ttl: int) -> None:
        await self.renew(LeaseRef.from_grant(grant), ttl)
        if error := grant.error():
            raise error

    async def take_lease(self, ref: LeaseRef, ttl: int) -> Grant:
        # A retry after a timeout reuses the lease ID, so it receives the grant of the earlier
        # attempt. The time of that grant is unknown, so the lease is then renewed.
        earlier_id = self._takeover_ids.pop(ref, None)
        new_id = earlier_id or os.urandom(16)
        call = _new_call(
            wire.TAKE_LEASE, [*ref, new_id, ttl, self.config.metadata().encode(_telemetry.trace_context())]
        )
        call.lease_token = ref.token
        try:
            with self._leases.ending(ref.id, call):
                await _releases.wait_for_earlier()
                names, _ = await self._describe_lease(ref)
                reply = await self.transport.command(call)
        except asyncio.CancelledError:
            self._takeover_ids[ref] = new_id
            raise
        outcome = _check_lease_outcome(ref.name, reply, call.broken)
        sent = -ttl if earlier_id else call.first_sent
        grant = lease_grant(names, outcome, new_id, sent, ttl)
        grant.adopted = True
        return await self._init_lease(grant, ttl)

    def record_delay_request(self, ref: LeaseRef) -> None:
        for grant in self._leases.handles(ref.id):
            grant.delay_requested = True

    async def release_lease(self, ref: LeaseRef, delay: int = 0, report: Report | None = None) -> None:
        """Release a lease in a task that continues if the caller is canceled."""
        if delay:
            self.record_delay_request(ref)
        with self._leases.ending(ref.id):  # the task starts later and may outlive this call
            await self.background.run(self._release_lease(ref, delay, report))

    async def _release_lease(self, ref: LeaseRef, delay: int, report: Report | None) -> None:
        options = report.options() if report else []
        fields = wire.with_options([*ref, delay] if delay or options else [*ref], options)
        call = _new_call(wire.RELEASE_LEASE_AFTER if delay else wire.RELEASE_LEASE, fields)
        with self._leases.ending(ref.id, call):
            await _releases.wait_for_earlier()
            reply = await self.transport.command(call)
        # After a retry, GONE means that an earlier attempt released the lease.
        if reply.outcome.code != wire.GONE or call.attempts == 1:
            check_outcome(ref.name, reply)

    async def _init_lease(self, grant: Grant, ttl: int, may_have_ended: bool = False) -> Grant:
        """Register a new lease, renewing it first if it may have ended or the request was slow.

        The validity of a new lease is measured from the time its request was first sent.
        """
        try:
            if may_have_ended or grant.deadline.remaining() < validity_period(ttl) - safety_margin(ttl):
                sent = (await self.renew(LeaseRef.from_grant(grant), ttl)).sent
                grant.deadline = lease_deadline(sent, ttl)
        except (Error, asyncio.CancelledError):
            grant.has_lock_delay = grant.adopted = False  # no work has started
            self.discard(grant)
            raise
        return self._register_lease(grant, ttl)

    def _register_lease(self, grant: Grant, ttl: int) -> Grant:
        self._leases.add(grant)
        grant.unwatched_ttl = ttl
        return grant

    # Reads.

    async def read(self, kind: int, fields: Fields) -> Fields:
        await _releases.wait_for_earlier()
        response: Fields = await self.transport.request(_new_call(kind, fields))
        return response

    async def query(self, query: Query[T]) -> T:
        return query.read(await self.read(query.kind, query.fields))

    async def valid_tokens(self, name: str, tokens: list[int]) -> list[int]:
        valid: list[int] = []
        for start in range(0, len(tokens), wire.MAX_TOKENS):
            with self.timeout_scope():
                batch = await self.query(_queries.valid_tokens(name, tokens[start : start + wire.MAX_TOKENS]))
            valid += batch
        return valid

    async def get(self, name: str, limit: int, lease: bytes = wire.NO_ID) -> _messages.Lock | None:
        return await self.query(_queries.get(name, limit, lease))

    async def holders(self, name: str, liveness: bool) -> list[Holder]:
        return await self.query(_queries.holders(name, liveness))

    async def lock_info(self, name: str, limit: int, stale: bool = False) -> LockInfo | None:
        return await self.query(_queries.lock_info(name, limit, stale=stale))


def _signal_running_blocks(session: SessionState) -> None:
    """End their holds at exit. A block that the exiting thread has left open is like a handle."""
    if not _exit.may_have_children():
        return  # all work ends with the process, and a callback could change its exit status
    for grant in list(session.grants):
        if grant.is_used_by_another(_threads.exiting_caller()):
            grant.kept_until_death = True
            grant.end(Lost("the process is exiting"))


def _check_lease_outcome(name: str, reply: Reply, broken: Broken | None) -> Outcome:
    """Like check_outcome, but add the details of a break to the error."""
    try:
        return check_outcome(name, reply)
    except Rejected as error:
        if not broken:
            raise
        raise error_for_code(error.code, f"{error.text}: {broken}") from broken


def _new_call(kind: int, fields: Fields) -> Call:
    wire.check_sendable(fields)
    return Call(kind, lambda: fields)
