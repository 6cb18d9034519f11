"""What the blocking and the async client share: everything but the waiting."""

from __future__ import annotations

import contextlib
import os
import ssl
import threading
from collections.abc import Iterable, Iterator
from concurrent.futures import Future
from typing import TypedDict

from . import _config, _telemetry, wire
from ._engine import LeaseRef
from ._grant import Grant
from ._link import log
from ._request import Request, lease_nanoseconds, to_bytes, wait_nanoseconds
from ._views import HOWS, Event, Holder, How, word
from ._watch import Cursor, Feed, Leaders
from ._worker import Job, Worker
from .errors import Broken, Closed, Error, Lost, NotHeld, Unavailable, invalid
from .wire import nanoseconds

_IDENTITY_MAX, _CREDENTIAL_MAX = 1024, 8192


class LockOptions(TypedDict, total=False):
    """How a lock is asked for. Times are seconds."""

    wait: float | None
    """The longest wait, after which NotAcquired is raised. 0 is a try. Default: for ever."""
    shared: bool
    """Hold it together with other readers."""
    slots: int
    """Hold one of so many slots, as of a semaphore."""
    count: int
    """With slots: hold so many at once."""
    priority: int
    """From 0 to 100: stand before all waiters with a lower one."""
    delay: float
    """Keep the name taken for so long if the hold ends by expiry."""
    value: str | bytes
    """What others see when they look at the lock."""
    parent: BaseLock | None
    """The lock under which this one is asked for. A request that would wait for it raises Deadlock."""
    reentrant: bool
    """With parent: re-enter the lock if the parent or one of its ancestors holds it."""


class _LostBeforeRelease(Lost, NotHeld):
    """A loss that only the response to the release revealed."""


class BaseLock:
    """A hold. Its properties never block, and any thread may read them."""

    def __init__(self, worker: Worker, grant: Grant) -> None:
        self._worker, self._grant = worker, grant
        self._record = _telemetry.holding(grant)
        self._once = threading.Lock()  # the first release takes it for good

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {', '.join(self.names)} token={self.token} held={self.held}>"

    @property
    def names(self) -> tuple[str, ...]:
        return self._grant.names

    @property
    def token(self) -> int:
        """The fencing token. Send it with every write."""
        return self._grant.token

    @property
    def floor(self) -> int:
        """The lowest token that can still hold the lock; with several names, the highest floor.

        A resource rejects tokens below the highest floor that it has received.
        """
        return int(self._grant.outcome[2])

    @property
    def behind(self) -> int:
        """How many waited at the time of the grant."""
        return int(self._grant.outcome[5])

    @property
    def previous(self) -> How:
        """How the hold before ended. After "expired", "broken" or "forgotten", its work may be half done."""
        return word(HOWS, self._grant.outcome[6][0])

    @property
    def slot(self) -> int | None:
        """The number of the slot, from 0; of several the lowest."""
        outcome = self._grant.outcome
        return outcome[7] - 1 if len(outcome) > 7 and outcome[7] else None

    @property
    def held(self) -> bool:
        """Whether it is held, by the clock of this moment. Once false, it stays false."""
        return self._grant.error() is None

    @property
    def valid_for(self) -> float:
        """For how many seconds it is held if nothing more is heard from the cluster."""
        return self._grant.left() / wire.SECOND

    @property
    def lost(self) -> Lost | None:
        """Why it was lost; None while it is held, and after a release in time."""
        error = self._grant.error()
        return error if isinstance(error, Lost) else None

    @property
    def breaking(self) -> Broken | None:
        """Set once an operator breaks the hold. It lasts until the operator's grace is over."""
        grace = self._grant.grace
        return grace.error if grace and isinstance(grace.error, Broken) else None

    def check(self) -> None:
        """Raises Lost if the hold is lost, and NotHeld if it was released."""
        if error := self._grant.error():
            raise error

    def _watch_end(self) -> Future[Error]:
        """Returns the future of the end. The timer of a lease starts only here, so that a dropped lease can be collected."""
        grant = self._grant
        if ttl := grant.unwatched_ttl:
            grant.unwatched_ttl = 0
            with contextlib.suppress(Closed):  # closing ends it too
                self._worker.soon(lambda: grant.deadline.watch(ttl, grant.ended, grant.expire))
        return grant.ended

    def _set_value(self, value: str | bytes) -> Job[None]:
        self.check()
        return Job.limited(self._worker, lambda engine: engine.set_value(self._grant, to_bytes(value)))

    def _renew(self, ttl: float) -> Job[None]:
        self.check()
        return Job.limited(self._worker, lambda engine: engine.extend(self._grant, lease_nanoseconds(ttl)))

    @contextlib.contextmanager
    def _releasing(self) -> Iterator[Job[None] | None]:
        """Ends the hold here, and yields the job that tells the cluster, if one is needed."""
        if self._grant.inherited or not self._once.acquire(blocking=False):
            yield None
            return
        ended_by_ref = isinstance(self._grant.error(), NotHeld)  # that request may have been refused
        self._grant.end_by_release()
        try:
            yield Job.limited(self._worker, lambda engine: engine.release(self._grant))
        except Error:
            if not self.lost and not ended_by_ref:
                raise
        finally:
            self._record()
        if lost := self.lost:
            raise lost

    @contextlib.contextmanager
    def _leaving(self, raised: BaseException | None) -> Iterator[None]:
        """Wraps the release at the end of a with block. An exception of the block has priority."""
        try:
            yield
        except Unavailable as error:
            log.warning("the release of %s goes on in the background: %s", self.names[0], error)
        except Error as error:
            if raised is not None:
                return
            if isinstance(error, NotHeld) and self._grant.lease == wire.NOBODY:
                raise _LostBeforeRelease(error.code, f"{self.names[0]}: the hold ended before its release") from error
            raise


