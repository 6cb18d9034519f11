"""An event loop that works on a native thread although gevent or eventlet has patched Python.

This is the only module that replaces private parts of asyncio.
"""

from __future__ import annotations

import asyncio
import math
import select
import selectors
import sys
from typing import Any

from . import _green


class _PollSelector(selectors.SelectSelector):
    """A selector that uses the original poll, which gevent replaces and eventlet removes.

    It avoids epoll, because a forked child would share the epoll instance and could modify the
    parent's registrations.
    """

    def __init__(self, poll: select.poll) -> None:
        super().__init__()
        self._poll = poll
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

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        ready = []
        for fd, flags in self._poll.poll(None if timeout is None else math.ceil(max(timeout, 0) * 1000)):
            # An error or hangup wakes both the reader and the writer.
            reading, writing = flags & ~select.POLLOUT, flags & ~select.POLLIN
            events = (reading and selectors.EVENT_READ) | (writing and selectors.EVENT_WRITE)
            ready.append((self._keys[fd], events & self._keys[fd].events))
        return ready


class NativeLoop(asyncio.SelectorEventLoop):
    """An event loop that uses no patched selector, socket or lock."""

    def __init__(self) -> None:
        new_poll = _green.original("select", "poll")
        super().__init__(_PollSelector(new_poll()) if new_poll else selectors.SelectSelector())
        # All event loops share this lock, and a patched lock can deadlock between native threads.
        mixins = vars(sys.modules.get("asyncio.mixins", asyncio))
        if "_global_lock" in mixins and _green.threads_are_green():
            mixins["_global_lock"] = _green.original("_thread", "allocate_lock")()

    def _make_self_pipe(self) -> None:
        """Replace asyncio's method, whose sockets would belong to the hub of the caller."""
        self._ssock, self._csock = _green.native_socketpair()
        private: Any = self
        private._internal_fds += 1
        private._add_reader(self._ssock.fileno(), private._read_from_self)
