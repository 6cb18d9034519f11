"""Ends expired holds even if a client's own thread is stuck.

The garbage collector can run the application's finalizers in any thread. It runs in only one thread
at a time, so it cannot block both the client's thread and the watchdog.
"""

from __future__ import annotations

import collections
from collections.abc import Callable
from typing import Any

from ._clock import SECOND
from ._expiries import Expiries, Watched
from ._service import Service
from ._threads import Future

_MAX_SLEEP = 0.5  # seconds; a sleep does not advance while the machine is suspended


class _Watchdog(Service):
    def reset(self) -> None:
        super().reset()
        self._added: collections.deque[Watched] = collections.deque()
        self._expiries = Expiries()
        self._polling = False

    def watch(self, remaining: Callable[[], int], ended: Future[Any], on_expired: Callable[[], None]) -> None:
        """Call on_expired, which must not block, if remaining returns 0 before ended completes."""
        self._added.append(Watched(remaining, ended.done, on_expired))
        if not self._polling or remaining() < _MAX_SLEEP * SECOND:
            self.wake()

    def work(self) -> float | None:
        self._polling = False
        while self._added:
            self._expiries.add(self._added.popleft())
        nanoseconds = self._expiries.check()
        self._polling = nanoseconds is not None
        return None if nanoseconds is None else min(nanoseconds / SECOND, _MAX_SLEEP)


watch = _Watchdog("lockd watchdog").watch
