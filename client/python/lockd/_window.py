"""Sequence numbers that make commands idempotent. See "Commands" in client/README.md."""

from __future__ import annotations

from . import wire

# The state of a window without outstanding commands: the last sequence number, and the finished
# waits that are not reported yet.
Position = tuple[int, list[int]]


class RequestWindow:
    """Assigns sequence numbers and tracks which command results the client has received."""

    def __init__(self) -> None:
        self.acked = 0  # all commands up to this sequence number have completed
        self.seen: list[int] = []  # finished waits not yet reported to the cluster
        self._seq = 0
        self._completed: set[int] = set()  # completed commands above acked

    def has_room(self) -> bool:
        """Return whether any command may be sent.

        The window cannot advance past an outstanding command. Half of the window is therefore
        reserved for Cancel commands, so that an outstanding command can always be canceled.
        """
        return self._seq < self.acked + wire.WINDOW // 2

    def is_idle(self) -> bool:
        """Return whether no command is outstanding, and the next one can report all waits."""
        return self.acked == self._seq and len(self.seen) <= wire.MAX_SEEN

    def position(self) -> Position:
        """Return the state of an idle window."""
        return self._seq, self.seen.copy()

    def restore(self, position: Position) -> None:
        self._seq, seen = position
        self.acked, self.seen = self._seq, seen.copy()

    def is_outstanding(self, seq: int) -> bool:
        return seq > self.acked and seq not in self._completed

    def next_seq(self) -> int:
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
        elif seq > self.acked:
            self._completed.add(seq)
        while self.acked + 1 in self._completed:
            self.acked += 1
            self._completed.remove(self.acked)
