"""Monotonic clocks that keep running while a test uses freezegun or time-machine.

freezegun replaces time.monotonic, also where a module has imported it by name. Neither library
changes the monotonic clocks of clock_gettime.
"""

from __future__ import annotations

import sys
import time

SECOND = 10**9

if sys.platform == "win32":

    def _ticks() -> int:
        read = getattr(sys.modules.get("freezegun.api"), "real_monotonic_ns", time.monotonic_ns)
        return int(read())

    now = _ticks
else:

    def _ticks() -> int:
        return time.clock_gettime_ns(time.CLOCK_MONOTONIC)

    def now() -> int:
        """Return a monotonic time in nanoseconds that includes time spent suspended."""
        return time.clock_gettime_ns(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


def monotonic() -> float:
    """Return the time in seconds for timers. It may omit time spent suspended."""
    return _ticks() / SECOND
