"""Moves a connected client to a preferred node."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable

from ._connection import Connection
from ._dialer import Dialer
from ._tasks import Tasks

# The delay before a search is between half of this many seconds and all of it. That spreads out the
# clients of a node, and avoids migrations while the leadership is unstable.
_MAX_DELAY = 20
_MAX_DOUBLINGS = 5


class Migration:
    """Searches for a node that ranks above the node to which a transport is connected.

    It polls, because a client is not notified when a node becomes reachable.
    """

    def __init__(self, dialer: Dialer, on_found: Callable[[], None]) -> None:
        self.found: Connection | None = None  # the connection to that node
        self._dialer, self._on_found = dialer, on_found
        self._tasks = Tasks()
        self._leader = 0  # at the start of the search
        self._doublings = 0

    def restart(self, conn: Connection) -> None:
        """Search for a replacement of conn, after a delay."""
        self.stop()
        self._leader = self._dialer.ranking.leader
        self._tasks.start(self._search(conn))

    def handle_nodes(self, conn: Connection) -> None:
        """Restart the delay if conn has reported a new leader."""
        if self._dialer.ranking.prefer == "leader" and self._dialer.ranking.leader != self._leader:
            self._doublings = 0
            self.restart(conn)

    def stop(self) -> None:
        self._tasks.cancel()
        if found := self.take():
            found.close()

    def take(self) -> Connection | None:
        """Pass the ownership of the found connection to the caller."""
        found, self.found = self.found, None
        return found

    async def _search(self, conn: Connection) -> None:
        while not self.found:
            await asyncio.sleep(_MAX_DELAY * random.uniform(0.5, 1) * 2 ** min(self._doublings, _MAX_DOUBLINGS))
            self.found = await self._dialer.connect_to_better(conn)
            # The leader's address may never be reachable. A learner may accept connections although
            # it cannot reach the leader, so that its clients leave it again.
            backs_off = not self.found if self._dialer.ranking.prefer == "leader" else bool(self.found)
            self._doublings = self._doublings + 1 if backs_off else 0
        self._on_found()
