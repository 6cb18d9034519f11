"""What was granted, and until when the client may believe in it. Any thread may ask."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import os
import threading
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError

from . import wire
from .errors import Broken, Error, Lost, describe, refusal
from .wire import Fields


def margin(span: int) -> int:
    return min(span // 10, wire.SECOND)


def reach(span: int) -> int:
    """How long a confirmation holds, from when its request was sent. See Clocks in client/README.md."""
    return span // 100 * 99 - margin(span)


def accepted(name: str, reply: Fields) -> Fields:
    """Returns the outcome of a Reply, or raises the refusal that it is."""
    outcome: Fields = reply[3]
    if outcome[0] not in (wire.OK, wire.GRANTED, wire.REENTERED):
        raise refusal(outcome[0], f"{name}: {describe(outcome[0])}")
    return outcome


class Deadline:
    """A time that can be put off until it has passed."""

    def __init__(self, until: int, error: Lost) -> None:
        self.until, self.error = until, error
        self._mutex = threading.RLock()  # so that no thread sees it pass while another puts it off

    def left(self) -> int:
        with self._mutex:
            return max(self.until - wire.now(), 0)

    def extend(self, until: int) -> bool:
        with self._mutex:
            later = wire.now() < self.until < until
            if later:
                self.until = until
            return later

    def watch(self, span: int, ended: Future[Error], passed: Callable[[], None]) -> None:
        """Calls passed in time, unless ended comes first. It looks often: timers stand still while the machine sleeps."""
        if ended.done():
            return
        if left := self.left():
            asyncio.get_running_loop().call_later(min(left, margin(span) / 2) / wire.SECOND, self.watch, span, ended, passed)
        else:
            passed()


class Grant:
    """One hold, or one level of it."""

    def __init__(self, names: tuple[str, ...], outcome: Fields, deadline: Deadline, owner: int, lease: bytes) -> None:
        self.names, self.outcome, self.deadline, self.owner, self.lease = names, outcome, deadline, owner, lease
        self.token: int = outcome[1]
        self.ended: Future[Error] = Future()  # with Lost, or with NotHeld after a release
        self.breaking: Future[Broken] = Future()
        self.grace: Deadline | None = None  # of a hold that an operator breaks
        self.mode = wire.EXCLUSIVE
        self.ancestors: tuple[Grant, ...] = ()  # the enclosing holds, innermost first
        self.unwatched_ttl = 0  # of a lease, until somebody waits for its end
        self._pid = os.getpid()

    @property
    def inherited(self) -> bool:
        """Whether this process is a fork of the holder. It must not touch the mutexes then."""
        return self._pid != os.getpid()

    def error(self) -> Error | None:
        """Returns why the hold is over, by the clock of this moment."""
        if self.inherited:
            return Lost("the hold belongs to the process that this one was forked from")
        self.expire()
        return copy.copy(self.ended.result()) if self.ended.done() else None

    def left(self) -> int:
        return 0 if self.error() else min(self.deadline.left(), (self.grace or self.deadline).left())

    def expire(self) -> None:
        for deadline in (self.grace, self.deadline):
            if deadline and not deadline.left():
                self.end(deadline.error)

    def end(self, error: Error) -> None:
        with contextlib.suppress(InvalidStateError):  # the first cause counts
            self.ended.set_result(error)

    def end_by_release(self) -> None:
        self.expire()
        self.end(refusal(wire.NOT_HELD, f"{self.names[0]}: released"))

    def revoke(self, grace: Deadline, span: int) -> None:
        if self.grace and self.grace.until <= grace.until:
            return
        self.grace = grace
        grace.watch(span, self.ended, self.expire)
        if isinstance(grace.error, Broken) and not self.breaking.done():
            self.breaking.set_result(grace.error)
