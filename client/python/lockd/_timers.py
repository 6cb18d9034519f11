"""Timers for timeouts, nearly all of which are canceled within milliseconds."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from . import _clock

_SCHEDULING_DELAY = 0.1  # seconds


class Timers:
    """Calls functions after a delay. A function identifies its timer, so it can have only one.

    An asyncio timer is expensive, so a function gets one only if it is still pending after a while.
    """

    def __init__(self) -> None:
        self._recent: dict[Callable[[], None], float] = {}  # the time at which each function is due
        self._scheduled: dict[Callable[[], None], asyncio.TimerHandle] = {}
        self._will_schedule = False

    def start(self, seconds: float, action: Callable[[], None]) -> None:
        """Call action after seconds. Call cancel in any case, even after action has run."""
        if seconds <= _SCHEDULING_DELAY:
            self._scheduled[action] = asyncio.get_running_loop().call_later(seconds, action)
            return
        self._recent[action] = _clock.monotonic() + seconds
        if not self._will_schedule:
            self._will_schedule = True
            asyncio.get_running_loop().call_later(_SCHEDULING_DELAY, self._schedule)

    def cancel(self, action: Callable[[], None]) -> None:
        if self._recent.pop(action, None) is None:
            self._scheduled.pop(action).cancel()

    def _schedule(self) -> None:
        loop = asyncio.get_running_loop()
        for action, due in self._recent.items():
            self._scheduled[action] = loop.call_at(due, action)
        self._recent, self._will_schedule = {}, False
