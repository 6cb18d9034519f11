"""A low-level API for a single session, using protocol constants. Prefer Client."""

from __future__ import annotations

import ssl
import weakref
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, TypeVar

from . import _threads, wire
from ._config import Config, read_endpoints, requires_tls
from ._durations import Duration
from ._engine import Engine, LeaseRef
from ._grant import Grant, validity_period
from ._identity import read_program, read_session_identity
from ._job import Job, Work
from ._log import warn_once
from ._prefer import Preference, read_preference
from ._request import Request, lease_nanoseconds, wait_nanoseconds
from ._security import FilePath, Security, tls_variable
from ._views import VALIDITIES
from ._worker import Worker
from .errors import Closed, Lost, NotHeld, Rejected
from .holds import Hold, Lease
from .wire import SECOND, nanoseconds

if TYPE_CHECKING:
    from typing_extensions import Self

T = TypeVar("T")

_LOCK_FIELDS = ("name", "limit", "held", "queue", "floor", "newest", "last", "holders", "waiters")


class Session:
    """A session that is kept alive until it is closed or lost.

    The methods block and are thread-safe. After the session ends, they raise Lost, and the session
    is not reopened. A break ends only one hold, so check Hold.revoked as well as valid. A Session
    reports no outcomes.
    """

    def __init__(
        self,
        endpoints: Iterable[str],
        ttl: Duration = 15.0,
        grace: Duration = 0.0,
        identity: str = "",
        *,
        program: str = "",
        tls: ssl.SSLContext | bool | None = None,
        server_name: str | None = None,
        credential: str | bytes | None = None,
        ca_file: FilePath | None = None,
        cert_file: FilePath | None = None,
        key_file: FilePath | None = None,
        credential_file: FilePath | None = None,
        prefer: Preference = "leader",
    ) -> None:
        """Open a session. The arguments have the same meaning as those of Client.

        The environment variables for TLS and the credential apply only if the scheme of an endpoint
        or another argument, such as tls=True, selects TLS or a credential.
        """
        addresses = read_endpoints(endpoints)
        if not (tls or ca_file or cert_file or key_file or credential or credential_file or requires_tls(addresses)):
            # Version 0.2.0 ignored the variables, so they may be meant for another cluster.
            if tls is None and (variable := tls_variable()):
                warn_once(f"Session ignores {variable} and connects without TLS (pass tls=True or tls=False)")
            tls, credential = False, b""
        config = Config(
            endpoints=addresses,
            ttl=nanoseconds("ttl", ttl),
            grace=nanoseconds("grace", grace),
            identity=read_session_identity(identity),
            program=read_program(program),
            timeout=nanoseconds("ttl", ttl) / SECOND,
            prefer=read_preference(prefer),
            security=Security(
                tls=tls,
                server_name=server_name,
                credential=credential,
                ca_file=ca_file,
                cert_file=cert_file,
                key_file=key_file,
                credential_file=credential_file,
                tls_required=requires_tls(addresses),
            ),
        )
        self._worker = Worker(config)
        # These collections are accessed only in the worker thread. _holds maps each token to its
        # hold and to one grant for each level of re-entry.
        self._holds: dict[int, tuple[Hold, list[Grant]]] = {}
        self._leases: weakref.WeakSet[Lease] = weakref.WeakSet()
        try:
            self._state = Job(self._worker, Engine.ensure_session).result()
        except BaseException as error:
            connected = self.address is not None
            self._worker.close()
            if isinstance(error, Rejected) and not connected:
                raise Lost(str(error)) from error
            raise
        close = self._worker.close  # a reference to self would prevent garbage collection
        self._state.ended.add_done_callback(lambda _: close())
        self.index: int = self._state.ref.log_index
        # The public session ID, which identifies this session's holds in the result of get().
        self.id = self._state.public_id

    def __enter__(self) -> Self:
        return self

    def __exit__(self, exc_type: object = None, exc: object = None, traceback: object = None) -> None:
        if self._worker.handle_exit(exc):
            self.close()

    @property
    def address(self) -> str | None:
        """The address of the connected node, or None while disconnected."""
        return next((conn.address for conn in self._worker.engine.transport.connections.copy()), None)

    @property
    def lost(self) -> str | None:
        """The reason the session ended, or None if it is still open."""
        if self._worker.inherited:
            return "the session belongs to the parent of this forked process"
        if self._state.ended.done():
            return str(self._state.ended.result())
        return None if self._state.deadline.remaining() else str(self._state.deadline.error)

    def valid(self) -> float:
        """Return the remaining validity in seconds, or 0 if the session is lost.

        A break ends one hold and not the session, so also check Hold.revoked.
        """
        return 0 if self.lost else self._state.deadline.remaining() / SECOND

    def jeopardy(self) -> bool:
        """Return whether half of the validity period has elapsed without a confirmation."""
        return self.valid() <= validity_period(self._worker.engine.config.effective_ttl) / 2 / SECOND

    def acquire(
        self,
        *names: str,
        mode: int = wire.EXCLUSIVE,
        limit: int = 0,
        wait: Duration | None = None,
        timeout: Duration | None = None,
        owner: int | None = None,
        reentrant: bool = False,
        delay: Duration = 0,
        value: bytes = b"",
    ) -> Hold:
        """Acquire all the named locks, or raise Rejected with the outcome code.

        wait is the maximum time in the queue, enforced by the cluster. 0 means do not wait, and
        None means no limit. timeout is the time after which the client cancels the request.
        """
        request = Request(
            names, mode, limit, wait_nanoseconds(wait), owner or 0, reentrant, nanoseconds("delay", delay), value=value
        )

        seconds = _timeout_seconds(timeout)

        async def acquire(engine: Engine) -> Hold:
            wire.check_sendable(request.fields())
            grant = await engine.acquire_in_session(self._state, request, seconds)
            hold, levels = self._holds.setdefault(grant.token, (Hold(names, grant.outcome), []))
            levels.append(grant)
            grant.breaking.add_done_callback(lambda _: setattr(hold, "revoked", wire.BROKEN))
            return hold

        def undo(hold: Hold) -> None:
            engine = self._worker.engine
            engine.background.start(self._release(engine, hold))

        return self._run(acquire, undo)

    def release(self, hold: Hold) -> None:
        """Release a hold, or one level of a re-entered hold."""
        self._run(lambda engine: self._release(engine, hold))

    def set_value(self, hold: Hold, value: bytes) -> None:
        """Replace the value that other clients can read from the lock."""
        name, lease = hold.names[0], getattr(hold, "id", wire.NO_ID)
        self._run(lambda engine: engine.command(self._state, wire.SET_VALUE, name, hold.token, lease, value))

    def lease(
        self, *names: str, ttl: Duration, wait: Duration | None = 0, timeout: Duration | None = None, value: bytes = b""
    ) -> Lease:
        """Acquire a lease that lasts for ttl and outlives the session."""
        request = Request(names, wait=wait_nanoseconds(wait), lease_ttl=lease_nanoseconds(ttl), value=value)
        seconds = _timeout_seconds(timeout)

        async def acquire(engine: Engine) -> Lease:
            wire.check_sendable(request.fields())
            return self._track_lease(await engine.acquire_in_session(self._state, request, seconds))

        return self._run(acquire, self._discard_lease)

    def renew(self, lease: Lease, ttl: Duration) -> None:
        """Extend the lease to ttl from now."""
        ttl_ns = lease_nanoseconds(ttl)

        async def renew(engine: Engine) -> None:
            try:
                sent = (await engine.renew(_ref(lease), ttl_ns)).sent
            except NotHeld:
                self._invalidate(lease)
                raise
            lease.until = max(lease.until, sent + validity_period(ttl_ns))
            self._leases.add(lease)

        self._run(renew)

    def release_lease(self, lease: Lease) -> None:
        """Release a lease."""

        async def release(engine: Engine) -> None:
            self._invalidate(lease)
            await engine.release_lease(_ref(lease))

        self._run(release)

    def take(self, lease: Lease, ttl: Duration) -> Lease:
        """Take over a lease, and return a new lease with a new token and ID.

        Only the names, id and token attributes of lease are used.
        """
        ttl_ns = lease_nanoseconds(ttl)

        async def take(engine: Engine) -> Lease:
            self._invalidate(lease)
            return self._track_lease(await engine.take_lease(_ref(lease), ttl_ns))

        taken = self._run(take, self._discard_lease)
        taken.names = lease.names
        return taken

    def check(self, *tokens: tuple[str, int]) -> list[int]:
        """Return VALID, STALE or FREE for each (name, token) pair."""
        return [VALIDITIES.index(check.validity) for check in self._run(lambda engine: engine.check(*tokens))]

    def get(
        self, name: str, limit: int = 10, *, most: int | None = None, liveness: bool = False
    ) -> dict[str, Any] | None:
        """Return the state of a lock, or None if it has no holders or waiters.

        limit is the maximum number of holders and of waiters to return. most is a deprecated alias
        for limit. If liveness is true, the node fills in the liveness of each holder and waiter.
        """
        lock = self._run(lambda engine: engine.get(name, limit if most is None else most, liveness))
        return dict(zip(_LOCK_FIELDS, lock)) if lock else None

    def close(self) -> None:
        """End the session and release all its locks."""
        if not self.lost:  # a lost session is already being closed
            # The wait needs a timeout. In a signal handler, the interrupted code may hold a mutex
            # that the worker needs.
            _threads.wait(self._worker.close(), timeout=self._worker.engine.config.timeout)

    async def _release(self, engine: Engine, hold: Hold) -> None:
        if hold.token in self._holds:
            _, levels = self._holds[hold.token]
            self._state.grants.remove(levels.pop())
            if not levels:
                del self._holds[hold.token]
        await engine.command(self._state, wire.RELEASE, hold.names[0], hold.token)

    def _discard_lease(self, lease: Lease) -> None:
        engine = self._worker.engine
        engine.background.start(engine.release_lease(_ref(lease)))

    def _track_lease(self, grant: Grant) -> Lease:
        lease = Lease(grant.names, grant.outcome, grant.lease)
        lease.until = grant.deadline.until
        self._leases.add(lease)
        return lease

    def _invalidate(self, lease: Lease) -> None:
        """Invalidate a lease and all copies of it in this session."""
        for copy in [lease, *self._leases]:
            if copy.id == lease.id:
                copy.until = 0

    def _run(self, work: Work[T], undo: Callable[[T], None] | None = None) -> T:
        if self.lost:
            raise Lost(self.lost)
        try:
            return Job(self._worker, work, undo).result()
        except Closed as error:
            raise Lost(self.lost or str(error)) from None


def _timeout_seconds(timeout: Duration | None) -> float | None:
    if timeout is None or isinstance(timeout, (int, float)):
        return timeout
    return nanoseconds("timeout", timeout) / SECOND


def _ref(lease: Lease) -> LeaseRef:
    return LeaseRef(lease.names[0], lease.id, lease.token)


# Deprecated alias.
Refused = Rejected
