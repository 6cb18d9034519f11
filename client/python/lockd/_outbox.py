"""Queues for calls into the application's code, which may block forever."""

from __future__ import annotations

import collections
import contextvars
import math
import os
import sys
from collections.abc import Callable
from typing import NamedTuple

from . import _threads
from ._loop import wait_for_future
from ._service import Service
from ._threads import Future

MAX_QUEUED = 4096
# A caller waits this many seconds for its log records and spans, so that they normally precede its
# return. After a timeout, no caller waits until the queue has caught up.
MAX_WAIT = 0.2


class _Item(NamedTuple):
    action: Callable[[], object]
    context: contextvars.Context
    done: Future[None]


class Outbox(Service):
    """Runs actions in order on a thread, or in a greenlet if threads are green."""

    def __init__(self, name: str, limit: float = MAX_QUEUED) -> None:
        super().__init__(name)
        self._limit = limit

    def reset(self) -> None:
        super().reset()
        self._items: collections.deque[_Item] = collections.deque()  # includes the running item
        self._overdue: Future[None] | None = None
        self._overdue_at_exit: Future[None] | None = None
        self.dropped = 0

    def submit(self, action: Callable[[], object]) -> None:
        """Queue an action, or drop it if the queue is full. The call never blocks."""
        if len(self._items) >= self._limit:
            self.dropped += 1
        else:
            self._items.append(_Item(action, contextvars.copy_context(), Future()))
        self.wake()

    def has_items(self) -> bool:
        return bool(self._items)

    def flush(self, limit: float = math.inf) -> None:
        """Wait for the queued actions, for up to MAX_WAIT or limit seconds, whichever is less."""
        last = self._last_to_await()
        if last and not _threads.wait(last, timeout=min(limit, MAX_WAIT)):
            self._overdue = last

    async def flush_async(self, limit: float = math.inf) -> None:
        last = self._last_to_await()
        if last and not await wait_for_future(last, min(limit, MAX_WAIT)):
            self._overdue = last

    def flush_at_exit(self, timeout: float) -> bool:
        """Wait up to timeout seconds for the queued actions, and return whether they are done.

        The caller never runs them itself, because it could not give up on one that blocks.
        """
        self._overdue = self._overdue_at_exit
        if last := self._last_to_await():
            self.wake()
            if not _threads.wait(last, timeout=timeout):
                self._overdue = self._overdue_at_exit = last
        return not self._items

    def work(self) -> None:
        _threads.allow_waiting()
        items = self._items
        while items and items is self._items:  # a forked child has a new queue
            action, context, done = items[0]
            try:
                context.run(action)
            except BaseException as error:
                if not isinstance(error, (Exception, SystemExit)) and not _threads.is_own_thread():
                    raise  # the hub handles Ctrl-C and a killed greenlet
                sys.excepthook(*sys.exc_info())
            finally:
                items.popleft()
                done.set_result(None)

    def _last_to_await(self) -> Future[None] | None:
        if not self._items or (self._overdue and not self._overdue.done()):
            return None
        try:
            return self._items[-1].done
        except IndexError:
            return None

    def _move(self) -> bool:
        pid = os.getpid()  # unlike a thread, a greenlet survives a fork

        def run() -> None:
            try:
                if os.getpid() == pid:
                    self._idle.acquire(False)
                    self.work()
            finally:
                if os.getpid() == pid:
                    self._stop()

        return _threads.spawn_in_application(run)


logs = Outbox("lockd")
spans = Outbox("lockd telemetry")
# Runs the callbacks for which no thread could be started, and finalizers. It drops nothing, and
# receives at most two actions for each callback that the application has registered.
standby = Outbox("lockd standby", limit=math.inf)


def has_telemetry() -> bool:
    """Return whether any log record or span is queued."""
    return bool(logs._items or spans._items)
