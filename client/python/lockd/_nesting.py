"""Tracks the with blocks and campaign loops that enclose the current code."""

from __future__ import annotations

import contextlib
import contextvars
from collections.abc import Iterator

from . import wire
from ._awaiting import waiting_tasks
from ._grant import Grant
from ._threads import Caller

_entered: contextvars.ContextVar[tuple[Grant, ...]] = contextvars.ContextVar("lockd.entered", default=())
# This is not an option of lock(), because the method of a subclass might not accept it.
is_campaigning = contextvars.ContextVar("lockd.is_campaigning", default=False)


class Origin:
    """The thread or task that creates this object, and the blocks that enclose it."""

    __slots__ = ("caller", "enclosing")

    def __init__(self) -> None:
        self.caller = Caller()
        # The holds of the enclosing blocks that are still running, outermost first.
        self.enclosing = [grant for grant in _entered.get() if grant.entries > 0 and not grant.inherited]

    def is_work_of(self, client: object) -> bool:
        """Return whether one of the client's blocks encloses the caller and is still running."""
        return any(grant.client is client and grant.is_running() for grant in self.enclosing)

    def is_awaited_by(self, grant: Grant) -> bool:
        """Return whether the caller runs a block of the hold, or that block's task waits for it."""
        users = grant.users()
        if self.caller in users:
            return True
        task = self.caller.task()
        return task is not None and not waiting_tasks(task).isdisjoint(user.task() for user in users)

    def limiting_blocks(self) -> list[Grant]:
        """Return the enclosing holds whose time limits apply. A detached task has none."""
        return [grant for grant in self.enclosing if grant.return_by != wire.FOREVER and not self._is_detached(grant)]

    def _is_detached(self, grant: Grant) -> bool:
        return all(user.task() for user in (self.caller, *grant.users())) and not self.is_awaited_by(grant)


def limiting_blocks() -> list[Grant]:
    """Like Origin.limiting_blocks for the current code, but faster if there are none."""
    for grant in _entered.get():
        if grant.return_by != wire.FOREVER and grant.entries > 0:
            return Origin().limiting_blocks()
    return []


@contextlib.contextmanager
def campaigning() -> Iterator[None]:
    """Mark the lock request in the with block as that of a candidate."""
    token = is_campaigning.set(True)
    try:
        yield
    finally:
        with contextlib.suppress(ValueError):  # the garbage collector has closed the coroutine
            is_campaigning.reset(token)


def enter(grant: Grant, client: object) -> None:
    """Record that the current code works under a grant of the client."""
    grant.client = client
    _entered.set((*_enclosing(grant), grant))
    grant.entries += 1


def leave(grant: Grant) -> None:
    """Undo enter. The caller may be in another context."""
    grant.entries -= 1


def is_under_ended_hold(besides: Grant | None = None) -> bool:
    """Return whether an enclosing hold has ended.

    The end of an inner block must then not wait for the cluster, because the code that stops the
    outer work runs only afterward.
    """
    return any(grant.error() and not grant.inherited for grant in _enclosing(besides))


def _enclosing(besides: Grant | None) -> list[Grant]:
    return [grant for grant in _entered.get() if grant is not besides and grant.entries > 0]
