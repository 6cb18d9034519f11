"""Tracks the with blocks and campaign loops that enclose the current code."""

from __future__ import annotations

import contextlib
import contextvars
from collections.abc import Iterator

from ._grant import Grant
from ._threads import Caller

_entered: contextvars.ContextVar[tuple[Grant, ...]] = contextvars.ContextVar("lockd.entered", default=())
# This is not an option of lock(), because the method of a subclass might not accept it.
is_campaigning = contextvars.ContextVar("lockd.is_campaigning", default=False)


class Origin:
    """The thread or task that creates this object, and the blocks that enclose it."""

    __slots__ = ("_entered", "caller")

    def __init__(self) -> None:
        self.caller, self._entered = Caller(), _entered.get()

    def enclosing(self) -> list[Grant]:
        """Return the holds of the enclosing blocks that are still running."""
        return [grant for grant in self._entered if grant.entries > 0 and not grant.inherited]


@contextlib.contextmanager
def campaigning() -> Iterator[None]:
    """Mark the lock request in the with block as that of a candidate."""
    token = is_campaigning.set(True)
    try:
        yield
    finally:
        with contextlib.suppress(ValueError):  # the garbage collector has closed the coroutine
            is_campaigning.reset(token)


def enter(grant: Grant) -> None:
    """Record that the current code works under grant."""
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
