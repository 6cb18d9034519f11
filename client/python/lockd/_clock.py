"""Clocks that keep running while a test uses freezegun or time-machine.

freezegun replaces time.monotonic, also where a module has imported it by name. Neither library
changes the monotonic clocks of clock_gettime.
"""

from __future__ import annotations

import functools
import sys
import time
from collections.abc import Callable

SECOND = 10**9

now: Callable[[], int]
"""Returns a monotonic time in nanoseconds that includes time spent suspended."""
monotonic: Callable[[], float]
"""Returns the time in seconds for timers. It may omit time spent suspended."""

if sys.platform == "win32":

    def _ticks() -> int:
        read = getattr(sys.modules.get("freezegun.api"), "real_monotonic_ns", time.monotonic_ns)
        return int(read())

    def _seconds() -> float:
        return _ticks() / SECOND

    now, monotonic = _ticks, _seconds
else:
    now = functools.partial(time.clock_gettime_ns, getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))
    monotonic = functools.partial(time.clock_gettime, time.CLOCK_MONOTONIC)


def unix_milliseconds() -> int:
    """Return the real wall-clock time. A node would reject a faked one as outside the period."""
    escape_hatch = getattr(sys.modules.get("time_machine"), "escape_hatch", None)
    if escape_hatch and escape_hatch.is_travelling():
        return int(escape_hatch.time.time_ns()) // 10**6
    read = getattr(sys.modules.get("freezegun.api"), "real_time_ns", time.time_ns)
    return int(read()) // 10**6
