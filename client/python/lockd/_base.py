"""Base classes with the non-blocking logic that Client and AsyncClient share."""

from __future__ import annotations

import contextlib
import os
import ssl
import threading
from collections.abc import Iterable, Iterator
from concurrent.futures import Future
from typing import TypedDict

from . import _config, _telemetry, wire
from ._connection import log
from ._durations import Duration
from ._engine import LeaseRef
from ._grant import Grant
from ._identity import read_identity, read_program
from ._request import Request, lease_nanoseconds, min_hold_nanoseconds, to_bytes, wait_nanoseconds
from ._views import END_REASONS, EndReason, Event, Holder, enum_name
from ._watch import Cursor, Feed, LeaderTracker
from ._worker import Job, Worker
from .errors import Broken, Closed, Error, Lost, NotHeld, Unavailable, invalid
from .wire import nanoseconds

_MAX_CREDENTIAL_SIZE = 8192


class LockOptions(TypedDict, total=False):
    """Options for acquiring a lock. Durations are in seconds."""

    wait: float | None
    """Maximum time to wait before raising NotAcquired. 0 means do not wait. Default: no limit."""
    shared: bool
    """Acquire the lock in shared (read) mode."""
    slots: int
    """Use the lock as a semaphore with this number of slots."""
    count: int
    """Number of slots to acquire. Requires slots. Default: 1."""
    priority: int
    """Queue priority, from 0 to 100. Higher priorities are granted first."""
    delay: float
    """Lock-delay: how long the lock stays unavailable if the hold expires."""
    value: str | bytes
    """Value that other clients can read from the lock."""
    parent: BaseLock | None
    """Enclosing lock. The request raises Deadlock if it would have to wait for the parent."""
    reentrant: bool
    """Re-enter the lock if the parent or one of its ancestors holds it. Requires parent."""
    at_least: Duration | None
    """Minimum time from the grant for which the lock stays unavailable, even after a release."""


class _LostBeforeRelease(Lost, NotHeld):
    """Raised when the response to a release shows that the lock had already been lost."""


