"""Decides when a request without a response is retried on a second connection."""

from __future__ import annotations

import asyncio
from typing import Protocol

from . import wire
from ._connection import Connection

_MAX_TIMEOUTS = 10  # the response timeouts for which a request waits on a node that makes progress


class Owner(Protocol):
    """The part of a Transport that its response timer uses."""

    def newest_connection(self) -> Connection | None: ...

    def oldest_attempt(self, conn: Connection) -> int | None: ...

    def send_keepalive(self, conn: Connection) -> None: ...

    def start_failover(self) -> None: ...


class ResponseTimer:
    """Starts a failover if a response is overdue, unless the whole cluster is slow.

    A node that sends replies, confirms keepalives or reports a disk stall reaches the leader.
    Another node would be no faster, and each retry would cost a log entry. That does not hold for
    a request that precedes a leader change, because it may be stuck on the former leader.
    """

    def __init__(self, seconds: float, transport: Owner) -> None:
        self.progress_at = 0  # the time of the last Reply or confirmed KeepAlive
        self.disk_stalled_at = 0
        self.nodes_changed_at = 0
        self._timeout, self._transport = seconds * wire.SECOND, transport
        self._is_running = False

    def start(self) -> None:
        """Run for as long as requests are in flight."""
        if not self._is_running:
            self._check_after(self._timeout / 2)

    def _check_after(self, nanoseconds: float) -> None:
        self._is_running = True
        asyncio.get_running_loop().call_later(nanoseconds / wire.SECOND, self._check)

    def _check(self) -> None:
        self._is_running = False
        conn = self._transport.newest_connection()
        sent = self._transport.oldest_attempt(conn) if conn else None
        if not conn or sent is None:
            return
        remaining = self._deadline(sent) - wire.now()
        if remaining > self._timeout / 2:
            self._check_after(remaining - self._timeout / 2)
        elif remaining > 0:
            self._check_after(remaining)
            self._transport.send_keepalive(conn)
        else:
            self._check_after(self._timeout / 4)
            self._transport.start_failover()

    def _deadline(self, sent: int) -> float:
        if sent < self.nodes_changed_at:
            return sent + self._timeout
        since = max(sent, self.disk_stalled_at)
        return min(max(since, self.progress_at) + self._timeout, since + _MAX_TIMEOUTS * self._timeout)
