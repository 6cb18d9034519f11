"""Keeps the locks of unfinished work until that work ends or the process dies.

The client sends CloseOnDisconnect, and parks a duplicate of the socket's descriptor. No finalizer
closes a bare descriptor, so it outlasts the interpreter's flushes and destructors.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import os
import socket
from collections.abc import Callable, Coroutine, Iterable
from typing import Any

from . import _clock, _threads, wire
from ._config import Config
from ._connection import Connection
from ._dialer import Dialer
from ._grant import Grant, holds_in_use
from ._log import log
from ._loop import Loop
from ._result import Report, Result
from ._session_state import SessionState
from ._tasks import Timeout
from ._threads import Future
from ._timers import Timers
from ._transport import Call, Transport
from .errors import Error, Unavailable
from .wire import Fields

_MAX_CONCURRENT_RELEASES = 256  # they must fit in the request window
_EXIT_TIMEOUT = 1  # maximum number of seconds by which parked sessions delay the exit

_descriptors: dict[int, SessionState] = {}  # the parked sockets


class _CloseOnDisconnect(Call):
    """Parks each connection on which it is sent."""

    def __init__(self, session: SessionState, fields: Fields) -> None:
        super().__init__(wire.CLOSE_ON_DISCONNECT, fields.copy)
        self._session = session
        self._origins: dict[Connection, str] = {}

    def message(self, request_id: int, conn: Connection) -> Fields:
        if conn.is_open and conn not in self._origins:
            _descriptors[socket.dup(conn.socket.fileno())] = self._session
            host, port, *_ = conn.socket.getsockname()
            self._origins[conn] = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        # Behind a proxy, a disconnect does not prove an exit, so the exit repeats the request.
        # The origin of a connection that is already closed matches no address.
        proxy_check = [] if _threads.is_exiting() else [self._origins.get(conn, "0.0.0.0:0")]
        return [*super().message(request_id, conn), *proxy_check]


async def close_on_disconnect(
    transport: Transport, session: SessionState, grants: Iterable[Grant], abnormal: bool
) -> None:
    """Make the death of the process release the grants and end the session.

    If abnormal is true, unreleased holds without a block also count as interrupted.
    """
    releases = _final_releases(grants, abnormal)
    listed, omitted = releases[: wire.MAX_FINAL_RELEASES], releases[wire.MAX_FINAL_RELEASES :]
    holds = [[grant.names[0], grant.token, report.options()] for grant, report in listed]
    options = [wire.option(wire.OPTION_LOST, 1)] if any(report.expired for _, report in omitted) else []
    call = _CloseOnDisconnect(session, [session.ref, holds, options])
    try:
        await transport.request(call)
    except OSError as error:
        log.warning("cannot keep a connection open, so unreleased locks are left to expire: %s", error)


def _final_releases(grants: Iterable[Grant], abnormal: bool) -> list[tuple[Grant, Report]]:
    """Return the releases that have something to report, those with a lock-delay first."""
    holds = collections.defaultdict(list)
    for grant in grants:
        holds[grant.token].append(grant)
    releases = []
    for levels in holds.values():
        # All levels report the same, because any of the releases can be the one that ends the hold.
        unfinished = [grant for grant in levels if grant.is_in_use()]
        outermost = min(unfinished or levels, key=lambda grant: len(grant.ancestors))
        report = Report(outermost.report.result)
        if any(abnormal or grant.is_running() or grant.kept_until_death for grant in unfinished):
            report.explicit = outermost.report.explicit or Result("interrupted")
        report.hold_span, report.unused = outermost.report.hold_span, outermost.report.unused
        if unfinished or outermost.was_taken_away():
            report.expired = any(grant.has_lock_delay for grant in levels)
        if error := outermost.exceeded_limit():
            report = report.interrupted_by(error)
        if report.options():
            releases += [(grant, report) for grant in levels]
    return sorted(releases, key=lambda release: not release[1].expired)


def _unpark(session: SessionState) -> None:
    for descriptor, owner in _descriptors.copy().items():
        if owner is session and _descriptors.pop(descriptor, None) is not None:
            with contextlib.suppress(OSError):  # the application has closed all descriptors
                socket.close(descriptor)


class ParkedSession:
    """The session of a closed client whose work is still running. It sends no keepalives.

    It has a thread only while it releases the holds whose work has ended.
    """

    def __init__(self, config: Config, dialer: Dialer, session: SessionState, abnormal: bool) -> None:
        self.grants = frozenset(session.grants)
        self._config, self._dialer, self._session, self._abnormal = config, dialer, session, abnormal
        self._requests: collections.deque[Future[None]] = collections.deque()
        self._running = _threads.new_lock()  # locked while the thread exists
        self._expires_at = wire.now() + 2 * config.ttl  # a new leader can restart the TTL
        # A program that never ends such work must not run out of descriptors.
        for other in _sessions.copy():
            if other._expires_at < wire.now():
                other.end()
        _sessions[self] = None

    def release_finished(self) -> Future[None]:
        """Release the holds that are no longer in use. Any thread may call it."""
        done: Future[None] = Future()
        self._requests.append(done)
        self._start()
        return done

    def _start(self) -> None:
        if self._requests and self._running.acquire(False):
            try:
                _threads.start_own_thread("lockd release", self._run)
            except RuntimeError:  # the locks expire, or end with the process
                while self._requests:
                    self._requests.popleft().set_result(None)
                self._running.release()

    def _run(self) -> None:
        requests = [self._requests.popleft() for _ in range(len(self._requests))]
        try:
            finished = self.grants - holds_in_use(self.grants)
            self.grants -= finished
            if finished and self._session.deadline.remaining():  # or else the holds are expiring
                grants = list(finished)
                try:
                    self._send(lambda transport: self._release(transport, grants), self._config.timeout)
                except Error as error:
                    log.warning("cannot release %r, so it is left to expire: %s", grants[0].names[0], error)
            if not self.grants:
                self.end()
        finally:
            for done in requests:
                done.set_result(None)
            self._running.release()
            self._start()

    def _send(self, work: Callable[[Transport], Coroutine[Any, Any, None]], timeout: float) -> None:
        """Run work in the calling thread, on a new connection."""

        async def run() -> None:
            with Timeout(timeout, lambda: Unavailable("lockd did not respond")):
                await work(Transport(self._config, self._dialer, loop.timers))

        loop = Loop(Timers())
        try:
            loop.run_until_complete(run())
        finally:
            self._dialer.close_with(loop)

    async def _release(self, transport: Transport, grants: list[Grant]) -> None:
        ref, window = self._session.ref, self._session.window

        async def release(grant: Grant) -> None:
            seq = window.next_seq()
            fields = [[ref, seq, window.acked, []], grant.names[0], grant.token]
            await transport.request(Call(wire.RELEASE, lambda: wire.with_options(fields, grant.release_options())))
            window.acknowledge(seq)

        for start in range(0, len(grants), _MAX_CONCURRENT_RELEASES):
            await asyncio.gather(*map(release, grants[start : start + _MAX_CONCURRENT_RELEASES]))
        if not self.grants:
            await transport.request(Call(wire.CLOSE, lambda: [ref]))

    def prepare_exit(self, abnormal: bool, end: float) -> None:
        """Repeat CloseOnDisconnect by the time end, so that the exit counts even behind a proxy."""
        session, abnormal = self._session, abnormal or self._abnormal
        if not self._running.acquire(timeout=max(end - _clock.monotonic(), 0)):
            return
        try:
            if self.grants and session.deadline.remaining() and not _threads.in_event_loop():
                with contextlib.suppress(Error):  # the first request still applies
                    self._send(
                        lambda to: close_on_disconnect(to, session, self.grants, abnormal), end - _clock.monotonic()
                    )
        finally:
            self._running.release()

    def end(self) -> None:
        """Close the parked connections, which frees the locks that have not expired."""
        self.grants = frozenset()
        if _sessions.pop(self, self) is None:  # only one thread may close the descriptors
            _unpark(self._session)


_sessions: dict[ParkedSession, None] = {}


def prepare_exit(abnormal: bool) -> None:
    end = _clock.monotonic() + _EXIT_TIMEOUT
    for session in _sessions.copy():
        session.prepare_exit(abnormal, end)


def _after_fork() -> None:
    _sessions.clear()
    for session in set(_descriptors.values()):
        _unpark(session)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
