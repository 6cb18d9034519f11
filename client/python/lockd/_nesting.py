"""Tracks the with blocks and campaign loops that enclose the current code."""

from __future__ import annotations

import contextlib
import contextvars
import opcode
import sys
import threading
import weakref
from collections.abc import Iterator
from types import FrameType

from . import wire
from ._awaiting import waiting_tasks
from ._grant import Grant
from ._threads import Caller

# The functions that enter a block for their caller.
_ENTERING = frozenset({"__enter__", "__aenter__", "enter_context", "enter_async_context"})
_LOOP_INSTRUCTIONS = "FOR_ITER", "SEND", "YIELD_FROM"  # those with which a loop resumes a generator

_entered: contextvars.ContextVar[tuple[tuple[Grant, weakref.ref[Site]], ...]] = contextvars.ContextVar(
    "lockd.entered", default=()
)
# This is not an option of lock(), because the method of a subclass might not accept it.
is_campaigning = contextvars.ContextVar("lockd.is_campaigning", default=False)


class Site:
    """The frame that runs a with block.

    A context variable alone does not prove that a block encloses the caller: the thread of a pool
    can enter a block for one request, and then serve another. Only the lock refers to its sites,
    so that a frame does not keep an abandoned generator from being collected.
    """

    __slots__ = ("__weakref__", "_frame", "_instruction", "_thread", "caller")

    def __init__(self, frame: FrameType, caller: Caller) -> None:
        while (outer := frame.f_back) and (frame.f_code.co_name in _ENTERING or _drives_generator(outer)):
            frame = outer
        self._frame: object = frame
        self._instruction = frame.f_lasti
        self.caller, self._thread = caller, threading.get_ident()

    def shares_stack_with(self, caller: Caller) -> bool:
        """Return whether the frame would be on the current stack if it enclosed the caller."""
        return self.caller == caller or (self._thread == threading.get_ident() and not self.caller.task())

    def is_on_stack(self) -> bool:
        frame: FrameType | None = sys._getframe()
        while frame and not self._is_frame(frame):
            frame = frame.f_back
        if frame is None:
            return False
        # A frame that is at the same call again is a pool's loop, unless it fills an ExitStack.
        return frame.f_lasti != self._instruction or not _ENTERING.isdisjoint(frame.f_code.co_names)

    def _is_frame(self, frame: FrameType) -> bool:
        return frame is self._frame


class LoopSite(Site):
    """The frame that has resumed a campaign, if it did so in a for statement.

    It does not keep the frame, whose return must be able to drop the generator and so resign.
    """

    def __init__(self, frame: FrameType) -> None:
        super().__init__(frame, Caller())
        is_loop = opcode.opname[frame.f_code.co_code[frame.f_lasti]] in _LOOP_INSTRUCTIONS
        self._frame = (id(frame), frame.f_code) if is_loop else None

    def _is_frame(self, frame: FrameType) -> bool:
        return (id(frame), frame.f_code) == self._frame and frame.f_lasti > self._instruction


def _drives_generator(frame: FrameType) -> bool:
    """Return whether the frame is entering a contextmanager or an asynccontextmanager."""
    return frame.f_code.co_name in ("__enter__", "__aenter__") and frame.f_globals is vars(contextlib)


class Origin:
    """The thread or task that creates this object, and the blocks that enclose it."""

    __slots__ = ("caller", "enclosing", "entered", "own")

    def __init__(self) -> None:
        self.caller = Caller()
        # The holds of the running blocks that the context has entered, outermost first.
        self.entered: list[Grant] = []
        self.enclosing: list[Grant] = []  # those that enclose the caller, or the code that started it
        self.own: list[Grant] = []  # those that the caller itself is running
        for grant, reference in _entered.get():
            if grant.entries <= 0 or grant.inherited:
                continue
            self.entered.append(grant)
            if (site := reference()) and (not site.shares_stack_with(self.caller) or site.is_on_stack()):
                if grant not in self.enclosing:
                    self.enclosing.append(grant)
                if site.caller == self.caller:
                    self.own.append(grant)

    def is_work_of(self, client: object) -> bool:
        """Return whether one of the client's blocks encloses the caller and is still running."""
        return any(grant.client is client and grant.is_running() for grant in self.entered)

    def is_awaited_by(self, grant: Grant) -> bool:
        """Return whether the caller runs a block of the hold, or that block's task waits for it."""
        if grant in self.own:
            return True
        task = self.caller.task()
        return task is not None and not waiting_tasks(task).isdisjoint(user.task() for user in grant.users())


def limiting_blocks() -> list[Grant]:
    """Return the holds of the running blocks whose deadlines apply to the current code."""
    blocks = []
    for grant, _ in _entered.get():
        if grant.entries > 0 and grant.due != wire.FOREVER and not grant.inherited:
            blocks.append(grant)
    return blocks


def earliest_block_due() -> int:
    return min((grant.due for grant in limiting_blocks()), default=wire.FOREVER)


@contextlib.contextmanager
def campaigning() -> Iterator[None]:
    """Mark the lock request in the with block as that of a candidate."""
    token = is_campaigning.set(True)
    try:
        yield
    finally:
        with contextlib.suppress(ValueError):  # the garbage collector has closed the coroutine
            is_campaigning.reset(token)


def enter(grant: Grant, client: object, sites: list[Site], site: Site) -> None:
    """Record that the site works under a grant of the client, and add it to the lock's sites."""
    grant.client = client
    sites.append(site)
    running = [(held, other) for held, other in _entered.get() if held.entries > 0 and (held is not grant or other())]
    _entered.set((*running, (grant, weakref.ref(site))))
    grant.entries += 1


def leave(grant: Grant, sites: list[Site]) -> None:
    """Undo enter. The caller may be in another context."""
    grant.entries -= 1
    grant.note_finish()
    own = [site for site in sites.copy() if site.caller == Caller()] if len(sites) > 1 else []
    if own:
        with contextlib.suppress(ValueError):  # another thread has cleared the list
            sites.remove(own[-1])
    else:  # any of them may have ended
        sites.clear()


def is_under_ended_hold(besides: Grant | None = None) -> bool:
    """Return whether an enclosing hold has ended.

    The end of an inner block must then not wait for the cluster, because the code that stops the
    outer work runs only afterward.
    """
    return any(grant.error() and not grant.inherited for grant in _enclosing(besides))


def _enclosing(besides: Grant | None) -> list[Grant]:
    return [grant for grant, _ in _entered.get() if grant is not besides and grant.entries > 0]