class BaseLock:
    """Base class for held locks. Its properties are thread-safe and never block."""

    def __init__(self, worker: Worker, grant: Grant) -> None:
        self._worker, self._grant = worker, grant
        self._record_hold = _telemetry.start_hold(grant)
        # Acquired by the first call to release() and never unlocked.
        self._release_once = threading.Lock()

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {', '.join(self.names)} token={self.token} held={self.held}>"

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
        return int(self._grant.outcome[2])

    @property
    def behind(self) -> int:
        """The number of other requests that were still waiting when the lock was granted."""
        return int(self._grant.outcome[5])

    @property
    def previous(self) -> EndReason:
        """The reason the previous hold ended.

        After "expired", "broken" or "forgotten", the previous holder's work may be incomplete.
        """
        return enum_name(END_REASONS, self._grant.outcome[6][0])

    @property
    def slot(self) -> int | None:
        """The lowest zero-based slot number that is held, or None if the lock has no slots."""
        outcome = self._grant.outcome
        return outcome[7] - 1 if len(outcome) > 7 and outcome[7] else None

    @property
    def held(self) -> bool:
        """Whether the lock is still held.

        Each access reads the clock. Once false, it stays false.
        """
        return self._grant.error() is None

    @property
    def valid_for(self) -> float:
        """The number of seconds for which the lock stays valid without further confirmation."""
        return self._grant.remaining() / wire.SECOND

    @property
    def lost(self) -> Lost | None:
        """The error that describes the loss, or None if the lock is held or was released."""
        error = self._grant.error()
        return error if isinstance(error, Lost) else None

    @property
    def breaking(self) -> Broken | None:
        """A Broken error if an operator is forcibly ending (breaking) the hold, or None.

        The lock stays held until the end of the operator's grace period. For a lease, the break is
        reported by the next renewal.
        """
        grace = self._grant.grace
        return grace.error if grace and isinstance(grace.error, Broken) else self._grant.lease_break

    def check(self) -> None:
        """Raise Lost if the lock was lost, or NotHeld if it was released."""
        if error := self._grant.error():
            raise error

    def _end_future(self) -> Future[Error]:
        """Return a future that completes when the hold ends.

        A lease's expiry timer is started only here, because a running timer would keep an
        unused lease from being garbage collected.
        """
        grant = self._grant
        if ttl := grant.unwatched_ttl:
            grant.unwatched_ttl = 0
            with contextlib.suppress(Closed):  # closing the client also ends the lease
                self._worker.call_soon(lambda: grant.deadline.watch(ttl, grant.ended, grant.expire))
        return grant.ended

    def _set_value(self, value: str | bytes) -> Job[None]:
        self.check()
        return Job.with_timeout(self._worker, lambda engine: engine.set_value(self._grant, to_bytes(value)))

    def _renew(self, ttl: float) -> Job[None]:
        self.check()
        return Job.with_timeout(self._worker, lambda engine: engine.extend(self._grant, lease_nanoseconds(ttl)))

    @contextlib.contextmanager
    def _release_job(self) -> Iterator[Job[None] | None]:
        """End the hold locally and yield the release job, or None if there is nothing to send."""
        if self._grant.inherited or not self._release_once.acquire(blocking=False):
            yield None
            return
        # Send the release even if release_lease() or take_lease() has already ended this hold
        # locally. The cluster may have rejected that request, so the lease may still exist.
        ended_by_ref = isinstance(self._grant.error(), NotHeld)
        self._grant.end_by_release()
        try:
            yield Job.with_timeout(self._worker, lambda engine: engine.release(self._grant))
        except Error:
            if not self.lost and not ended_by_ref:
                raise
        finally:
            self._record_hold()
        if lost := self.lost:
            raise lost

    @contextlib.contextmanager
    def _handle_release_errors(self, exc: BaseException | None) -> Iterator[None]:
        """Handle errors from the release at the end of a with block.

        An exception raised by the block takes precedence over a release error.
        """
        try:
            yield
        except Unavailable as error:
            log.warning("releasing %s in the background: %s", self.names[0], error)
        except Error as error:
            if exc is not None:
                return
            if isinstance(error, NotHeld) and self._grant.lease == wire.NO_ID:
                raise _LostBeforeRelease(error.code, f"{self.names[0]}: the hold ended before its release") from error
            raise


class BaseLease(BaseLock):
    """Base class for leases."""

    @property
    def ref(self) -> str:
        """The reference with which any process can renew, release or take over the lease.

        Treat it as a secret.
        """
        return str(LeaseRef.from_grant(self._grant))


