"""One life of a session: its KeepAlives, its commands and its holds."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import os
import random
from collections.abc import Callable
from concurrent.futures import Future

from . import wire
from ._channel import Call, Channel
from ._config import Config
from ._grant import Deadline, Grant, accepted, margin, reach
from ._ledger import Ledger
from ._link import Link, log
from ._request import Request
from ._revocations import Revocations
from ._tasks import Tasks, time_limit
from .errors import Broken, Error, Lost, Refused, Unavailable, refusal
from .wire import Fields

_CLUSTER_TIME_FIELD = {wire.KEEPALIVE_ANSWER: 4, wire.REPLY: 2, wire.WAIT_OVER: 3, wire.REVOKED: 5, wire.SESSION_ENDED: 3}
_WAITING_BEAT_SECONDS = 0.5  # after a change of node, the cluster ends a session that only waits and is silent for a second
_ENDED = "the cluster has ended the session"


class Life:
    @classmethod
    async def open(cls, config: Config, channel: Channel, chores: Tasks) -> Life:
        session, metadata = b"priv" + os.urandom(12), config.metadata()
        call = Call(wire.OPEN, lambda: [session, config.ttl, config.grace, metadata])
        reply = await channel.ask(call)
        accepted("open a session", reply)
        return cls(config, channel, chores, [session, reply[1]], call.first_sent, reply[2])

    def __init__(self, config: Config, channel: Channel, chores: Tasks, name: Fields, sent: int, cluster_time: int) -> None:
        self.name = name  # the id and the index
        self.deadline = Deadline(sent + reach(config.span), Lost("the cluster did not confirm the session in time"))
        self.ended: Future[Error] = Future()
        self.grants: set[Grant] = set()
        self._config, self._channel, self._chores = config, channel, chores
        self._incarnation = next((link.incarnation for link in channel.links), None)
        self._ledger = Ledger()
        self._calls: dict[int, Call] = {}  # by seq
        self._revocations = Revocations()
        self._confirmed_sent, self._confirmed_cluster_time = sent, cluster_time  # what the deadline rests on
        self._beat_number = 0
        self._beats: dict[int, int] = {}  # when the unconfirmed KeepAlives were sent
        self._loop = asyncio.get_running_loop()
        first_beat = sent + config.span * random.uniform(0.1, 0.2)
        self._timer = self._loop.call_later((first_beat - wire.now()) / wire.SECOND, self._beat)
        channel.life = self
        self.deadline.watch(config.span, self.ended, self._expire)

    def alive(self) -> bool:
        self._expire()
        return not self.ended.done()

    def end(self, reason: str) -> None:
        """Ends all holds and commands, and then tells the cluster."""
        if self.ended.done():
            return
        log.info("the session has ended: %s", reason)
        self._channel.life = None
        self._timer.cancel()
        self._ledger.close()
        for grant in self.grants:
            grant.end(Lost(reason))
        for call in self._calls.values():
            call.finish(Lost(reason))
        self._chores.start(self.close_at_cluster())
        self.ended.set_result(Lost(reason))

    async def close_at_cluster(self) -> None:
        with contextlib.suppress(Unavailable), time_limit(self._config.ttl / wire.SECOND, Unavailable):
            await self._channel.ask(Call(wire.CLOSE, lambda: [self.name]))

    def _expire(self) -> None:
        if not self.deadline.left():
            self.end(str(self.deadline.error))

    def _require_alive(self) -> None:
        if not self.alive():
            raise Lost(str(self.ended.result()))

    # Commands.

    async def command(self, kind: int, fields: Fields, cancels: int = 0) -> Fields:
        """Sends any command but Acquire, and returns its Reply. Run it as a chore: a seq must not be left open."""
        wire.check_sendable(fields)
        seq = await self._ledger.next_seq(cancels)
        try:
            return await self._ask(seq, Call(kind, lambda: fields))
        finally:
            self._ledger.settle(seq)

    async def acquire(self, request: Request, on_queued: Callable[[], None], give_up: float | None) -> Grant:
        """Waits for the grant. On any error it cancels the request, which releases a grant."""
        seq = await self._ledger.next_seq()

        def queued(outcome: Fields) -> None:
            if error := request.ignored(outcome):
                call.finish(error)
                return
            self._ledger.settle(seq)
            self._beat_within(_WAITING_BEAT_SECONDS)
            on_queued()

        call = Call(wire.ACQUIRE, request.fields, queued)
        try:
            with time_limit(give_up, Unavailable):
                reply = await self._ask(seq, call)
            if error := request.ignored(reply[3]):
                raise error
        except asyncio.CancelledError:
            self._chores.start(self._cancel(seq, request))
            raise
        except Unavailable:
            code = await self._chores.run(self._cancel(seq, request))
            raise refusal(code, "given up" + (", and released the grant" if code == wire.GRANTED else "")) from None
        except Error:
            if call.copies:
                with contextlib.suppress(Error):
                    await self._chores.run(self._cancel(seq, request))
            self._ledger.settle(seq)
            raise
        self._ledger.settle(seq, wait_ended=request.wait != 0)
        outcome = accepted(", ".join(request.names), reply)
        if request.lease_ttl:
            return lease_grant(request.names, outcome, request.lease, call.first_sent, request.lease_ttl)
        grant = Grant(request.names, outcome, self.deadline, request.owner, wire.NOBODY)
        grant.mode = request.mode
        if grace := self._revocations.find(grant.token, self.grants):
            grant.revoke(grace, self._config.span)
        self.grants.add(grant)
        return grant

    async def _ask(self, seq: int, call: Call) -> Fields:
        self._require_alive()
        own_fields, seen = call.fields, self._ledger.take_seen()
        call.fields = lambda: [[self.name, seq, self._ledger.acked, seen], *own_fields()]
        self._calls[seq] = call
        try:
            reply = await self._channel.ask(call)
        except (Refused, asyncio.CancelledError):
            self._ledger.seen += seen  # the cluster may not have read them
            raise
        finally:
            del self._calls[seq]
        if reply[3][0] == wire.SESSION_UNKNOWN:
            self.end(_ENDED)
        self._require_alive()
        return reply

    async def _cancel(self, seq: int, request: Request) -> int:
        """Takes an Acquire back, and returns the code of its outcome."""
        try:
            return int((await self.command(wire.CANCEL, [seq, request.names[0]], cancels=seq))[3][0])
        except Lost:
            if request.lease_ttl:
                await self._release_orphan(request.names[0], request.lease)
            raise
        finally:
            self._ledger.settle(seq, wait_ended=True)

    async def _release_orphan(self, name: str, lease: bytes) -> None:
        """Releases a lease whose grant may have been lost. No grant can follow the Close."""
        await self._channel.ask(Call(wire.CLOSE, lambda: [self.name]))
        # The last field selects the lease. Older nodes ignore it and return other holders too.
        query = [False, name, wire.ENTRIES_MAX, 0, 0, [bytes(16), 0], lease]
        lock = (await self._channel.ask(Call(wire.GET, lambda: query)))[5]
        fingerprint = b"publ" + hashlib.sha256(lease).digest()[:12]  # what a node with access rules shows
        if token := next((holder[0] for holder in lock[7] or [] if holder[7] in (lease, fingerprint)), 0):
            await self._channel.ask(Call(wire.RELEASE_LEASE, lambda: [name, lease, token]))

    # KeepAlives.

    def connected(self, link: Link) -> None:
        if self._incarnation not in (None, link.incarnation):
            self.end("the cluster was restored or replaced")
        elif self.alive():
            self._send_beat(link)

    def _beat(self) -> None:
        if not self.alive():
            return
        self._timer = self._loop.call_later(self._config.span / 5 / wire.SECOND, self._beat)
        if self._calls:
            self._beat_within(_WAITING_BEAT_SECONDS)
        for link in self._channel.links:
            self._send_beat(link)
        if not self._channel.links:
            self._channel.doubt()

    def _beat_within(self, seconds: float) -> None:
        if self._timer.when() > self._loop.time() + seconds:
            self._timer.cancel()
            self._timer = self._loop.call_later(seconds, self._beat)

    def _send_beat(self, link: Link) -> None:
        self._beat_number += 1
        self._beats[self._beat_number] = wire.now()
        link.send(wire.KEEPALIVE, [self.name, self._beat_number, 0])
        self._loop.call_later(self._config.patience, self._miss_beat, self._beat_number)

    def _miss_beat(self, number: int) -> None:
        if number in self._beats and self.alive():
            self._channel.doubt()

    def _confirm(self, link: Link, number: int, cluster_time: int) -> None:
        sent = self._beats[number]
        if self.deadline.extend(sent + reach(self._config.span)):
            self._confirmed_sent, self._confirmed_cluster_time = sent, cluster_time
        self._beats = {later: at for later, at in self._beats.items() if later > number}
        if len(self._channel.links) > 1:
            self._beat_within(0)  # or the cluster takes the closing of the other connection for the client's death
        self._channel.trust(link)

    # Messages.

    def hear(self, link: Link, kind: int, fields: Fields) -> None:
        if self.alive() and kind in _CLUSTER_TIME_FIELD and self._stood_still(fields[_CLUSTER_TIME_FIELD[kind]]):
            self.end("the clock of this machine stood still")
        if self.ended.done() or not fields or not isinstance(fields[0], list) or fields[0][:2] != self.name:
            return
        if kind == wire.SESSION_ENDED or (kind == wire.KEEPALIVE_ANSWER and fields[2] == wire.ENDED):
            self.end(_ENDED)
        elif kind == wire.KEEPALIVE_ANSWER and fields[2] == wire.RENEWED and fields[1] in self._beats:
            self._confirm(link, fields[1], fields[4])
        elif kind == wire.WAIT_OVER and fields[1] in self._calls:
            self._calls[fields[1]].finish(fields[1:])  # from its seq on it has the shape of a Reply
        elif kind == wire.NOMINATED and fields[1] in self._calls:
            self._chores.start(self.command(wire.READY, [fields[1]]))
        elif kind == wire.REVOKED:
            self._revoke(fields[2], *fields[6:10])

    def _stood_still(self, cluster_time: int) -> bool:
        """Cluster time is never fast. If it has gained on the own clock, a hypervisor has stopped this machine."""
        passed = wire.now() - self._confirmed_sent
        gain = cluster_time - self._confirmed_cluster_time - passed
        return self._confirmed_cluster_time > 0 and gain > margin(self._config.span) + passed // 100

    def _revoke(self, token: int, pending: bool = False, grace: int = 0, by: str = "", reason: str = "") -> None:
        # A node sends a revocation before it confirms a later KeepAlive, so the last confirmed
        # KeepAlive was sent before the break.
        until = min(wire.now() + grace, self._confirmed_sent + reach(max(grace, self._config.ttl))) if pending else 0
        deadline = Deadline(until, Broken(by, reason))
        self._revocations.add(token, deadline)
        self._revocations.trim(self.grants, len(self._calls))
        for grant in self.grants:
            if grant.token == token:
                grant.revoke(deadline, self._config.span)


def lease_grant(names: tuple[str, ...], outcome: Fields, lease: bytes, sent: int, ttl: int) -> Grant:
    return Grant(names, outcome, Deadline(sent + reach(ttl), Lost("the lease ran out")), 0, lease)
