"""Request delivery, with retries and failover between nodes."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable
from typing import Any, Protocol

from . import _telemetry, wire
from ._config import Config
from ._connection import Abandoned, Connection
from ._dialer import Dialer, backoff
from ._log import log
from ._messages import Failure, Outcome, Ref, Reply, Response, Revoked, decode, decode_reply
from ._migration import Migration
from ._probe import Probe
from ._response_timer import ResponseTimer
from ._tasks import Pending, Tasks
from ._timers import Timers
from .errors import Broken, Error, Rejected, error_for_code
from .wire import Fields


class Listener(Protocol):
    """The interface through which a Transport notifies the open session."""

    def handle_connect(self, conn: Connection) -> None:
        """Handle a new connection, before pending requests are sent on it."""

    def handle_message(self, conn: Connection, kind: int, fields: Fields) -> None:
        """Handle a message from a node, other than a Reply."""

    def send_keepalive(self, conn: Connection) -> None:
        """Send a KeepAlive now."""

    def check_clock(self, cluster_time: int) -> None:
        """Handle the cluster time of a Reply, before its request completes."""

    def end(self, reason: str) -> None:
        """End the session because the cluster rejected the connection."""


class Call:
    """A request that is waiting for its response.

    The fields callback returns the fields that follow the request ID and trace context. It is
    called for each attempt.
    """

    done = False
    name: str | None = None  # the lock of an Acquire, whose requests keep their order
    first_sent = 0
    attempt_sent = 0  # send time of the attempt that received the response
    attempts = 0  # number of attempts that may take effect
    # The connection, request ID and send time of a first attempt that a caller has made on a loan.
    early_attempt: tuple[Connection, int, int] | None = None
    failures = 0
    lease_token = 0  # token of the lease that the request renews or takes over
    broken: Broken | None = None  # a break of that lease
    # Called if the last attempt that could take effect fails after the call has finished.
    on_withdrawn: Callable[[], None] | None = None

    def __init__(self, kind: int, fields: Callable[[], Fields]) -> None:
        self.kind, self.fields = kind, fields
        self.trace = _telemetry.trace_context()
        self.on_response: Callable[[Reply | Fields | Error], None] | None = None

    def message(self, request_id: int, conn: Connection) -> Fields:
        return [request_id, self.trace, *self.fields()]

    def handle_queued(self, outcome: Outcome) -> None:
        """Handle a Reply after which the request continues to wait."""

    def finish(self, response: Reply | Fields | Error) -> None:
        if self.on_response:
            self.on_response(response)


class _Retry:
    def __init__(self) -> None:
        self.calls: list[Call] = []
        self.timer: asyncio.TimerHandle | None = None


class Transport:
    """Sends requests to the cluster and retries them until they complete.

    A transport normally has one connection. If that connection becomes unresponsive, the transport
    opens a second one, sends requests on both, and keeps the one that responds first. It also
    replaces its connection with one to a preferred node, at a moment when no response is due.

    A request is repeated on the same connection only after a Failure, because each copy can cost a
    log entry.
    """

    def __init__(self, config: Config, dialer: Dialer, timers: Timers) -> None:
        self.listener: Listener | None = None  # the open session, if any
        # Maps each connection to its in-flight attempts: request ID -> (call, send time).
        self.connections: dict[Connection, dict[int, tuple[Call, int]]] = {}
        self.last_error = ""  # text of the most recent Failure message
        self.probe = Probe(config, self)
        self._response_timer = ResponseTimer(config.response_timeout, self)
        self._response_timeout, self._dialer = config.response_timeout, dialer
        self._calls: dict[Call, int] = {}  # with the number that orders each
        # The calls that wait for a retry. Those for one lock are retried together.
        self._retries: dict[tuple[Connection, str | Call], _Retry] = {}
        self.new_id = itertools.count(1).__next__  # any thread may call it
        self._tasks, self.timers = Tasks(), timers
        self._migration = Migration(dialer, self._migrate)
        self._connecting: asyncio.Task[None] | None = None
        # Number of connections opened since the last call to confirm().
        self._unconfirmed_connections = 0
        # Failover is delayed until this time, so the newest connection has time to respond.
        self._next_failover = 0.0

    async def request(self, call: Call) -> Any:
        """Send the request, retrying as needed, and return a Reply or another response's fields.

        Raises Rejected if the request fails with an error that is not retryable.
        """
        result: Pending[Reply | Fields] = Pending()

        def on_response(response: Reply | Fields | Error) -> None:
            self.stop(call)
            result.set(response)

        call.on_response = on_response
        try:
            self.start(call)
            return await result.get()
        finally:
            self.stop(call)

    def start(self, call: Call) -> None:
        """Send a request, and retry it until stop is called, which its finish method must do."""
        self._calls[call] = self.new_id()
        for conn in self.connections:
            if self._retries and (earlier := self._retries.get((conn, call.name or call))):
                earlier.calls.append(call)
            else:
                self._send(call, conn)
        if not self.connections:
            self.start_failover()

    def stop(self, call: Call) -> None:
        if call.done:
            return
        call.done, call.on_response = True, None
        del self._calls[call]
        if not self.listener and not self._calls:
            self._stop_connecting()

    async def command(self, call: Call) -> Reply:
        """Like request, for a request whose response is a Reply."""
        reply: Reply = await self.request(call)
        return reply

    def start_failover(self) -> None:
        """Connect to another node, unless a connection attempt is already in progress."""
        if not self._connecting and (not self.connections or asyncio.get_running_loop().time() >= self._next_failover):
            for conn in self.connections:
                self._dialer.deprioritize(conn.address)
            self._connecting = self._tasks.start(self._connect())

    def is_on_leader(self, conn: Connection) -> bool:
        """Return whether conn is the confirmed connection, and leads to a replaceable leader."""
        ranking = self._dialer.ranking
        is_confirmed = conn in self.connections and not self._unconfirmed_connections and not self._connecting
        return is_confirmed and conn.node == ranking.leader and len(ranking.nodes) > 1

    def idle_connection(self) -> Connection | None:
        """Return the only connection if no response is due on it, and nothing waits to be sent."""
        if len(self.connections) != 1 or self._connecting or self._retries or self._migration.found:
            return None
        ((conn, attempts),) = self.connections.items()
        return conn if not attempts and conn.is_idle() else None

    def newest_connection(self) -> Connection | None:
        return next(reversed(self.connections), None)

    def oldest_attempt(self, conn: Connection) -> int | None:
        """Return the send time of the oldest attempt whose response is due on conn, if any."""
        return next((sent for call, sent in self.connections[conn].values() if not call.done), None)

    def send_keepalive(self, conn: Connection) -> None:
        """Send a KeepAlive if a session is open."""
        if self.listener:
            self.listener.send_keepalive(conn)

    def confirm(self, conn: Connection, sent: int) -> None:
        """Close all connections but conn, which has responded to a message with this send time."""
        self.probe.record_latency(sent)
        self._response_timer.progress_at = conn.received_at
        self._unconfirmed_connections, self._next_failover = 0, 0
        self._stop_connecting()
        for other in [other for other in self.connections if other is not conn]:
            self._drop(other)

    def _stop_connecting(self) -> None:
        if self._connecting:
            self._connecting.cancel()
            self._connecting = None

    async def _connect(self) -> None:
        if self._unconfirmed_connections and not self.connections:
            await asyncio.sleep(min(backoff(self._unconfirmed_connections - 1), self._response_timeout))
        try:
            conn = await self._dialer.connect(avoid={conn.node for conn in self.connections})
        except Rejected as error:
            self._connecting = None
            if not self.connections:
                for call in list(self._calls):
                    call.finish(error)
                if self.listener:
                    log.warning("cannot reconnect to lockd, ending the session: %s", error)
                    self.listener.end(str(error))
            return
        self._connecting = None
        self._add(conn)

    def _add(self, conn: Connection) -> None:
        # Keep the oldest connection, because the whole cluster may just be slow.
        for extra in list(self.connections)[1:]:
            self._drop(extra)
        self.connections[conn] = {}
        self._unconfirmed_connections += 1
        self._next_failover = (
            asyncio.get_running_loop().time() + self._response_timeout * min(self._unconfirmed_connections, 8) / 2
        )
        self._migration.restart(conn)
        conn.subscribe(self._handle_message, self._handle_disconnect)
        if self.listener:
            self.listener.handle_connect(conn)
        for call in self._calls:
            self._send(call, conn)

    def _migrate(self) -> None:
        """Switch to the connection that the migration has found, unless a response is due.

        A queued request is sent again, and keeps its position.
        """
        conn = next(iter(self.connections))
        failing_over = self._connecting or len(self.connections) > 1
        if not failing_over and not self.connections[conn] and (better := self._migration.take()):
            if better.is_open:
                self._drop(conn)
                self._add(better)
            else:
                better.close()
                self._migration.restart(conn)

    def _drop(self, conn: Connection) -> None:
        conn.close()
        del self.connections[conn]
        self._migration.stop()
        for remaining in self.connections:
            self._migration.restart(remaining)
            self._response_timer.start()

    def _send(self, call: Call, conn: Connection) -> None:
        early_conn, request_id, sent = call.early_attempt or (None, 0, 0)
        call.early_attempt = None
        if early_conn is not conn:
            request_id, sent = self.new_id(), wire.now()
        call.first_sent = call.first_sent or sent
        call.attempts += 1
        self.connections[conn][request_id] = call, sent
        if early_conn is not conn:
            conn.send(call.kind, call.message(request_id, conn))
        self._response_timer.start()
        self.probe.watch_requests(conn)

    def _retry(self, key: tuple[Connection, str | Call]) -> None:
        (conn, _), calls = key, self._retries.pop(key).calls
        if conn in self.connections:
            for call in sorted((call for call in calls if not call.done), key=self._calls.__getitem__):
                self._send(call, conn)

    def _handle_message(self, conn: Connection, kind: int, fields: Fields) -> None:
        if conn not in self.connections:
            return
        if kind == wire.REPLY:
            reply = decode_reply(fields)
            self._response_timer.progress_at = conn.received_at
            if self.listener:
                self.listener.check_clock(reply.clock)
            self._handle_response(conn, reply.id, reply)
        else:
            self._handle_other_message(conn, kind, fields)
        if self._migration.found:
            self._migrate()

    def _handle_other_message(self, conn: Connection, kind: int, fields: Fields) -> None:
        if self.listener:
            self.listener.handle_message(conn, kind, fields)
        if kind == wire.REVOKED:
            self._handle_lease_break(conn, decode(Revoked, fields))
        elif kind == wire.NODES:
            self._response_timer.nodes_changed_at = conn.received_at
            self._migration.handle_nodes(conn)
        elif kind == wire.DISK_STALLED:
            self._response_timer.disk_stalled_at = conn.received_at
        elif kind > wire.REPLY:
            response = decode(Failure, fields) if kind == wire.FAILURE else fields
            self._handle_response(conn, decode(Response, fields).id, response)

    def _handle_disconnect(self, conn: Connection, error: Exception) -> None:
        if conn in self.connections:
            log.info("connection to %s closed: %s", conn.address, error)
            if isinstance(error, Abandoned):  # the node has not failed, so reconnect at once
                self._unconfirmed_connections = 0
            else:
                self._dialer.deprioritize(conn.address)
            self._drop(conn)
            if self._calls or self.listener:
                self.start_failover()

    def _handle_lease_break(self, conn: Connection, revoked: Revoked) -> None:
        """Record a break that a node reports before it responds to a renewal or takeover."""
        if decode(Ref, revoked.session).id != wire.NO_ID or revoked.end_reason != wire.BROKEN:
            return
        for call, _ in self.connections.get(conn, {}).values():
            if call.lease_token == revoked.token:
                call.broken = Broken(revoked.operator, revoked.reason, revoked.operator_account)

    def _handle_response(self, conn: Connection, request_id: int, response: Reply | Failure | Fields) -> None:
        attempt = self.connections[conn].pop(request_id, None)
        if not attempt:
            return
        call, sent = attempt
        if isinstance(response, Failure):
            self._handle_failure(call, conn, response)
            return
        if call.done:
            return
        self.last_error = ""
        # With an open session, only a KeepAlive response confirms a connection, because a lagging
        # node can forward commands even though it cannot renew the session.
        if not self.listener:
            self.confirm(conn, sent)
        if isinstance(response, Reply) and response.outcome.code == wire.QUEUED:
            call.handle_queued(response.outcome)
        else:
            call.attempt_sent = sent
            call.finish(response)

    def _handle_failure(self, call: Call, conn: Connection, failure: Failure) -> None:
        if failure.no_effect:
            call.attempts -= 1
        if call.done:
            if call.on_withdrawn and not call.attempts:
                call.on_withdrawn()
            return
        if failure.no_effect and failure.code not in wire.RETRYABLE_CODES:
            call.finish(error_for_code(failure.code, failure.text))
            return
        self.last_error = f"{conn.address}: {failure.text}"
        key = conn, call.name or call
        retry, loop = self._retries.setdefault(key, _Retry()), asyncio.get_running_loop()
        retry.calls.append(call)
        due = loop.time() + max(failure.retry_after / wire.SECOND, backoff(call.failures))
        if retry.timer:
            retry.timer.cancel()
            due = max(due, retry.timer.when())
        retry.timer = loop.call_at(due, self._retry, key)
        call.failures += 1
        if failure.code in wire.FAILOVER_CODES:
            self.start_failover()
