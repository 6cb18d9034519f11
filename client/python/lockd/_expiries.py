"""Finds the expired deadlines among many, at a cost that does not depend on their number."""

from __future__ import annotations

import heapq
import itertools
from collections.abc import Callable
from typing import NamedTuple

from . import wire

# A sweep removes the entries that are no longer needed. Each addition and each check pays for this
# many entries of the next sweep.
_SWEPT_PER_ADDITION, _SWEPT_PER_CHECK = 2, 64


class Watched(NamedTuple):
    """A deadline that can only move into the future."""

    remaining: Callable[[], int]  # returns nanoseconds
    is_over: Callable[[], bool]  # returns whether the deadline no longer matters
    on_expired: Callable[[], None]


class Expiries:
    """A queue of deadlines for one thread, which must call check from time to time."""

    def __init__(self) -> None:
        self._heap: list[tuple[int, int, Watched]] = []
        self._numbers = itertools.count()
        self._credit = 0

    def add(self, watched: Watched) -> None:
        self._credit += _SWEPT_PER_ADDITION
        heapq.heappush(self._heap, (wire.now() + watched.remaining(), next(self._numbers), watched))

    def check(self) -> int | None:
        """Report the expired deadlines, and return the nanoseconds until the next one, if any."""
        self._credit += _SWEPT_PER_CHECK
        if self._credit >= len(self._heap):
            self._credit = 0
            self._heap = [(due, number, watched) for due, number, watched in self._heap if not watched.is_over()]
            heapq.heapify(self._heap)
        while self._heap:
            due, _, watched = self._heap[0]
            is_over, remaining = watched.is_over(), watched.remaining()
            if remaining and not is_over and (left := due - wire.now()) > 0:
                return min(left, remaining)
            heapq.heappop(self._heap)
            if is_over:
                continue
            if remaining:
                self.add(watched)
            else:
                watched.on_expired()
        return None
