"""Ends expired holds even if a client's own thread is stuck.

The garbage collector can run the application's finalizers in any thread. It runs in only one thread
at a time, so it cannot block both the client's thread and the watchdog.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from ._clock import SECOND
from ._service import Service
from ._threads import Future

_MAX_SLEEP = 0.5  # seconds; a sleep does not advance while the machine is suspended


class _Watchdog(Service):
    def reset(self) -> None:
        super().reset()
        self._watched: dict[object, tuple[Callable[[], int], Callable[[], None]]] = {}
        self._polling = False

    def watch(self, remaining: Callable[[], int], ended: Future[Any], on_expired: Callable[[], None]) -> None:
        """Call on_expired, which must not block, if remaining returns 0 before ended completes."""
        key = object()
        self._watched[key] = remaining, on_expired
        ended.add_done_callback(lambda _: self._watched.pop(key, None))
        if not self._polling or remaining() < _MAX_SLEEP * SECOND:
            self.wake()

    def work(self) -> float | None:
        self._polling, delay = False, _MAX_SLEEP
        for key, (remaining, on_expired) in self._watched.copy().items():
            if nanoseconds := remaining():
                delay = min(delay, nanoseconds / SECOND)
            else:
                self._watched.pop(key, None)
                on_expired()
        self._polling = bool(self._watched)
        return delay if self._polling else None


watch = _Watchdog("lockd watchdog").watch
