"""The part of a shutdown that lets the running work finish."""

from __future__ import annotations

import asyncio
import math

from . import _clock
from ._engine import Engine
from ._grant import SHUTDOWN_MESSAGE, Grant
from ._request import Request
from ._threads import Caller
from ._warnings import warn_unreleased
from .errors import Yielded

DEFAULT_TIMEOUT = 25  # seconds; Kubernetes kills a process 30 seconds after SIGTERM
_CLOSE_WAIT = 1  # the seconds after the deadline at which a shutdown returns
_WARNING_DELAY = 2  # seconds after which a wait for holds without a block is reported
_POLL_INTERVAL = 0.01  # seconds; polling keeps all cost out of a release


def is_needed(request: Request, engine: Engine) -> bool:
    """Return whether a request belongs to running work, which a shutdown still serves."""
    if request.candidate or request.standby or not request.origin:
        return False
    return request.origin.is_work_of(engine.lifecycle) or any(grant.is_open() for grant in request.ancestors)


class Drain:
    """Waits for the open holds of an engine. Any thread may call the methods other than run."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._departed: list[Caller] = []
        self._ended_loops: list[Grant] = []

    def remaining(self) -> float:
        """Return the seconds for which a caller waits until the client is closed."""
        return max(self._engine.lifecycle.time_left(), 0) + _CLOSE_WAIT

    def ignore(self, caller: Caller) -> None:
        """Stop waiting for the holds of the caller that is ending the process."""
        self._departed.append(caller)

    def end_loop(self, leadership: Grant) -> None:
        """Stop waiting for the release of a leadership whose generator outlasts its loop."""
        self._ended_loops.append(leadership)

    async def run(self) -> None:
        engine = self._engine
        for job, request in list(engine.acquisitions.items()):
            if not is_needed(request, engine):
                job.cancel()
        warn_at = _clock.monotonic() + _WARNING_DELAY
        while engine.lifecycle.time_left() > 0:
            await asyncio.sleep(_POLL_INTERVAL)
            holds = engine.holds()
            for grant in holds:
                if grant.is_leadership and grant.is_running() and not grant.shared_error():
                    grant.end(Yielded(SHUTDOWN_MESSAGE))
            if not any(map(self._is_awaited, holds)) and not engine.is_releasing():
                return
            if _clock.monotonic() >= warn_at:
                warn_at = math.inf
                warn_unreleased(grant for grant in holds if grant.handle_owner() and self._is_awaited(grant))

    def _is_awaited(self, grant: Grant) -> bool:
        is_left = any(grant.requester == caller and not grant.is_used_by_another(caller) for caller in self._departed)
        if is_left and (grant.is_leadership or not grant.relinquished):  # or else another caller is releasing it
            return False
        if grant in self._ended_loops:
            return grant.is_running()
        # The release of a relinquished hold is about to reach the engine.
        return grant.is_open() or (grant.relinquished and self._engine.current_session is not None)
