"""Makes the code under test lose a lock. The functions run in the worker of the node's operator."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable
from typing import TypeVar

from .. import wire
from .._engine import Engine
from .._loop import wait_for_future
from .._threads import Future
from .._transport import Call
from .._views import Holder
from ..errors import Broken, Closed, NotHeld
from ._redirect import Redirect

T = TypeVar("T")

OPERATOR = "lockd.testing"  # the identity of the client that holds and breaks locks for the test
_POLL_INTERVAL = 0.01  # seconds
_BROKEN = OPERATOR, "the test called lose()"


async def lose(operator: Engine, redirect: Redirect, name: str, timeout: float, disconnected: bool) -> bool:
    """Wait up to timeout seconds for holds of the code under test, and end them.

    Return whether there were any.
    """
    loop = asyncio.get_running_loop()
    deadline = loop.time() + timeout
    while True:
        expired = loop.time() >= deadline
        tokens = await _find_holds(operator, redirect, name)
        # A new holder needs time to enter its with block. A loss before that raises Lost from the
        # with statement, so a job that never checks its lock would pass the test.
        await asyncio.sleep(_POLL_INTERVAL)
        if any([await _end_hold(operator, redirect, name, token, disconnected) for token in tokens]):
            return True
        if not tokens and await _forget_finished_job(operator, name):
            return True
        if expired:
            return False


async def _forget_finished_job(operator: Engine, name: str) -> bool:
    """Forget the periods of a job that is not running, and return whether there was such a job."""
    with operator.timeout_scope():
        if await operator.holders(name, liveness=False):
            return False
        reply = await operator.transport.command(Call(wire.FORGET_JOB, [name].copy))
        # The first run of a job may have started in the meantime.
        return reply.outcome.code == wire.OK and not await operator.holders(name, liveness=False)


async def _find_holds(operator: Engine, redirect: Redirect, name: str) -> list[int]:
    """Return the tokens of the code under test, or none if a grant is still in transit."""
    with operator.timeout_scope():
        holders = await operator.holders(name, liveness=True)
    holders = [holder for holder in holders if holder.identity != OPERATOR]
    received = set[int]().union(*await _call_each(redirect, _session_tokens))
    if any(_is_local_session(holder) and holder.token not in received for holder in holders):
        return []
    return [holder.token for holder in holders]


def _is_local_session(holder: Holder) -> bool:
    is_lease = holder.liveness is not None and holder.liveness.state == "lease"
    return holder.pid == os.getpid() and not is_lease and not holder.retained


def _session_tokens(engine: Engine) -> set[int]:
    session = engine.current_session
    return {grant.token for grant in session.grants} if session else set()


async def _end_hold(operator: Engine, redirect: Redirect, name: str, token: int, disconnected: bool) -> bool:
    """End a hold, first in this process and then in the node. Return whether it still existed."""

    def end_locally(engine: Engine) -> None:
        engine._leases.end_token(token, Broken(*_BROKEN))
        if (session := engine.current_session) and token in _session_tokens(engine):
            if disconnected:
                session.end(str(session.deadline.error))
            for grant in list(session.grants):
                if grant.token == token:
                    grant.end(Broken(*_BROKEN))

    with operator.timeout_scope():
        try:
            await operator.break_hold(name, token, Broken(*_BROKEN), grace=0, now=False)
        except NotHeld:
            return False
        await _call_each(redirect, end_locally)
        with contextlib.suppress(NotHeld):  # the holder has released it
            await operator.break_hold(name, token, Broken(*_BROKEN), grace=0, now=True)
    return True


async def _call_each(redirect: Redirect, action: Callable[[Engine], T]) -> list[T]:
    """Call action in the worker thread of each open client, and return the results."""

    def call(engine: Engine, result: Future[T]) -> Callable[[], None]:
        return lambda: result.set_result(action(engine))

    results: list[T] = []
    for worker in redirect.workers():
        result: Future[T] = Future()
        with contextlib.suppress(Closed):
            worker.call_soon(call(worker.engine, result))
            await wait_for_future(result)
            results.append(result.result())
    return results
