"""Detects a leader that has stopped responding. See "Unresponsive nodes" in client/README.md."""

from __future__ import annotations

import asyncio
from typing import Protocol

from . import wire
from ._config import Config
from ._connection import Connection

# In seconds. Three timeouts are less than the cluster needs to replace a leader.
_INITIAL_TIMEOUT = 0.1


class Owner(Protocol):
    """The part of a Transport that its probe uses."""

    def is_on_leader(self, conn: Connection) -> bool: ...

    def oldest_attempt(self, conn: Connection) -> int | None: ...

    def send_keepalive(self, conn: Connection) -> None: ...

    def start_failover(self) -> None: ...


class Probe:
    """Starts a failover well before the response timeout if the leader is silent.

    It ignores other nodes. Their silence normally means that they are electing a leader.
    """

    def __init__(self, config: Config, transport: Owner) -> None:
        self._transport = transport
        self._min_timeout = min(_INITIAL_TIMEOUT, config.effective_ttl / wire.SECOND / 10)
        self._timeout, self._max_timeout = self._min_timeout, config.response_timeout
        self._watched: set[Connection] = set()  # each has one timer for all its requests

    def watch_requests(self, conn: Connection) -> None:
        """Check conn for as long as it has requests in flight."""
        if conn not in self._watched:
            self._check_after(self._timeout, conn)

    def watch_keepalive(self, conn: Connection) -> None:
        """Start a failover unless a message follows the KeepAlive that has just been sent."""
        last_received = conn.received_at

        def check() -> None:
            if conn.received_at == last_received and self._transport.is_on_leader(conn):
                self._transport.start_failover()

        asyncio.get_running_loop().call_later(2 * self._timeout, check)

    def record_latency(self, sent: int) -> None:
        """Adapt the timeout to a response. After a false alarm, that at least doubles it."""
        latency = (wire.now() - sent) / wire.SECOND
        self._timeout = min(max(self._timeout * 7 / 8, latency, self._min_timeout), self._max_timeout)

    def _check_after(self, seconds: float, conn: Connection) -> None:
        self._watched.add(conn)
        asyncio.get_running_loop().call_later(seconds, self._check, conn)

    def _check(self, conn: Connection) -> None:
        self._watched.remove(conn)
        sent = self._transport.oldest_attempt(conn) if self._transport.is_on_leader(conn) else None
        if sent is None:
            return
        silence = (wire.now() - max(sent, conn.received_at)) / wire.SECOND
        if silence < self._timeout:
            self._check_after(self._timeout - silence, conn)
            return
        # A leader that is only waiting for its disk still responds to a KeepAlive.
        self._transport.send_keepalive(conn)
        self.watch_keepalive(conn)
        self._check_after(2 * self._timeout, conn)
