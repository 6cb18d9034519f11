"""Numbers the commands of a session, so that each takes effect once. See Commands in client/README.md."""

from __future__ import annotations

import asyncio

from . import wire


class Ledger:
    def __init__(self) -> None:
        self.acked = 0
        self.seen: list[int] = []  # waits whose end is known, and which no command names yet
        self._seq = 0
        self._known: set[int] = set()  # above acked
        self._queue, self._moved = asyncio.Lock(), asyncio.Event()
        self._closed = False

    async def next_seq(self, cancels: int = 0) -> int:
        """Waits for room in the window. Half of it is kept for cancelling unanswered commands, which hold the window back."""
        if cancels <= self.acked or cancels in self._known:
            async with self._queue:
                while self._seq >= self.acked + wire.WINDOW // 2 and not self._closed:
                    self._moved.clear()
                    await self._moved.wait()
        self._seq += 1
        return self._seq

    def take_seen(self) -> list[int]:
        taken = self.seen[: wire.SEEN_MAX]
        del self.seen[: wire.SEEN_MAX]
        return taken

    def settle(self, seq: int, *, wait_ended: bool = False) -> None:
        """Notes that the outcome of a command is known."""
        if wait_ended:
            self.seen.append(seq)
        if seq > self.acked:
            self._known.add(seq)
        while self.acked + 1 in self._known:
            self.acked += 1
            self._known.remove(self.acked)
            self._moved.set()

    def close(self) -> None:
        """Lets all go on who wait for room."""
        self._closed = True
        self._moved.set()
