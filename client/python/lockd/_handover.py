"""The holder's side of a handover. See "Handover" in client/README.md."""

from __future__ import annotations

import asyncio
import contextlib

from . import _releases, wire
from ._engine import Engine
from ._grant import Grant, check_outcome
from ._session_state import SessionState
from ._tasks import Timeout
from ._views import Waiter
from .errors import Error, Lost, NotHeld, Unavailable, Yielded

# A leader checks for a higher priority once per yield_after, within these limits in seconds.
_MIN_POLL_INTERVAL, _MAX_POLL_INTERVAL = 1, 10


async def nominate(engine: Engine, grant: Grant, to: Waiter | None) -> int:
    """Nominate a waiter, or the first one, and return the log index of the nomination."""
    name, successor = grant.names[0], (to.session_index, to.seq) if to else (0, 0)
    if to:  # the cluster looks for the waiter only in the queue of this name
        name = next((held for held in grant.names if held in to.names), name)
    session = _session_of(engine, grant)
    wire.check_sendable([*successor])
    with engine.timeout_scope():
        await _releases.wait_for_earlier()
        reply = await engine.background.run(session.command(wire.NOMINATE, [name, grant.token, *successor]))
    if reply.outcome.code == wire.GONE:
        raise NotHeld(wire.GONE, f"{name}: {'the nominee is no longer waiting' if to else 'no waiter to nominate'}")
    check_outcome(name, reply)
    return reply.log_index


async def wait_for_successor(engine: Engine, grant: Grant, to: Waiter | None, timeout: float) -> None:
    """Nominate a waiter, and wait until it is ready, the hold ends or the timeout expires."""
    changed = _event_set_at_end(grant)
    grant.on_successor_ready = changed.set
    nominated_at = await nominate(engine, grant, to)
    with contextlib.suppress(Unavailable), Timeout(timeout, Unavailable):
        # A Ready command before the nomination came from an earlier nominee.
        while grant.successor_ready_at < nominated_at and not grant.error():
            changed.clear()
            await changed.wait()


async def yield_to_higher_priority(engine: Engine, grant: Grant, priority: int, after: int) -> None:
    """Nominate a waiter with a higher priority, once the hold is old enough and there is one.

    The hold then ends only locally. The cluster keeps it until the application has released it.
    """
    ended, delay = _event_set_at_end(grant), after / wire.SECOND
    while True:
        with contextlib.suppress(Unavailable), Timeout(delay, Unavailable):
            await ended.wait()
        if grant.error():
            return
        with contextlib.suppress(Error):  # the next iteration retries
            with engine.timeout_scope():
                info = await engine.lock_info(grant.names[0], 1, stale=True)
            if info and info.waiters and info.waiters[0].priority > priority:
                await nominate(engine, grant, info.waiters[0])
                grant.expire()
                grant.end(Yielded("yielded to a candidate with a higher priority"))
                return
        delay = min(max(after / wire.SECOND, _MIN_POLL_INTERVAL), _MAX_POLL_INTERVAL)


def _session_of(engine: Engine, grant: Grant) -> SessionState:
    session = engine.current_session
    if grant.error() or not session:
        raise grant.error() or Lost("the session has ended")
    return session


def _event_set_at_end(grant: Grant) -> asyncio.Event:
    loop, event = asyncio.get_running_loop(), asyncio.Event()

    def on_end(_: object) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(event.set)

    grant.ended.add_done_callback(on_end)
    return event
