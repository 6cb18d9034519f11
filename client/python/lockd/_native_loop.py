"""An event loop that works on a native thread although gevent or eventlet has patched Python.

This is the only module that replaces private parts of asyncio.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
import select
import selectors
import sys
from collections.abc import Callable
from typing import Any

from . import _green

_MAX_EVENTS = 64  # in one iteration
_EPOLLET = 1 << 31  # gevent and eventlet can remove it from select
# Calls poll.poll with a timeout in milliseconds, and returns the events.
Sleep = Callable[["select.poll", "int | None"], list[tuple[int, int]]]


class _Epoll:
    """An epoll with the methods of poll, whose cost grows with the connections of idle watches."""

    def __init__(self, epoll: select.epoll) -> None:
        self._epoll, self._pid = epoll, os.getpid()
        self.register, self.modify = epoll.register, epoll.modify

    def unregister(self, fd: int) -> None:
        if self._pid == os.getpid():  # a finalizer in a forked child must not change the shared epoll
            with contextlib.suppress(OSError):  # the descriptor is closed
                self._epoll.unregister(fd)

    def poll(self, milliseconds: int | None) -> list[tuple[int, int]]:
        return self._epoll.poll(-1 if milliseconds is None else milliseconds / 1000, _MAX_EVENTS)


def _new_poll() -> Any:
    """Return an original epoll or poll, which gevent replaces and eventlet removes, or None."""
    if new_epoll := _green.original("select", "epoll"):
        return _Epoll(new_epoll())
    new_poll = _green.original("select", "poll")
    return new_poll and new_poll()


class _PollSelector(selectors.SelectSelector):
    """A selector that uses the result of _new_poll."""

    def __init__(self, poll: select.poll) -> None:
        super().__init__()
        self._poll = poll
        self.sleep: Sleep = lambda poll, milliseconds: poll.poll(milliseconds)
        self._keys: dict[int, selectors.SelectorKey] = {}

    def register(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        key = super().register(fileobj, events, data)
        reading, writing = events & selectors.EVENT_READ, events & selectors.EVENT_WRITE
        self._poll.register(key.fd, (reading and select.POLLIN) | (writing and select.POLLOUT))
        self._keys[key.fd] = key
        return key

    def unregister(self, fileobj: Any) -> selectors.SelectorKey:
        key = super().unregister(fileobj)
        self._poll.unregister(key.fd)
        del self._keys[key.fd]
        return key

    def modify(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        self.unregister(fileobj)
        return self.register(fileobj, events, data)

    def close(self) -> None:
        super().close()
        del self._poll  # an epoll closes with its last reference

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        ready = []
        for fd, flags in self.sleep(self._poll, None if timeout is None else math.ceil(max(timeout, 0) * 1000)):
            if not (key := self._keys.get(fd)):  # the sleep has closed a connection
                continue
            # An error or hangup wakes both the reader and the writer.
            reading, writing = flags & ~select.POLLOUT, flags & ~select.POLLIN
            events = (reading and selectors.EVENT_READ) | (writing and selectors.EVENT_WRITE)
            ready.append((key, events & key.events))
        return ready


class NativeLoop(asyncio.SelectorEventLoop):
    """An event loop that uses no patched selector, socket or lock."""

    def __init__(self) -> None:
        poll = _new_poll()
        self._poll_selector = _PollSelector(poll) if poll else None
        super().__init__(self._poll_selector or selectors.SelectSelector())
        # All event loops share this lock, and a patched lock can deadlock between native threads.
        mixins = vars(sys.modules.get("asyncio.mixins", asyncio))
        if "_global_lock" in mixins and _green.threads_are_green():
            mixins["_global_lock"] = _green.original("_thread", "allocate_lock")()

    def set_sleep(self, sleep: Sleep) -> None:
        """Replace the function that waits for events, if the system has poll."""
        if self._poll_selector:
            self._poll_selector.sleep = sleep

    def add_edge_reader(self, fd: int, callback: Callable[[], None]) -> None:
        """Like add_reader, but call back only after new data has arrived. It requires epoll."""
        assert self._poll_selector
        self.add_reader(fd, callback)
        self._poll_selector._poll.modify(fd, select.POLLIN | _EPOLLET)

    def _make_self_pipe(self) -> None:
        """Replace asyncio's method, whose sockets would belong to the hub of the caller."""
        self._ssock, self._csock = _green.native_socketpair()
        private: Any = self
        private._internal_fds += 1
        private._add_reader(self._ssock.fileno(), private._read_from_self)
