"""Tracks the with blocks and campaign loops that enclose the current code."""

from __future__ import annotations

import contextvars

from ._grant import Grant
from .errors import Lost

_entered: contextvars.ContextVar[tuple[Grant, ...]] = contextvars.ContextVar("lockd.entered", default=())


def enter(grant: Grant) -> None:
    """Record that the current code works under grant until its blocks and its iteration end."""
    _entered.set((*_enclosing(grant), grant))


def is_under_lost_hold(besides: Grant | None = None) -> bool:
    """Return whether an enclosing hold is lost.

    The end of an inner block must then not wait for the cluster, because the code that stops the
    outer work runs only afterward.
    """
    return any(isinstance(grant.error(), Lost) for grant in _enclosing(besides))


def _enclosing(besides: Grant | None) -> list[Grant]:
    return [grant for grant in _entered.get() if grant is not besides and (grant.blocks or grant.campaigner)]
