"""The operations of a client. They run in its own event loop, for blocking and async callers alike."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import itertools
import os
import re
from typing import NamedTuple

from . import _telemetry, wire
from ._channel import Call, Channel
from ._config import Config
from ._grant import Grant, accepted, margin, reach
from ._leases import LeaseRegistry
from ._life import Life, lease_grant
from ._link import Directory
from ._request import Request
from ._tasks import Tasks, time_limit
from ._views import VALIDITIES, Holder, TokenCheck, read_holders, word
from .errors import Deadlock, Error, Lost, NotAcquired, NotHeld, Unavailable, invalid, refusal
from .wire import Fields

CLOSED = "the client is closed"
_HOLDERS_LINKED = 10


class LeaseRef(NamedTuple):
    name: str
    id: bytes
    token: int

    @classmethod
    def of(cls, grant: Grant) -> LeaseRef:
        return cls(grant.names[0], grant.lease, grant.token)

    @classmethod
    def parse(cls, text: str) -> LeaseRef:
        match = re.fullmatch(r"\s*([0-9a-fA-F]{32})\.([0-9]{1,19})\.([^\r\n]+)\s*", text)
        if not match:
            raise invalid("invalid lease reference: expected ID.TOKEN.NAME")  # the text may hold a secret
        return cls(match[3], bytes.fromhex(match[1]), int(match[2]))

    def __str__(self) -> str:
        return f"{self.id.hex()}.{self.token}.{self.name}"


class Engine:
    def __init__(self, config: Config) -> None:
        self.config = config
        self.directory = Directory(config)
        self.channel = Channel(config, self.directory)
        self.calls = Tasks()  # of the application; close cancels them
        self.chores = Tasks()  # that give something back; close waits for them
        self._opening: asyncio.Lock | None = None
        self._owners = itertools.count(1 << 32)  # above those that the caller of a Session picks
        self._leases = LeaseRegistry()
        self._heirs: dict[LeaseRef, bytes] = {}  # the new ids of takeovers without an answer

    def limit(self, wait: int = 0) -> contextlib.AbstractContextManager[None]:
        """Raises Unavailable if the block takes longer than the wait and the timeout together."""
        seconds = wait / wire.SECOND + self.config.timeout

        def error() -> Error:
            problem = self.directory.problem or self.channel.problem or f"no word from {', '.join(self.config.endpoints)}"
            return Unavailable(f"lockd did not answer within {seconds:g} s: {problem}")

        return time_limit(None if wait == wire.FOREVER else seconds, error)

    async def life(self) -> Life:
        """Returns the session, and opens one if there is none."""
        self._opening = self._opening or asyncio.Lock()  # Python 3.9 ties it to the loop in which it is made
        async with self._opening:
            while not ((life := self.channel.life) and life.alive()):
                await Life.open(self.config, self.channel, self.chores)
            return life

    async def close(self) -> None:
        self._leases.end_all(Lost(CLOSED))
        self.calls.cancel()
        if self.channel.life:
            self.channel.life.end(CLOSED)
        with contextlib.suppress(Unavailable), self.limit():
            await self.calls.join()
            await self.chores.join()

    # Locks.

    async def acquire(self, request: Request) -> Grant:
        """Waits for the grant. If the session is lost meanwhile, it retries in a new session."""
        with self.limit(request.wait):
            while True:
                life = await self.life()
                try:
                    grant = await self._reenter(life, request) or await self.acquire_in(life, request)
                except Lost:
                    if request.parent:
                        raise
                    # Or a try might fail at its own earlier grant. As a chore, its time limit cannot swallow a cancellation.
                    await self.chores.run(life.close_at_cluster())
                else:
                    grant.ancestors = request.ancestors
                    _telemetry.granted(grant)
                    return grant

    async def _reenter(self, life: Life, request: Request) -> Grant | None:
        """Re-enters the lock if an ancestor holds it, and otherwise returns None.

        Only a re-entry shares an owner with another hold, so siblings exclude each other.
        """
        held = (grant for grant in request.ancestors if grant in life.grants and not grant.error())
        holders = (grant for grant in held if grant.mode != wire.SLOT and set(grant.names) & set(request.names))
        if request.mode == wire.SLOT or not (ancestor := next(holders, None)):
            return None
        if not request.reentrant or request.mode != ancestor.mode or len(ancestor.names) > 1:
            raise refusal(wire.ALREADY_HELD, f"{', '.join(request.names)}: already held")
        # The ancestor's hold can end while the request is in flight.
        with contextlib.suppress(NotAcquired, Deadlock):
            grant = await self.acquire_in(life, dataclasses.replace(request, owner=ancestor.owner, wait=0))
            if grant.token == ancestor.token:
                return grant
            with contextlib.suppress(NotHeld):
                await self.release(grant)  # a sibling may have entered this new hold too
        return None

    async def acquire_in(self, life: Life, request: Request, give_up: float | None = None) -> Grant:
        if not request.names:
            raise invalid("name at least one lock")
        trace = _telemetry.trace_context()
        request = dataclasses.replace(
            request,
            owner=request.owner or next(self._owners),
            lease=os.urandom(16) if request.lease_ttl else wire.NOBODY,
            metadata=self.config.metadata(trace) if trace or request.lease_ttl else None,
        )
        wire.check_sendable(request.fields())
        queued = asyncio.Event()
        linking = self.calls.start(self._link_to_holders(request.names[0], queued)) if _telemetry.recording() else None
        try:
            grant = await life.acquire(request, queued.set, give_up)
        finally:
            if linking:
                linking.cancel()
        return await self._fresh(grant, request.lease_ttl) if request.lease_ttl else grant

    async def _link_to_holders(self, name: str, queued: asyncio.Event) -> None:
        await queued.wait()
        if lock := await self.get(name, _HOLDERS_LINKED):
            _telemetry.blocked_by(lock[7] or [])

    async def release(self, grant: Grant) -> None:
        await self.chores.run(self._release(grant))

    def give_back(self, grant: Grant) -> None:
        """Releases a grant for which nobody waits any more."""
        self.chores.start(self._release(grant))

    async def _release(self, grant: Grant) -> None:
        grant.end_by_release()
        if grant.lease != wire.NOBODY:
            await self.release_lease(LeaseRef.of(grant))
        elif (life := self.channel.life) and grant in life.grants:
            life.grants.remove(grant)
            with contextlib.suppress(Lost):  # the end of the session releases it too
                accepted(grant.names[0], await life.command(wire.RELEASE, [grant.names[0], grant.token]))

    async def set_value(self, grant: Grant, value: bytes) -> None:
        await self.command(await self.life(), wire.SET_VALUE, [grant.names[0], grant.token, grant.lease, value])

    async def command(self, life: Life, kind: int, fields: Fields) -> None:
        accepted(fields[0], await self.chores.run(life.command(kind, fields)))

    # Leases.

    async def renew_lease(self, ref: LeaseRef, ttl: int) -> Grant:
        outcome, sent = await self.renew(ref, ttl)
        outcome[1] = ref.token
        return self._registered(lease_grant((ref.name,), outcome, ref.id, sent, ttl), ttl)

    async def renew(self, ref: LeaseRef, ttl: int) -> tuple[Fields, int]:
        """Returns the outcome, and the time from which the TTL counts."""
        call = _call(wire.RENEW_LEASE, [*ref, ttl])
        try:
            with self._leases.renewing(ref.name, ref.id):
                return accepted(ref.name, await self.channel.ask(call)), call.answered_sent
        except NotHeld:
            self._leases.end(ref.id, Lost("the lease is gone"))
            raise

    async def extend(self, grant: Grant, ttl: int) -> None:
        _, sent = await self.renew(LeaseRef.of(grant), ttl)
        grant.deadline.extend(sent + reach(ttl))
        if error := grant.error():
            raise error

    async def take_lease(self, ref: LeaseRef, ttl: int) -> Grant:
        # A caller who tries again after a timeout gets what the first try was granted, at a time that nobody knows.
        earlier = self._heirs.pop(ref, None)
        heir = earlier or os.urandom(16)
        call = _call(wire.TAKE_LEASE, [*ref, heir, ttl, self.config.metadata(_telemetry.trace_context())])
        try:
            with self._leases.ending(ref.id):
                outcome = accepted(ref.name, await self.channel.ask(call))
        except asyncio.CancelledError:
            self._heirs[ref] = heir
            raise
        return await self._fresh(lease_grant((ref.name,), outcome, heir, -ttl if earlier else call.first_sent, ttl), ttl)

    async def release_lease(self, ref: LeaseRef) -> None:
        call = _call(wire.RELEASE_LEASE, [*ref])

        async def release() -> Fields:
            with self._leases.ending(ref.id):
                return await self.channel.ask(call)

        with self._leases.ending(ref.id):  # the task starts later, and can outlast this call
            reply = await self.chores.run(release())
        if reply[3][0] != wire.GONE or call.copies == 1:  # else an earlier copy has released it
            accepted(ref.name, reply)

    async def _fresh(self, grant: Grant, ttl: int) -> Grant:
        """A new lease counts from when it was first asked for. If that was long ago, this renews it."""
        try:
            if grant.deadline.left() < reach(ttl) - margin(ttl):
                _, sent = await self.renew(LeaseRef.of(grant), ttl)
                grant = lease_grant(grant.names, grant.outcome, grant.lease, sent, ttl)
        except (Error, asyncio.CancelledError):
            self.give_back(grant)
            raise
        return self._registered(grant, ttl)

    def _registered(self, grant: Grant, ttl: int) -> Grant:
        self._leases.add(grant)
        grant.unwatched_ttl = ttl
        return grant

    # Reads.

    async def check(self, *tokens: tuple[str, int]) -> list[TokenCheck]:
        checks = (await self.channel.ask(_call(wire.CHECK_TOKENS, [tokens])))[3]
        return [TokenCheck(word(VALIDITIES, check[0]), check[1], check[2]) for check in checks or []]

    async def get(self, name: str, most: int) -> Fields | None:
        found, lock = (await self.channel.ask(_call(wire.GET, [False, name, most])))[4:6]
        return list(lock) if found else None

    async def holders(self, name: str) -> list[Holder]:
        return read_holders(await self.get(name, wire.ENTRIES_MAX))

    async def leader(self, name: str) -> Holder | None:
        return next((holder for holder in await self.holders(name) if holder.mode == "exclusive"), None)


def _call(kind: int, fields: Fields) -> Call:
    wire.check_sendable(fields)
    return Call(kind, lambda: fields)
