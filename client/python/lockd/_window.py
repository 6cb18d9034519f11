"""Sequence numbers that make commands idempotent. See "Commands" in client/README.md."""

from __future__ import annotations

import asyncio

from . import wire


class RequestWindow:
    """Assigns sequence numbers and tracks which command results the client has received."""

    def __init__(self) -> None:
        self.acked = 0  # all commands up to this sequence number have completed
        self.seen: list[int] = []  # finished waits not yet reported to the cluster
        self._seq = 0
        self._completed: set[int] = set()  # completed commands above acked
        self._queue_lock, self._advanced = asyncio.Lock(), asyncio.Event()
        self._waiting = 0  # tasks in next_seq
        self._closed = False

    def try_next_seq(self) -> int:
        """Return the next sequence number, or 0 if the caller must use next_seq and wait."""
        if self._seq >= self.acked + wire.WINDOW // 2 or self._waiting:
            return 0
        self._seq += 1
        return self._seq

    async def next_seq(self, cancel_target: int = 0) -> int:
        """Return the next sequence number, waiting until the window has capacity.

        cancel_target is the sequence number that a Cancel command refers to. The window cannot
        advance past an outstanding command. Half of the window is therefore reserved for Cancel
        commands, so that an outstanding command can always be canceled.
        """
        if cancel_target <= self.acked or cancel_target in self._completed:
            self._waiting += 1
            try:
                async with self._queue_lock:
                    while self._seq >= self.acked + wire.WINDOW // 2 and not self._closed:
                        self._advanced.clear()
                        await self._advanced.wait()
            finally:
                self._waiting -= 1
        self._seq += 1
        return self._seq

    def take_seen(self) -> list[int]:
        """Remove and return the finished waits to report in the next command."""
        taken = self.seen[: wire.MAX_SEEN]
        del self.seen[: wire.MAX_SEEN]
        return taken

    def acknowledge(self, seq: int, *, wait_ended: bool = False) -> None:
        """Record that the result of a command has been received."""
        if wait_ended:
            self.seen.append(seq)
        if seq == self.acked + 1:
            self.acked = seq
            if self._waiting:
                self._advanced.set()
        elif seq > self.acked:
            self._completed.add(seq)
        while self.acked + 1 in self._completed:
            self.acked += 1
            self._completed.remove(self.acked)

    def close(self) -> None:
        """Wake all tasks that are waiting in next_seq()."""
        self._closed = True
        self._advanced.set()