class BaseLease(BaseLock):
    @property
    def ref(self) -> str:
        """What another process needs to renew, release or take over the lease. Keep it as you would a password."""
        return str(LeaseRef.of(self._grant))


class BaseClient:
    def __init__(
        self,
        endpoints: str | Iterable[str] | None = None,
        *,
        ttl: float = 15,
        grace: float = 0,
        identity: str | None = None,
        timeout: float = 10,
        tls: ssl.SSLContext | bool | None = None,
        server_name: str | None = None,
        credential: str | bytes | None = None,
    ) -> None:
        """Makes a client. It connects at its first request. Times are seconds.

        endpoints: HOST:PORT of some nodes. Default: LOCKD_ENDPOINTS, or 127.0.0.1:7400.
        ttl: how long the cluster keeps the locks of a silent client.
        grace: if not 0, how long it keeps them after the connection has closed.
        identity: tells people who holds a lock. Default: host:pid.
        timeout: how long the cluster may take to answer, apart from the wait for a lock.
        tls: Default: as LOCKD_TLS, LOCKD_CACERT, LOCKD_CERT and LOCKD_KEY say.
        server_name: the name in the nodes' certificates. Default: LOCKD_SERVER_NAME, or the host of the endpoint.
        credential: for access rules. Default: the content of LOCKD_CREDENTIAL_FILE.
        """
        if not timeout > 0:
            raise invalid(f"timeout is {timeout}: it must be above 0")
        if identity and len(identity.encode()) > _IDENTITY_MAX:
            raise invalid(f"the identity has more than {_IDENTITY_MAX} bytes")
        self._config = _config.Config(
            endpoints=_config.read_endpoints(endpoints),
            ttl=nanoseconds("ttl", ttl),
            grace=nanoseconds("grace", grace),
            identity=identity,
            timeout=timeout,
            tls=_config.read_tls(tls),
            server_name=server_name or _config.variable("LOCKD_SERVER_NAME"),
            credential=_config.read_credential(credential),
        )
        if len(self._config.credential or b"") > _CREDENTIAL_MAX:
            raise invalid(f"the credential has more than {_CREDENTIAL_MAX} bytes")
        self._workers: dict[int, Worker] = {}  # by process: the child of a fork gets a session of its own

    @property
    def _worker(self) -> Worker:
        return self._workers.get(os.getpid()) or self._workers.setdefault(os.getpid(), Worker(self._config))

    @contextlib.contextmanager
    def _acquiring(self, names: tuple[str, ...], options: LockOptions, ttl: float | None = None) -> Iterator[Job[Grant]]:
        request = self._request(names, options, ttl)
        with _telemetry.waiting(request):
            yield Job(self._worker, lambda engine: engine.acquire(request), self._worker.engine.give_back)

    def _request(self, names: tuple[str, ...], options: LockOptions, ttl: float | None) -> Request:
        _check_request(names, options)
        parent = options.get("parent")
        if parent:
            parent.check()
        ancestors = (parent._grant, *parent._grant.ancestors) if parent else ()
        return Request(
            names=names,
            mode=wire.SLOT if "slots" in options else wire.SHARED if options.get("shared") else wire.EXCLUSIVE,
            limit=options.get("slots", 0),
            wait=wait_nanoseconds(options.get("wait")),
            reentrant=options.get("reentrant", False),
            delay=nanoseconds("delay", options.get("delay", 0)),
            lease_ttl=0 if ttl is None else lease_nanoseconds(ttl),
            value=to_bytes(options.get("value", b"")),
            priority=options.get("priority", 0),
            count=options.get("count", 0),
            parent=parent.token if parent else 0,
            ancestors=tuple(grant for grant in ancestors if not grant.error()),
        )

    def _renew_lease(self, ref: str, ttl: float) -> Job[Grant]:
        return Job.limited(self._worker, lambda engine: engine.renew_lease(LeaseRef.parse(ref), lease_nanoseconds(ttl)))

    def _take_lease(self, ref: str, ttl: float) -> Job[Grant]:
        undo = self._worker.engine.give_back
        return Job.limited(self._worker, lambda engine: engine.take_lease(LeaseRef.parse(ref), lease_nanoseconds(ttl)), undo)

    def _release_lease(self, ref: str) -> Job[None]:
        return Job.limited(self._worker, lambda engine: engine.release_lease(LeaseRef.parse(ref)))

    def _watch(self, name: str, prefix: bool, current: bool, after: str | None) -> Feed[Event]:
        return Feed(self._worker, Cursor(name, prefix=prefix, current=current, after=after), lambda event: [event])

    def _observe(self, name: str) -> Feed[Holder | None]:
        return Feed(self._worker, Cursor(name, current=True), Leaders())


def _check_request(names: tuple[str, ...], options: LockOptions) -> None:
    """Refuses what the cluster would misunderstand. The cluster checks the rest."""
    if unknown := options.keys() - LockOptions.__annotations__.keys():
        raise TypeError(f"unknown option {min(unknown)!r}: there are {', '.join(LockOptions.__annotations__)}")
    if not all(isinstance(name, str) for name in names):
        raise TypeError(f"each name is an argument of type str, but they are {names!r}")
    if options.get("shared") and "slots" in options:
        raise invalid("a lock is shared or has slots, not both")
    if options.get("reentrant") and "parent" not in options:
        raise invalid("reentrant needs parent: the lock that the caller holds, or None")