class BaseClient:
    """Base class for Client and AsyncClient."""

    def __init__(
        self,
        endpoints: str | Iterable[str] | None = None,
        *,
        ttl: float = 15,
        grace: float = 0,
        identity: str | None = None,
        program: str | None = None,
        timeout: float = 10,
        tls: ssl.SSLContext | bool | None = None,
        server_name: str | None = None,
        credential: str | bytes | None = None,
    ) -> None:
        """Create a client. It connects on the first request. Durations are in seconds.

        Args:
            endpoints: HOST:PORT addresses of one or more nodes. Default: LOCKD_ENDPOINTS, or
                127.0.0.1:7400.
            ttl: How long the cluster keeps the locks of an unresponsive client.
            grace: If nonzero, how long the cluster keeps the locks after the connection closes.
            identity: Human-readable name of this client, shown as the holder. The maximum is 1024
                bytes. Default: LOCKD_IDENTITY, or host:pid with a random suffix in a container.
            program: Program name shown next to the identity. The maximum is 256 bytes. Default: the
                name of the main script or module. Command-line arguments are never sent.
            timeout: Request timeout. It does not include time spent waiting for a lock.
            tls: Whether to use TLS, or the SSL context to use. Default: configured by LOCKD_TLS,
                LOCKD_CACERT, LOCKD_CERT and LOCKD_KEY.
            server_name: Name to verify in the nodes' certificates. Default: LOCKD_SERVER_NAME, or
                the host of the endpoint.
            credential: Secret that authenticates the client. Default: the contents of the file
                named by LOCKD_CREDENTIAL_FILE.
        """
        if not timeout > 0:
            raise invalid(f"invalid timeout {timeout}: must be positive")
        self._config = _config.Config(
            endpoints=_config.read_endpoints(endpoints),
            ttl=nanoseconds("ttl", ttl),
            grace=nanoseconds("grace", grace),
            identity=read_identity(identity),
            program=read_program(program),
            timeout=timeout,
            tls=_config.read_tls(tls),
            server_name=server_name or _config.getenv("LOCKD_SERVER_NAME"),
            credential=_config.read_credential(credential),
        )
        if len(self._config.credential or b"") > _MAX_CREDENTIAL_SIZE:
            raise invalid(f"credential is longer than {_MAX_CREDENTIAL_SIZE} bytes")
        # Keyed by process ID, so that a forked child gets its own session.
        self._workers: dict[int, Worker] = {}

    @property
    def _worker(self) -> Worker:
        return self._workers.get(os.getpid()) or self._workers.setdefault(os.getpid(), Worker(self._config))

    @contextlib.contextmanager
    def _acquire_job(
        self, names: tuple[str, ...], options: LockOptions, ttl: float | None = None
    ) -> Iterator[Job[Grant]]:
        request = self._build_request(names, options, ttl)
        with _telemetry.trace_wait(request):
            yield Job(self._worker, lambda engine: engine.acquire(request), self._worker.engine.discard)

    def _build_request(self, names: tuple[str, ...], options: LockOptions, ttl: float | None) -> Request:
        _check_request(names, options)
        if ttl is not None and options.get("at_least") is not None:
            raise invalid("at_least does not apply to a lease")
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
            min_hold=min_hold_nanoseconds(options.get("at_least")),
            ancestors=tuple(grant for grant in ancestors if not grant.error()),
        )

    def _renew_lease(self, ref: str, ttl: float) -> Job[Grant]:
        return Job.with_timeout(
            self._worker, lambda engine: engine.renew_lease(LeaseRef.parse(ref), lease_nanoseconds(ttl))
        )

    def _take_lease(self, ref: str, ttl: float) -> Job[Grant]:
        undo = self._worker.engine.discard
        return Job.with_timeout(
            self._worker, lambda engine: engine.take_lease(LeaseRef.parse(ref), lease_nanoseconds(ttl)), undo
        )

    def _release_lease(self, ref: str) -> Job[None]:
        return Job.with_timeout(self._worker, lambda engine: engine.release_lease(LeaseRef.parse(ref)))

    def _watch(self, name: str, prefix: bool, current: bool, after: str | None) -> Feed[Event]:
        return Feed(self._worker, Cursor(name, prefix=prefix, current=current, after=after), lambda event: [event])

    def _observe(self, name: str) -> Feed[Holder | None]:
        return Feed(self._worker, Cursor(name, current=True), LeaderTracker())


def _check_request(names: tuple[str, ...], options: LockOptions) -> None:
    """Reject arguments that cannot be encoded unambiguously. The cluster validates the rest."""
    if unknown := options.keys() - LockOptions.__annotations__.keys():
        valid = ", ".join(LockOptions.__annotations__)
        raise TypeError(f"unknown option {min(unknown)!r} (valid options: {valid})")
    if not all(isinstance(name, str) for name in names):
        raise TypeError(f"lock names must be separate str arguments, got {names!r}")
    if options.get("shared") and "slots" in options:
        raise invalid("shared and slots are mutually exclusive")
    if options.get("reentrant") and "parent" not in options:
        raise invalid("reentrant requires parent (the enclosing lock, or None)")
