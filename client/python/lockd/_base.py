"""The base class with the non-blocking logic that Client and AsyncClient share."""

from __future__ import annotations

import functools
import math
import os
import ssl
from collections.abc import Callable, Iterable

from . import _arguments, _config, _queries, wire
from ._body import announce_release
from ._durations import Duration, nanoseconds
from ._engine import Engine, LeaseRef
from ._grant import SHUTDOWN_MESSAGE, Grant
from ._identity import default_identity, fit_text, read_identity, read_program
from ._job import Job, QueryJob
from ._nesting import Origin, earliest_block_due
from ._prefer import Preference, read_preference
from ._request import delay_nanoseconds, lease_nanoseconds
from ._result import Outcome, Report, build_optional_result
from ._security import FilePath, Security
from ._views import Event, Holder, LockInfo, TokenCheck
from ._watch import Cursor, Feed, LeaderTracker
from ._worker import Worker
from .errors import Broken, Closed, Rejected, invalid, wrong_type

_MAX_OPERATOR_SIZE, _MAX_REASON_SIZE = 256, 1024
_MAX_BREAK_GRACE = 24 * 3600 * wire.SECOND

# Set by lockd.testing. It returns the worker that replaces a client's own, or None.
redirect: Callable[[BaseClient], Worker | None] | None = None


