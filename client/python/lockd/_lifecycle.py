"""The phase of a client, and the deadline from which a shutdown derives its waits."""

from __future__ import annotations

import enum
import math

from . import _clock
from ._threads import Caller


class Phase(enum.IntEnum):
    OPEN = 0
    DRAINING = 1  # only running work can make requests; shutdown enters here
    STOPPING = 2  # all work has been signaled; close enters here
    PARKED = 3  # the thread has ended, but some locks were still in use
    CLOSED = 4


class Lifecycle:
    """Any thread or signal handler may use it, because no change is ever undone."""

    has_shutdown = False  # whether a shutdown is in progress or has closed the client
    is_stopping = False  # whether the phase is STOPPING or later
    closer: Caller | None = None  # the caller of close, whose blocks are not waited for
    abnormal = False  # whether the work under unreleased handles counts as interrupted

    def __init__(self) -> None:
        self._phases, self._deadlines = [Phase.OPEN], [math.inf]

    @property
    def phase(self) -> Phase:
        return max(self._phases)

    def advance(self, phase: Phase) -> bool:
        """Enter a phase and return True, unless the client has already reached or passed it."""
        if self.phase >= phase:
            return False
        self._phases.append(phase)
        if phase == Phase.DRAINING:
            self.has_shutdown = True
        else:
            self.is_stopping = True
        return True

    def limit(self, seconds: float) -> None:
        """Set the deadline, unless there is an earlier one."""
        self._deadlines.append(_clock.monotonic() + seconds)

    def time_left(self) -> float:
        """Return the seconds until the deadline, which are negative after it."""
        return min(self._deadlines) - _clock.monotonic()
