"""Cancels the body of an async with block when its hold ends or its deadline passes."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import sys
import weakref
from collections.abc import Iterator, Sequence
from typing import Any

from . import wire
from ._grant import Grant, earliest_due
from ._log import warn_once
from ._nesting import is_campaigning
from ._tasks import current_task
from .errors import Error, Lost

# The bodies that the current code belongs to. The tasks that a body starts inherit them, because
# asyncio.wait_for, gather and shield make their calls in a new task.
_enclosing: contextvars.ContextVar[tuple[Body, ...]] = contextvars.ContextVar("lockd.bodies", default=())
# How many running bodies have canceled each task. It replaces Task.cancelling before 3.11.
_cancellations: weakref.WeakKeyDictionary[asyncio.Task[Any], int] = weakref.WeakKeyDictionary()


class Body:
    """The running body of an async with block."""

    canceled = False  # by the end of the hold
    interrupted_wait: Error | None = None  # of a nested request at the deadline
    released_by_itself = False
    _cancellations = 0
    _is_postponed = False  # whether the task is waiting for a nested release
    _limited_by: Sequence[Grant] = ()  # the holds at whose deadlines this body cancels its task
    _timer: asyncio.Handle | None = None  # set until the deadline has canceled the task

    def __init__(self, grant: Grant) -> None:
        self.grant = grant
        self._task: asyncio.Task[Any] | None = current_task()
        self._cancellations_at_entry = _count_cancellations(self._task)
        self._task.add_done_callback(self._warn)
        outer = _running_bodies()
        _enclosing.set((*outer, self))
        due = grant.own_due
        if grant.limited_by:
            # asyncio forwards an enclosing body's cancellation. A second would hit the cleanup.
            self._limited_by = [hold for hold in grant.limited_by if all(body.grant is not hold for body in outer)]
            due = earliest_due(due, self._limited_by)
        if due != wire.FOREVER and not any(b._task is self._task and b.grant.own_due <= due for b in outer):
            self._timer = self._task.get_loop().call_later((due - wire.now()) / wire.SECOND, self._expire)

    def cancel_if_ended(self) -> None:
        """Cancel the task once, if the hold has ended other than by the body's own release."""
        error = self.grant.error()
        expected = not error or (self.released_by_itself and not isinstance(error, Lost))
        if not self.canceled and not expected:
            self.canceled = self._cancel()

    def finish(self) -> bool:
        """End the body, and return whether only its hold or deadline has canceled the task."""
        task, self._task = self._task, None
        assert task
        task.remove_done_callback(self._warn)
        if self._timer:
            self._timer.cancel()
            self._timer = None  # its context refers to this body
        _enclosing.set(_running_bodies())
        if not self._cancellations:
            return False
        _cancellations[task] -= self._cancellations
        if sys.version_info >= (3, 11):
            for _ in range(self._cancellations):
                task.uncancel()
        elif any(body._cancellations for body in _enclosing.get()):
            return False  # a parent task forwards its cancellation, which is not counted here
        return _count_cancellations(task) <= self._cancellations_at_entry

    def _cancel(self) -> bool:
        if not self._task or not self._task.cancel():
            return False
        self._cancellations += 1
        _cancellations[self._task] = _cancellations.get(self._task, 0) + 1
        return True

    def _expire(self) -> None:
        due = earliest_due(self.grant.own_due, self._limited_by)
        if due == wire.FOREVER:  # an inherited deadline has ended with its block
            self._timer = None
        elif (remaining := due - wire.now()) > 0:  # the timers of some event loops are coarse
            self._timer = asyncio.get_running_loop().call_later(remaining / wire.SECOND, self._expire)
        elif not self._is_postponed:
            self._timer = None
            self._cancel()

    def _warn(self, _: object) -> None:
        warn_once(
            f"{self.grant.names[0]!r}: the task that entered the async with block has ended, so a loss cannot cancel "
            "the work (enter the block in the task that does the work, or use on_lost)"
        )


@contextlib.contextmanager
def postponing_deadlines(holds: list[Grant]) -> Iterator[None]:
    """Keep the deadlines of these holds from canceling a release, which ends by them anyway.

    The cancellation would replace the result of finished work. It follows if the work continues.
    """
    task = asyncio.current_task()
    bodies = [body for body in _running_bodies() if body._task is task and body.grant in holds]
    for body in bodies:
        body._is_postponed = True
    try:
        yield
    finally:
        for body in bodies:
            body._is_postponed = False
            if body._timer and body._task and body.grant.due <= wire.now():
                body._timer.cancel()
                body._timer = body._task.get_loop().call_soon(body._expire)


def announce_release(hold: Grant | bytes) -> None:
    """Record that the caller ends a grant, or the lease with an ID. That spares its own body."""
    for body in _enclosing.get():
        if hold in (body.grant, body.grant.lease) and not body.grant.error():
            body.released_by_itself = True


def announce_interrupted_wait(error: Error) -> None:
    """Make the blocks whose deadline has canceled a request raise its error, which has a kind."""
    for body in _enclosing.get():
        if body._cancellations:
            body.interrupted_wait = error


def callback_context() -> contextvars.Context:
    """Return a copy of the current context for a callback, outside of any body or campaign."""
    context = contextvars.copy_context()
    context.run(_enclosing.set, ())
    context.run(is_campaigning.set, False)
    return context


def _running_bodies() -> tuple[Body, ...]:
    bodies = _enclosing.get()
    return bodies and tuple([body for body in bodies if body._task])


def _count_cancellations(task: asyncio.Task[Any]) -> int:
    if sys.version_info >= (3, 11):
        return task.cancelling()
    return _cancellations.get(task, 0)
