"""Enforces at_most in the worker's thread, so that stuck application code cannot keep a lock."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from . import _watchdog, wire
from ._expiries import Watched
from ._grant import Grant, Limit
from ._log import log
from ._session_state import SessionState

_MAX_STOP_TIME = 5 * wire.SECOND
_POLL_INTERVAL = 0.5  # seconds


def enforce(session: SessionState, grant: Grant, limit: Limit, ttl: int, release: Callable[[], object]) -> None:
    """Signal the work at the limit, and call release if the work does not stop in time.

    The limit also applies to a grant that has ended only locally, such as a yielded leadership.
    """
    loop, stop_time = asyncio.get_running_loop(), min(_MAX_STOP_TIME, ttl // 3) / wire.SECOND

    def is_unreleased() -> bool:
        return grant in session.grants and not session.ended.done()

    def signal() -> None:
        grant.expire()
        loop.call_later(stop_time, give_up)

    def give_up() -> None:
        if is_unreleased() and session.is_alive():
            log.warning("releasing %r although its work has not stopped: %s", grant.names[0], str(limit.error))
            release()

    _watchdog.watch(limit.remaining, grant.ended, grant.expire)
    watched = Watched(limit.remaining, lambda: not is_unreleased(), signal)
    session.transport.timers.watch(watched, int(_POLL_INTERVAL * wire.SECOND))
