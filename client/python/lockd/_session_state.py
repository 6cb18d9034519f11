"""The state of one session: its keepalives, commands and holds."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import hashlib
import os
import random
from collections.abc import Callable
from typing import Union

from . import _watchdog, wire
from ._commands import Acquire, Cancel, Command, Withdrawn
from ._config import Config
from ._connection import Connection
from ._grant import Deadline, Grant, Limit, check_outcome, outcome_error, safety_margin, validity_period
from ._holds import Holds
from ._log import log
from ._messages import (
    KeepAliveResponse,
    Nominated,
    Outcome,
    Ref,
    Reply,
    Revoked,
    SessionEnded,
    SuccessorReady,
    Throttle,
    WaitOver,
    decode,
    decode_reply,
)
from ._orphans import release_orphans, retained_lease
from ._pacer import Pacer
from ._request import Request
from ._revocations import Revocations
from ._tasks import Pending, SharedTask, Tasks, Timeout
from ._threads import Future
from ._transport import Call, Transport
from ._turns import Turns
from ._warnings import Warnings
from ._window import RequestWindow
from .errors import Broken, Closed, Error, Lost, Unavailable
from .wire import Fields

_Event = Union[KeepAliveResponse, WaitOver, Revoked, SessionEnded, Nominated, SuccessorReady]
_EVENTS: dict[int, type[_Event]] = {
    wire.KEEPALIVE_RESPONSE: KeepAliveResponse,
    wire.WAIT_OVER: WaitOver,
    wire.REVOKED: Revoked,
    wire.SESSION_ENDED: SessionEnded,
    wire.NOMINATED: Nominated,
    wire.SUCCESSOR_READY: SuccessorReady,
}
# Keepalive interval while requests are waiting. After a failover, a session that has waiters but no
# holds is ended by the cluster if it sends nothing for one second.
_WAITING_KEEPALIVE_INTERVAL = 0.5
_MAX_RESPONSIVE_DELAY = wire.SECOND  # of a KeepAlive's response
_ENDED_MESSAGE = "the cluster ended the session"


class SessionState:
    """An open session. It cannot be reopened after it ends."""

    @classmethod
    async def open(cls, config: Config, transport: Transport, background: Tasks, turns: Turns) -> SessionState:
        session_id, metadata = b"priv" + os.urandom(12), config.metadata().encode()
        call = Call(wire.OPEN, lambda: [session_id, config.ttl, config.grace, metadata])
        reply = await transport.command(call)
        check_outcome("open session", reply)
        return cls(config, transport, background, turns, Ref(session_id, reply.log_index), call.first_sent, reply.clock)

    def __init__(
        self,
        config: Config,
        transport: Transport,
        background: Tasks,
        turns: Turns,
        ref: Ref,
        sent: int,
        cluster_time: int,
    ) -> None:
        self.ref, self.turns, self.metadata = ref, turns, config.metadata()
        # The ID that identifies the session in reads. See "Private IDs" in client/README.md.
        self.public_id = b"publ" + ref.log_index.to_bytes(8, "big") + hashlib.sha256(ref.id).digest()[:4]
        self.deadline = Deadline(
            sent + validity_period(config.effective_ttl), Lost("the cluster did not confirm the session in time")
        )
        self.ended: Future[Error] = Future()
        self.grants = Holds()
        self._config, self.transport, self._background = config, transport, background
        self._incarnation = next((conn.incarnation for conn in transport.connections), wire.NO_ID)
        self._margin = safety_margin(config.effective_ttl)
        self.window = RequestWindow()
        self.pacer = Pacer(self.window)
        self.commands: dict[int, Command] = {}  # those that were sent, by sequence number
        self.warnings = Warnings()
        self._revocations = Revocations()
        self._last_min_hold_token = 0  # the highest token received for a minimum hold
        # The send time and cluster time of the last confirmed request, which set the deadline.
        self._confirmed_sent, self._confirmed_cluster_time = sent, cluster_time
        self._close_at: float | None = None  # the loop time from which Close may be sent, if ever
        self._close_options: list[Fields] = []
        self._closing, self._is_closed = SharedTask(background), False
        self._keepalive_number = 0
        self._pending_keepalives: dict[int, int] = {}  # send time of each unconfirmed KeepAlive
        self._loop = asyncio.get_running_loop()
        first_keepalive = sent + config.effective_ttl * random.uniform(0.1, 0.2)
        self._timer = self._loop.call_later((first_keepalive - wire.now()) / wire.SECOND, self._on_keepalive_timer)
        transport.listener = self
        self.deadline.watch(config.effective_ttl, self.ended, self._expire)
        _watchdog.watch(self.deadline.remaining, self.ended, self._expire_grants)

    def is_alive(self) -> bool:
        if not self.deadline.remaining():
            self._expire()
        return not self.ended.done()

    def require_alive(self) -> None:
        if not self.is_alive():
            raise Lost(str(self.ended.result()))

    def end(self, reason: str, *, leave_locks: bool = False, at_once: bool = False, lost: bool = True) -> None:
        """End all holds and pending commands, and decide whether and when Close may be sent.

        Close frees the locks, so unless at_once is true, their holders first get a margin to stop.
        It also skips lock-delays, so a lost session that has one is left to expire.
        """
        if self.ended.done():
            return
        lost = lost or not self.deadline.remaining()
        if not leave_locks and not (lost and any(grant.has_lock_delay for grant in self.grants)):
            self._close_at = self._loop.time()
            if self.grants and not at_once:
                self._close_at += safety_margin(self._config.effective_ttl) / wire.SECOND
        if lost and self.grants:
            self._close_options = [wire.option(wire.OPTION_LOST, 1)]
        self.transport.listener = None
        self._timer.cancel()
        unsent = self.pacer.stop()
        for grant in self.grants:
            grant.end(Lost(reason))
        for command in (*self.commands.values(), *unsent):
            command.finish(Lost(reason))
        self._background.start(self.send_close())
        self.ended.set_result(Lost(reason))
        log.info("session ended: %s", reason)

    async def _close_if_allowed(self) -> bool:
        """Send Close if and when end allows it, and return whether it did. Only this sends it."""
        if self._close_at is None:
            return False
        if (delay := self._close_at - self._loop.time()) > 0:
            await asyncio.sleep(delay)

        async def close() -> None:
            await self.transport.request(Call(wire.CLOSE, lambda: wire.with_options([self.ref], self._close_options)))
            self._is_closed = True

        if not self._is_closed:
            await self._closing.run(close)
        return True

    async def send_close(self) -> None:
        """Like _close_if_allowed, but give up after the TTL."""
        with contextlib.suppress(Unavailable), Timeout(self._config.ttl / wire.SECOND, Unavailable):
            await self._close_if_allowed()

    def _expire(self) -> None:
        self.end(str(self.deadline.error))

    def _expire_grants(self) -> None:
        """End the holds if the session has expired. Any thread may call it."""
        for grant in self.grants.copy():
            grant.expire()

    # Commands.

    async def command(self, kind: int, fields: Fields) -> Reply:
        """Send a command other than Acquire or Cancel, and return its Reply.

        Run this as a background task, so that cancellation cannot abandon a sequence number.
        The caller must ensure that the fields are sendable.
        """
        result: Pending[Reply] = Pending()
        command = Command(self, kind, fields.copy, result.set)
        try:
            return await self._run(command, result)
        finally:
            self.pacer.acknowledge(command)

    async def acquire(self, request: Request, on_outcome: Callable[[Outcome], None] | None = None) -> Grant:
        """Send an Acquire and wait for the grant.

        On any error the request is canceled, which also releases the lock if it was granted.
        on_outcome is called when the request is queued, and with its final outcome.
        """
        result: Pending[Reply] = Pending()
        command = Acquire(self, request, result.set)
        command.on_outcome = on_outcome
        try:
            reply = await self._run(command, result)
        except asyncio.CancelledError:
            self.abandon(command)
            raise
        except Error:
            if command.attempts:
                with contextlib.suppress(Error):
                    await self._background.run(self._cancel(command))
            self.pacer.acknowledge(command)
            raise
        return self.accept(command, reply)

    def accept(self, command: Acquire, reply: Reply) -> Grant:
        """Return the grant of an Acquire's final Reply, or raise Rejected."""
        request = command.request
        self.warnings.new_waits.pop(request.place, None)
        self.pacer.acknowledge(command, wait_ended=command.ends_wait)
        grant = self.read_grant(command, reply.outcome)
        if isinstance(grant, Error):
            raise copy.copy(grant)  # the variable would form a cycle with the traceback
        if not request.lease_ttl:
            self._add_grant(request, grant)
        return grant

    def is_idle(self) -> bool:
        """Return whether a command would be sent at once, and no other one is outstanding."""
        return self.window.is_idle() and self.pacer.may_acquire()

    def is_routine(self, reply: Reply) -> bool:
        """Return whether a Reply ends its command, and has no other effect on the session."""
        code = reply.outcome.code
        if code in (wire.QUEUED, wire.SESSION_UNKNOWN) or not self.deadline.remaining():
            return False
        if code == wire.GRANTED and self._revocations.find(reply.outcome.token, self.grants):
            return False
        return not self._was_paused(reply.clock)

    def abandon(self, command: Acquire) -> None:
        """Cancel an Acquire in the background, which also releases the lock if it was granted."""
        if command.seq:
            self._background.start(self._cancel(command))

    def is_responsive(self) -> bool:
        """Return whether the cluster still responds. Any thread may call it."""
        now = wire.now()
        silence = now - min(self._pending_keepalives.copy().values(), default=now)
        return bool(self.transport.connections) and silence < _MAX_RESPONSIVE_DELAY

    def handle_queued(self, command: Acquire) -> None:
        request = command.request
        if request.place.queued_in is not self:  # each new connection repeats the request
            request.place.queued_in = self
            self.warnings.new_waits[request.place] = request
        self.pacer.acknowledge(command)
        self._schedule_keepalive_within(_WAITING_KEEPALIVE_INTERVAL)

    def check_reply(self, reply: Reply) -> Reply | Error:
        """Return the Reply of a command, or Lost if the session has ended."""
        if reply.outcome.code == wire.SESSION_UNKNOWN:
            self.end(_ENDED_MESSAGE, at_once=True)
        return reply if self.is_alive() else Lost(str(self.ended.result()))

    def keep_min_hold(self, grant: Grant) -> None:
        """Record that a caller has received the grant, so that no cleanup ends its minimum hold."""
        self._last_min_hold_token = max(self._last_min_hold_token, grant.token)

    def read_grant(self, command: Acquire, outcome: Outcome) -> Grant | Error:
        """Return the grant or the error that a final outcome stands for, without storing it."""
        request = command.request
        if command.on_outcome:
            command.on_outcome(outcome)
        if outcome.code != wire.GRANTED and (error := outcome_error(", ".join(request.names), outcome)):
            return error
        names = (f"{request.names[0]}/{outcome.item}",) if outcome.item else request.names
        if request.lease_ttl:
            grant = lease_grant(names, outcome, request.lease, command.first_sent, request.lease_ttl)
        else:
            grant = Grant(names, outcome, self.deadline, request.owner, wire.NO_ID)
            if request.lacks_item(outcome):
                grant.end(Lost("the hold ended before its grant arrived"))
        grant.mode, grant.count, grant.has_lock_delay = request.mode, request.count, request.delay > 0
        grant.own_due, grant.limited_by, grant.value = request.own_due, request.limited_by, request.value
        grant.run = request.run
        if request.origin:
            grant.requester = request.origin.caller
        if request.lease_ttl:
            return grant
        grant.background_release = request.background_release and outcome.code != wire.REENTERED
        if request.at_most and outcome.code != wire.REENTERED:
            grant.limit = Limit(request.at_most)
        return grant

    def _add_grant(self, request: Request, grant: Grant) -> None:
        if request.min_hold:
            self.keep_min_hold(grant)
            if grant.outcome.code == wire.GRANTED:  # a re-entry shares the minimum hold of its ancestor
                grant.retained_lease = retained_lease(self.ref, grant.token)
        if grace := self._revocations.find(grant.token, self.grants):
            grant.revoke(grace, self._config.effective_ttl)
        self.grants.add(grant)

    async def _run(self, command: Command, result: Pending[Reply]) -> Reply:
        """Send a command whose on_done function sets result, and wait for its Reply."""
        self.require_alive()
        command.start()
        try:
            reply = await result.get()
        except asyncio.CancelledError:
            command.finish(Closed())
            raise
        self.require_alive()
        return reply

    async def _cancel(self, target: Acquire) -> None:
        """Cancel an Acquire, which also releases the lock if it was granted."""
        seq, request = target.seq, target.request
        result: Pending[Reply] = Pending()
        cancel = Cancel(self, target, result.set)
        try:
            if target.attempts:
                await self._run(cancel, result)
        except Withdrawn:
            pass
        except Lost:
            if request.lease_ttl or request.min_hold:
                if not await self._close_if_allowed():
                    await self._cancel_after_end(seq, request)
                await release_orphans(self.transport, self.ref, request, self._last_min_hold_token)
            raise
        finally:
            target.on_withdrawn = None
            self.pacer.acknowledge(cancel)
            self.pacer.acknowledge(target, wait_ended=True)

    async def _cancel_after_end(self, seq: int, request: Request) -> None:
        """Cancel an Acquire of a session that is left to expire, so that it cannot be granted."""
        cancel_seq = self.window.next_seq()
        try:
            header = [self.ref, cancel_seq, self.window.acked, []]
            await self.transport.request(Call(wire.CANCEL, lambda: [header, seq, request.names[0]]))
        finally:
            self.window.acknowledge(cancel_seq)

    # KeepAlives.

    def handle_connect(self, conn: Connection) -> None:
        if len({self._incarnation, conn.incarnation} - {wire.NO_ID}) > 1:  # a new node may not have one yet
            self.end("the cluster was restored or replaced")
        elif self.is_alive():
            self.send_keepalive(conn)

    def _on_keepalive_timer(self) -> None:
        if not self.is_alive():
            return
        self._timer = self._loop.call_later(self._config.effective_ttl / 5 / wire.SECOND, self._on_keepalive_timer)
        if self.commands:
            self._schedule_keepalive_within(_WAITING_KEEPALIVE_INTERVAL)
        for conn in self.transport.connections:
            self.send_keepalive(conn)
            if self.commands:  # a queued request has no response to watch
                self.transport.probe.watch_keepalive(conn)
        if not self.transport.connections:
            self.transport.start_failover()
        self.warnings.check_waits(self.grants)

    def _schedule_keepalive_within(self, seconds: float) -> None:
        if self._timer.when() > self._loop.time() + seconds:
            self._timer.cancel()
            self._timer = self._loop.call_later(seconds, self._on_keepalive_timer)

    def send_keepalive(self, conn: Connection) -> None:
        self._keepalive_number += 1
        self._pending_keepalives[self._keepalive_number] = wire.now()
        conn.send(wire.KEEPALIVE, [self.ref, self._keepalive_number, 0])
        self._loop.call_later(self._config.response_timeout, self._on_keepalive_timeout, self._keepalive_number)

    def _on_keepalive_timeout(self, number: int) -> None:
        if number in self._pending_keepalives and self.is_alive():
            self.transport.start_failover()

    def _confirm(self, conn: Connection, number: int, cluster_time: int) -> None:
        sent = self._pending_keepalives[number]
        if self.deadline.extend(sent + validity_period(self._config.effective_ttl)):
            self._confirmed_sent, self._confirmed_cluster_time = sent, cluster_time
        self._pending_keepalives = {n: sent_at for n, sent_at in self._pending_keepalives.items() if n > number}
        if len(self.transport.connections) > 1:
            # Send a KeepAlive now, or the cluster would treat the closing of the other connection
            # as a client disconnect.
            self._schedule_keepalive_within(0)
        self.transport.confirm(conn, sent)

    # Messages.

    def handle_message(self, conn: Connection, kind: int, fields: Fields) -> None:
        if kind in _EVENTS:
            event = decode(_EVENTS[kind], fields)
            self.check_clock(event.clock)
            if self.is_alive() and decode(Ref, event.session) == self.ref:
                self._handle_event(conn, event)
        elif kind == wire.THROTTLE and self.is_alive():
            self.pacer.throttle(decode(Throttle, fields).limit)

    def _handle_event(self, conn: Connection, event: _Event) -> None:
        if isinstance(event, SessionEnded):
            self.end(_ENDED_MESSAGE, at_once=True)
        elif isinstance(event, KeepAliveResponse):
            if event.result == wire.ENDED:
                self.end(_ENDED_MESSAGE, at_once=True)
            elif event.result == wire.RENEWED and event.number in self._pending_keepalives:
                self._confirm(conn, event.number, event.clock)
        elif isinstance(event, WaitOver):
            if call := self.commands.get(event.seq):
                call.finish(decode_reply([event.seq, event.log_index, event.clock, event.outcome]))
        elif isinstance(event, Nominated):
            self._handle_nomination(event.seq, event.log_index)
        elif isinstance(event, SuccessorReady):
            self._handle_successor_ready(event.token, event.log_index)
        else:
            self._revoke(event)

    def _handle_nomination(self, seq: int, index: int) -> None:
        def send_ready() -> None:
            if seq in self.commands:
                self._background.start(self.command(wire.READY, [seq]))

        def ready() -> None:
            with contextlib.suppress(RuntimeError):  # the loop is closed
                self._loop.call_soon_threadsafe(send_ready)

        command = self.commands.get(seq)
        if isinstance(command, Acquire) and index > command.nominated_at:  # it can arrive on several connections
            command.nominated_at = index
            command.request.on_nominated(ready)

    def _handle_successor_ready(self, token: int, index: int) -> None:
        for grant in self.grants.with_token(token):
            grant.successor_ready_at = max(grant.successor_ready_at, index)
            grant.on_successor_ready()

    def check_clock(self, cluster_time: int) -> None:
        """End the session if the local clock was paused, for example by a hypervisor."""
        if self._was_paused(cluster_time) and self.is_alive():
            self.end("the local clock was paused")

    def _was_paused(self, cluster_time: int) -> bool:
        """Cluster time never runs fast, so it can only get ahead if the local clock stopped."""
        elapsed = wire.now() - self._confirmed_sent
        drift = cluster_time - self._confirmed_cluster_time - elapsed
        return drift > self._margin + elapsed // 100 and self._confirmed_cluster_time > 0

    def _revoke(self, revoked: Revoked) -> None:
        # A node sends a revocation before it confirms a later KeepAlive, so the last confirmed
        # KeepAlive was sent before the break. It is therefore safe to measure the grace period from
        # that KeepAlive's send time.
        latest = self._confirmed_sent + validity_period(max(revoked.grace, self._config.ttl))
        until = min(wire.now() + revoked.grace, latest) if revoked.pending else 0
        deadline = Deadline(until, Broken(revoked.operator, revoked.reason, revoked.operator_account))
        self._revocations.add(revoked.token, deadline)
        self._revocations.trim(self.grants, len(self.commands))
        for grant in self.grants.with_token(revoked.token):
            grant.revoke(deadline, self._config.effective_ttl)


def lease_grant(names: tuple[str, ...], outcome: Outcome, lease: bytes, sent: int, ttl: int) -> Grant:
    return Grant(names, outcome, lease_deadline(sent, ttl), 0, lease)


def lease_deadline(sent: int, ttl: int) -> Deadline:
    return Deadline(sent + validity_period(ttl), Lost("the lease expired"))
