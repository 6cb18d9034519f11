"""Timers for timeouts, nearly all of which are canceled within milliseconds."""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Callable

from . import _clock
from ._expiries import Expiries, Watched

_SCHEDULING_DELAY = 0.1  # seconds


class Timers:
    """Calls functions after a delay. A function identifies its timer, so it can have only one.

    An asyncio timer is expensive, so a function gets one only if it is still pending after a while.
    """

    def __init__(self) -> None:
        self._recent: dict[Callable[[], None], float] = {}  # the time at which each function is due
        self._scheduled: dict[Callable[[], None], asyncio.TimerHandle] = {}
        self._will_schedule = False
        self._polls: dict[int, _Poll] = {}  # by interval

    def watch(self, watched: Watched, interval: int) -> None:
        """Watch a deadline, and read the clock at least once per interval in nanoseconds.

        The clock is polled because timers do not advance while the machine is suspended.
        """
        if interval not in self._polls:
            self._polls[interval] = _Poll(interval, self._polls)
        self._polls[interval].add(watched)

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


class _Poll:
    """Checks deadlines with one timer, and removes itself from polls after the last one."""

    def __init__(self, interval: int, polls: dict[int, _Poll]) -> None:
        self._interval, self._polls, self._expiries = interval, polls, Expiries()
        self._timer: asyncio.TimerHandle | None = None

    def add(self, watched: Watched) -> None:
        self._expiries.add(watched)
        self._check_within(watched.remaining())

    def _check_within(self, nanoseconds: int) -> None:
        loop = asyncio.get_running_loop()
        due = loop.time() + min(nanoseconds, self._interval) / _clock.SECOND
        if self._timer and self._timer.when() <= due:
            return
        if self._timer:
            self._timer.cancel()
        self._timer = loop.call_at(due, self._check, context=contextvars.Context())

    def _check(self) -> None:
        self._timer = None
        nanoseconds: int | None = 0  # if a function raises, the others must still run
        try:
            nanoseconds = self._expiries.check()
        finally:
            if nanoseconds is not None:
                self._check_within(nanoseconds)
            elif not self._timer:
                del self._polls[self._interval]
