"""An event loop that works on a native thread although gevent or eventlet has patched Python.

This is the only module that replaces private parts of asyncio.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import math
import os
import select
import selectors
import sys
from collections.abc import Callable
from typing import Any

from . import _green

_MAX_EVENTS = 64  # in one iteration
_WAKEUP = (1).to_bytes(8, sys.byteorder)  # an eventfd adds this number to its counter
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


class _Pipe:
    """A non-blocking pipe. It closes with its last reference, and so never during a write.

    On Linux, it is an eventfd. That never fills up, so the loop saves the system call to read it.
    """

    reader: io.RawIOBase
    writer: io.RawIOBase

    def __init__(self) -> None:
        if sys.platform == "win32":  # it can poll only sockets
            reader, writer = _green.native_socketpair()
            with reader, writer:  # the files keep the sockets open
                self.reader, self.writer = reader.makefile("rb", 0), writer.makefile("wb", 0)
        elif hasattr(os, "eventfd") and _green.original("select", "epoll"):
            self.reader = self.writer = io.FileIO(os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK), "r+")
        else:
            read_fd, write_fd = os.pipe()
            os.set_blocking(read_fd, False)
            os.set_blocking(write_fd, False)
            self.reader, self.writer = io.FileIO(read_fd, "r"), io.FileIO(write_fd, "w")

    def __del__(self) -> None:
        for end in vars(self).values():
            end.close()


class NativeLoop(asyncio.SelectorEventLoop):
    """An event loop that uses no patched selector, socket or lock."""

    _closed = True  # for __del__, if the process has no descriptors for __init__

    def __init__(self) -> None:
        self._wakeup: _Pipe | None = _Pipe()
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

    def _handle_wakeup(self) -> None:
        """Run in the loop after one or more calls to _write_to_self."""

    # The next four methods replace asyncio's socket pair, which would belong to the hub of the
    # caller and take two more descriptors.

    def _make_self_pipe(self) -> None:
        assert self._wakeup
        private: Any = self
        fd = self._wakeup.reader.fileno()
        if self._poll_selector and self._wakeup.reader is self._wakeup.writer:
            private._add_reader(fd, self._handle_wakeup)
            self._poll_selector._poll.modify(fd, select.POLLIN | _EPOLLET)
        else:
            private._add_reader(fd, self._read_from_self)

    def _read_from_self(self) -> None:
        assert self._wakeup
        self._wakeup.reader.read(256 * len(_WAKEUP))
        self._handle_wakeup()

    def _write_to_self(self) -> None:
        if wakeup := self._wakeup:
            wakeup.writer.write(_WAKEUP)  # does nothing if the pipe is full

    def _close_self_pipe(self) -> None:
        self._wakeup = None
