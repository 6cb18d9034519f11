"""Session: one life of a session, with the numbers of the protocol. Most programs are better served by Client."""

from __future__ import annotations

import concurrent.futures
import hashlib
import weakref
from collections.abc import Awaitable, Callable, Iterable
from typing import TYPE_CHECKING, Any, TypeVar

from . import wire
from ._config import Config, read_endpoints
from ._engine import Engine, LeaseRef
from ._grant import Grant, reach
from ._request import Request, lease_nanoseconds, wait_nanoseconds
from ._views import VALIDITIES
from ._worker import Job, Worker
from .errors import Closed, Lost, NotHeld, Refused
from .holds import Hold, Lease
from .wire import SECOND, nanoseconds

if TYPE_CHECKING:
    from typing_extensions import Self

T = TypeVar("T")

_LOCK_FIELDS = ("name", "limit", "held", "queue", "floor", "newest", "last", "holders", "waiters")


class Session:
    """Is kept alive until it is closed or lost; then its methods raise Lost. They block, and many threads may call them."""

    def __init__(self, endpoints: Iterable[str], ttl: float = 15.0, grace: float = 0.0, identity: str = "") -> None:
        config = Config(read_endpoints(endpoints), nanoseconds("ttl", ttl), nanoseconds("grace", grace), identity, timeout=ttl)
        self._worker = Worker(config)
        self._holds: dict[int, tuple[Hold, list[Grant]]] = {}  # by token, with a grant for each level; the worker's alone
        self._leases: weakref.WeakSet[Lease] = weakref.WeakSet()  # used only in the worker's thread
        try:
            self._life = Job(self._worker, Engine.life).result()
        except BaseException as error:
            connected = self.address is not None
            self._worker.close()
            if isinstance(error, Refused) and not connected:
                raise Lost(str(error)) from error
            raise
        self._life.ended.add_done_callback(lambda _: self._worker.close())
        self.index: int = self._life.name[1]
        # The public id, by which a program finds its own holds in get. See Private ids in client/README.md.
        self.id = b"publ" + self.index.to_bytes(8, "big") + hashlib.sha256(self._life.name[0]).digest()[:4]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def address(self) -> str | None:
        """The node that the session is connected to, None while it is not."""
        return next((link.address for link in self._worker.engine.channel.links.copy()), None)

    @property
    def lost(self) -> str | None:
        """Why the session is over, None while it is not."""
        if self._worker.inherited:
            return "the session belongs to the process that this one was forked from"
        if self._life.ended.done():
            return str(self._life.ended.result())
        return None if self._life.deadline.left() else str(self._life.deadline.error)

    def valid(self) -> float:
        """How many seconds longer everything is held if nothing is heard any more; 0: it is lost."""
        return 0 if self.lost else self._life.deadline.left() / SECOND

    def jeopardy(self) -> bool:
        """Whether more than half of the validity has been used up without a confirmation."""
        return self.valid() <= reach(self._worker.engine.config.span) / 2 / SECOND

    def acquire(
        self,
        *names: str,
        mode: int = wire.EXCLUSIVE,
        limit: int = 0,
        wait: float | None = None,
        timeout: float | None = None,
        owner: int | None = None,
        reentrant: bool = False,
        delay: float = 0,
        value: bytes = b"",
    ) -> Hold:
        """Acquires all of the names, or raises Refused with the code of the outcome.

        wait: seconds that the cluster bounds, 0 for a try, None for ever. timeout: seconds after which this client gives up.
        """
        request = Request(
            names, mode, limit, wait_nanoseconds(wait), owner or 0, reentrant, nanoseconds("delay", delay), value=value
        )

        async def acquire(engine: Engine) -> Hold:
            grant = await engine.acquire_in(self._life, request, timeout)
            hold, levels = self._holds.setdefault(grant.token, (Hold(names, grant.outcome), []))
            levels.append(grant)
            grant.breaking.add_done_callback(lambda _: setattr(hold, "revoked", wire.BROKEN))
            return hold

        return self._run(acquire)

    def release(self, hold: Hold) -> None:
        """Ends a hold, or one level of it."""

        async def release(engine: Engine) -> None:
            if hold.token in self._holds:
                _, levels = self._holds[hold.token]
                self._life.grants.remove(levels.pop())
                if not levels:
                    del self._holds[hold.token]
            await engine.command(self._life, wire.RELEASE, [hold.names[0], hold.token])

        self._run(release)

    def set_value(self, hold: Hold, value: bytes) -> None:
        fields = [hold.names[0], hold.token, getattr(hold, "id", wire.NOBODY), value]
        self._run(lambda engine: engine.command(self._life, wire.SET_VALUE, fields))

    def lease(self, *names: str, ttl: float, wait: float | None = 0, timeout: float | None = None, value: bytes = b"") -> Lease:
        """Acquires a lease of ttl seconds, which outlives the session."""
        request = Request(names, wait=wait_nanoseconds(wait), lease_ttl=lease_nanoseconds(ttl), value=value)

        async def acquire(engine: Engine) -> Lease:
            return self._lease(await engine.acquire_in(self._life, request, timeout))

        return self._run(acquire)

    def renew(self, lease: Lease, ttl: float) -> None:
        span = lease_nanoseconds(ttl)

        async def renew(engine: Engine) -> None:
            try:
                _, sent = await engine.renew(_ref(lease), span)
            except NotHeld:
                self._invalidate(lease)
                raise
            lease.until = max(lease.until, sent + reach(span))
            self._leases.add(lease)

        self._run(renew)

    def release_lease(self, lease: Lease) -> None:
        async def release(engine: Engine) -> None:
            self._invalidate(lease)
            await engine.release_lease(_ref(lease))

        self._run(release)

    def take(self, lease: Lease, ttl: float) -> Lease:
        """Takes a lease over, with a new token and ID. It reads only names, id and token."""
        span = lease_nanoseconds(ttl)

        async def take(engine: Engine) -> Lease:
            self._invalidate(lease)
            return self._lease(await engine.take_lease(_ref(lease), span))

        taken = self._run(take)
        taken.names = lease.names
        return taken

    def check(self, *tokens: tuple[str, int]) -> list[int]:
        """Says of each (name, token) whether it is VALID, STALE or FREE."""
        return [VALIDITIES.index(check.validity) for check in self._run(lambda engine: engine.check(*tokens))]

    def get(self, name: str, most: int = 10) -> dict[str, Any] | None:
        """Returns what the cluster tells of a lock, or None if nobody holds it and nobody waits."""
        lock = self._run(lambda engine: engine.get(name, most))
        return dict(zip(_LOCK_FIELDS, lock)) if lock else None

    def close(self) -> None:
        """Ends the session and releases all it holds."""
        if not self.lost:  # else the cluster is being told
            # With a limit: in a signal handler, the interrupted code may hold a mutex that the worker needs.
            concurrent.futures.wait([self._worker.close()], self._worker.engine.config.timeout)

    def _lease(self, grant: Grant) -> Lease:
        lease = Lease(grant.names, grant.outcome, grant.lease)
        lease.until = grant.deadline.until
        self._leases.add(lease)
        return lease

    def _invalidate(self, lease: Lease) -> None:
        """Ends the validity of a lease and of its copies in this session."""
        for copy in [lease, *self._leases]:
            if copy.id == lease.id:
                copy.until = 0

    def _run(self, work: Callable[[Engine], Awaitable[T]]) -> T:
        if self.lost:
            raise Lost(self.lost)
        try:
            return Job(self._worker, work).result()
        except Closed as error:
            raise Lost(self.lost or str(error)) from None


def _ref(lease: Lease) -> LeaseRef:
    return LeaseRef(lease.names[0], lease.id, lease.token)