class BaseClient:
    """Base class for Client and AsyncClient."""

    def __init__(
        self,
        endpoints: str | Iterable[str] | None = None,
        *,
        ttl: Duration = 15,
        grace: Duration = 0,
        identity: str | None = None,
        program: str | None = None,
        timeout: Duration = 10,
        tls: ssl.SSLContext | bool | None = None,
        server_name: str | None = None,
        credential: str | bytes | None = None,
        ca_file: FilePath | None = None,
        cert_file: FilePath | None = None,
        key_file: FilePath | None = None,
        credential_file: FilePath | None = None,
        insecure: bool | None = None,
        prefer: Preference = "leader",
    ) -> None:
        """Create a client. It connects on the first request.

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
            tls: Whether to use TLS, or the SSL context to use. Default: LOCKD_TLS, or true if a CA
                or certificate file is set.
            server_name: Name to verify in the nodes' certificates. Default: LOCKD_SERVER_NAME, or
                the host of the endpoint.
            credential: Secret that authenticates the client.
            ca_file: CA certificates that verify the nodes. Default: LOCKD_CACERT, or the system's.
            cert_file: Client certificate. Default: LOCKD_CERT.
            key_file: Private key of the certificate. Default: LOCKD_KEY, or cert_file.
            credential_file: File that contains the credential. Default: LOCKD_CREDENTIAL_FILE.
            insecure: Whether the credential may be sent beyond loopback without TLS. It does not
                turn off TLS or the verification of certificates. Default: LOCKD_INSECURE, or false.
            prefer: The node to connect to: the "leader", for the lowest latency, or "learners", to
                keep the load of many clients off it. Other nodes are used if necessary.

        The files are reread for every new connection.
        """
        if not (seconds := _arguments.timeout_seconds(timeout)):
            raise invalid(f"invalid timeout {timeout}: must be positive")
        addresses = _config.read_endpoints(_read_endpoints(endpoints))
        self._config = _config.Config(
            endpoints=addresses,
            ttl=nanoseconds("ttl", ttl),
            grace=nanoseconds("grace", grace),
            identity=read_identity(identity),
            program=read_program(program),
            timeout=seconds,
            prefer=read_preference(prefer),
            security=Security(
                tls=tls,
                server_name=server_name,
                credential=credential,
                ca_file=ca_file,
                cert_file=cert_file,
                key_file=key_file,
                credential_file=credential_file,
                insecure=insecure,
                tls_required=_config.requires_tls(addresses),
            ),
        )
        self._has_explicit_endpoints = endpoints is not None
        # Keyed by process ID, so that a forked child gets its own session.
        self._workers: dict[int, Worker] = {}

    @property
    def _worker(self) -> Worker:
        if redirect and (worker := redirect(self)):
            return worker
        return self._workers.get(os.getpid()) or self._workers.setdefault(os.getpid(), Worker(self._config))

    def _start_shutdown(self, timeout: Duration | None) -> Worker:
        worker = self._worker
        worker.shut_down(math.inf if timeout is None else _arguments.timeout_seconds(timeout))
        return worker

    def _renew_lease(self, ref: str, ttl: Duration) -> Job[Grant]:
        lease, duration = LeaseRef.parse(ref), lease_nanoseconds(ttl)
        return Job.with_timeout(self._worker, lambda engine: engine.renew_lease(lease, duration))

    def _take_lease(self, ref: str, ttl: Duration) -> Job[Grant]:
        lease, duration, undo = LeaseRef.parse(ref), lease_nanoseconds(ttl), self._worker.engine.discard
        if self._worker.lifecycle.has_shutdown and not Origin().is_work_of(self._worker.lifecycle):
            raise Closed(SHUTDOWN_MESSAGE)
        announce_release(lease.id)
        return Job.with_timeout(self._worker, lambda engine: engine.take_lease(lease, duration), undo)

    def _release_lease(
        self, ref: str, after: Duration | None, outcome: Outcome | None, exit_code: int | None, message: str
    ) -> Job[None]:
        lease, delay = LeaseRef.parse(ref), None
        try:
            delay = delay_nanoseconds(after)
            report = Report(build_optional_result(outcome, exit_code, message))
        except Rejected as error:
            if delay == 0:
                raise
            return Job(self._worker, functools.partial(_reject_delay, lease, error))
        announce_release(lease.id)
        return Job.with_timeout(self._worker, lambda engine: engine.release_lease(lease, delay, report))

    def _set_lease_value(self, ref: str, value: str | bytes) -> Job[None]:
        lease, data = LeaseRef.parse(ref), _arguments.lock_value(value)
        return Job.with_timeout(self._worker, lambda engine: engine.set_value(lease, data))

    def _break_lock(self, name: str, token: int, by: str, reason: str, grace: Duration, now: bool) -> Job[None]:
        name, token = _arguments.lock_name(name), _arguments.fencing_token(token)
        identity = fit_text(self._config.identity or default_identity(), _MAX_OPERATOR_SIZE)
        details = Broken(
            _arguments.text("by", by, _MAX_OPERATOR_SIZE) or identity,
            _arguments.text("reason", reason, _MAX_REASON_SIZE),
        )
        period, now = nanoseconds("grace", grace), _arguments.flag("now", now)
        if period > _MAX_BREAK_GRACE:
            raise invalid(f"invalid grace {grace}: must be at most 24 hours (numbers are seconds)")
        if period and now:
            raise invalid("grace and now are mutually exclusive")
        return Job.with_timeout(self._worker, lambda engine: engine.break_hold(name, token, details, period, now))

    def _get(self, name: str, limit: int, liveness: bool, stale: bool) -> Job[LockInfo | None]:
        name, limit = _arguments.lock_name(name), _arguments.integer("limit", limit, 0, wire.MAX_ENTRIES)
        liveness, stale = _arguments.flag("liveness", liveness), _arguments.flag("stale", stale)
        return QueryJob(self._worker, _queries.lock_info(name, limit, liveness, stale), earliest_block_due())

    def _holders(self, name: str, liveness: bool) -> Job[list[Holder]]:
        name, liveness = _arguments.lock_name(name), _arguments.flag("liveness", liveness)
        return QueryJob(self._worker, _queries.holders(name, liveness), earliest_block_due())

    def _check_token(self, name: str, token: int) -> Job[list[TokenCheck]]:
        name, token = _arguments.lock_name(name), _arguments.fencing_token(token)
        return QueryJob(self._worker, _queries.check((name, token)), earliest_block_due())

    def _valid_tokens(self, name: str, tokens: Iterable[int]) -> Job[list[int]]:
        if not isinstance(tokens, Iterable) or isinstance(tokens, (str, bytes)):
            raise wrong_type(f"tokens must be a list of integers, not {type(tokens).__name__}")
        name, numbers = _arguments.lock_name(name), [_arguments.fencing_token(token) for token in tokens]
        if 0 < len(numbers) <= wire.MAX_TOKENS:
            return QueryJob(self._worker, _queries.valid_tokens(name, numbers), wire.FOREVER)
        return Job(self._worker, lambda engine: engine.valid_tokens(name, numbers))

    def _watch(self, name: str, prefix: bool, current: bool, after: str | None) -> Feed[Event]:
        cursor = Cursor(
            _arguments.lock_name(name),
            prefix=_arguments.flag("prefix", prefix),
            current=_arguments.flag("current", current),
            after=None if after is None else _arguments.text("after", after),
        )
        return Feed(self._worker, cursor, lambda event: [event])

    def _observe(self, name: str) -> Feed[Holder | None]:
        return Feed(self._worker, Cursor(_arguments.lock_name(name), current=True, waiters=False), LeaderTracker())


async def _reject_delay(lease: LeaseRef, error: Rejected, engine: Engine) -> None:
    engine.record_delay_request(lease)
    raise error


def _read_endpoints(endpoints: object) -> str | list[str] | None:
    if endpoints is None or isinstance(endpoints, str):
        return endpoints
    if not isinstance(endpoints, Iterable) or isinstance(endpoints, bytes):
        raise wrong_type(f'endpoints must be a "HOST:PORT" str or a list of them, not {type(endpoints).__name__}')
    return [_arguments.text('each of the endpoints ("HOST:PORT")', endpoint) for endpoint in endpoints]
