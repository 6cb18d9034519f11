"""The order of acquisitions that wait to be sent. See "Overload" in client/README.md."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable, Iterator
from typing import Generic, NamedTuple, TypeVar

T = TypeVar("T")


class _Entry(NamedTuple):
    since: int
    names: tuple[str, ...]


class Backlog(Generic[T]):
    """A queue that is FIFO until a caller gives up, and then prefers the newest request.

    Requests that share a lock keep their order. A request that has waited twice as long as any
    caller that gave up goes first, so that a call without a deadline does not starve.
    """

    def __init__(self) -> None:
        # A plain dict would take linear time to find its first key after many removals.
        self._all: OrderedDict[T, _Entry] = OrderedDict()
        self._stack: OrderedDict[T, None] = OrderedDict()  # the requests that may overtake others
        self._by_name: dict[str, OrderedDict[T, None]] = {}
        self._give_up_time = 0  # the longest wait of a caller that gave up

    def __iter__(self) -> Iterator[T]:
        return iter(self._all)

    def __len__(self) -> int:
        return len(self._all)

    def push(self, request: T, names: Iterable[str], now: int) -> None:
        entry = self._all[request] = _Entry(now, tuple(dict.fromkeys(names)))
        for name in entry.names:
            self._by_name.setdefault(name, OrderedDict())[request] = None
        self._stack_if_first(request)

    def record_give_up(self, waited: int) -> None:
        """Record that a caller stopped waiting before its request had a Reply."""
        if self._all:
            self._give_up_time = max(self._give_up_time, waited)

    def pop(self, now: int) -> T:
        """Remove and return the request to send next. The backlog must not be empty."""
        request = next(iter(self._all))
        if self._stack and now - self._all[request].since < 2 * self._give_up_time:
            request = next(reversed(self._stack))
        names = self._all[request].names
        self.remove(request)
        for name in names:
            if name in self._by_name:
                self._stack_if_first(next(iter(self._by_name[name])))
        return request

    def remove(self, request: T) -> None:
        self._stack.pop(request, None)
        for name in self._all.pop(request).names:
            del self._by_name[name][request]
            if not self._by_name[name]:
                del self._by_name[name]
        if not self._all:
            self._give_up_time = 0

    def _stack_if_first(self, request: T) -> None:
        if all(next(iter(self._by_name[name])) == request for name in self._all[request].names):
            self._stack[request] = None
