"""The engine's event loop, which uses no monkey-patched function."""

from __future__ import annotations

import _socket
import asyncio
import contextlib
import encodings.idna  # noqa: F401  # ssl would otherwise read this file in the engine's thread
import math
import os
import select
import selectors
import socket
import sys
from collections.abc import Awaitable, Callable
from typing import Any, TypeVar

from . import _clock, _green
from ._threads import Future, is_releasing

T = TypeVar("T")


class _PollSelector(selectors.SelectSelector):
    """A selector that uses the original poll, which gevent replaces and eventlet removes.

    It avoids epoll, because a forked child would share the epoll instance and could modify the
    parent's registrations.
    """

    def __init__(self, new_poll: Callable[[], select.poll]) -> None:
        super().__init__()
        self._new_poll = new_poll

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        poll, keys = self._new_poll(), self.get_map()
        for key in keys.values():
            reading, writing = key.events & selectors.EVENT_READ, key.events & selectors.EVENT_WRITE
            poll.register(key.fd, (reading and select.POLLIN) | (writing and select.POLLOUT))
        ready = []
        for fd, flags in poll.poll(None if timeout is None else math.ceil(max(timeout, 0) * 1000)):
            # An error or hangup wakes both the reader and the writer.
            reading, writing = flags & ~select.POLLOUT, flags & ~select.POLLIN
            events = (reading and selectors.EVENT_READ) | (writing and selectors.EVENT_WRITE)
            ready.append((keys[fd], events & keys[fd].events))
        return ready


class Loop(asyncio.SelectorEventLoop):
    """An event loop for a native thread."""

    def __init__(self) -> None:
        new_poll = _green.original("select", "poll")
        super().__init__(_PollSelector(new_poll) if new_poll else selectors.SelectSelector())
        self.set_debug(False)  # debug mode calls the application's log handlers
        # All event loops share this lock, and a patched lock can deadlock between native threads.
        mixins = vars(sys.modules.get("asyncio.mixins", asyncio))
        if "_global_lock" in mixins and _green.threads_are_green():
            mixins["_global_lock"] = _green.original("_thread", "allocate_lock")()

    def time(self) -> float:
        return _clock.monotonic()

    def _make_self_pipe(self) -> None:
        """Replace asyncio's method, whose sockets would belong to the hub of the caller."""
        self._ssock, self._csock = _green.native_socketpair()
        private: Any = self
        private._internal_fds += 1
        private._add_reader(self._ssock.fileno(), private._read_from_self)


def numeric_address(host: str, port: int) -> Any:
    """Return an IP address in the format of socket.getaddrinfo, or raise OSError for a name."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    _socket.inet_pton(family, host)
    return [(family, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (host, port))]


async def open_socket(
    host: str, port: int, resolve: Callable[[str, int], Awaitable[Any]] | None = None
) -> socket.socket:
    """Connect an unpatched socket to the first address of host that accepts the connection.

    Without resolve, host must be an IP address.
    """
    failure = OSError(f"no address for {host}")
    for family, kind, protocol, _, address in await resolve(host, port) if resolve else numeric_address(host, port):
        try:
            with contextlib.ExitStack() as cleanup:
                sock: socket.socket = cleanup.enter_context(_green.original("socket", "socket")(family, kind, protocol))
                sock.setblocking(False)
                await _connect(sock, address)
                cleanup.pop_all()
                return sock
        except OSError as error:
            failure = error
    raise failure


async def _connect(sock: socket.socket, address: Any) -> None:
    """Replace loop.sock_connect, which can resolve the address again in the default executor."""
    try:
        sock.connect(address)
    except (BlockingIOError, InterruptedError):
        loop, writable = asyncio.get_running_loop(), asyncio.Event()
        loop.add_writer(sock.fileno(), writable.set)
        try:
            await writable.wait()
        finally:
            loop.remove_writer(sock.fileno())
        if code := sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code)) from None


def call_when_done(future: Future[T], action: Callable[[], object]) -> Callable[[object], None]:
    """Run action in the caller's event loop when the future completes.

    The result is the callback that was added to the future. The application's loops are not
    notified once the locks are being released at exit.
    """
    loop = asyncio.get_running_loop()

    def done(_: object) -> None:
        if isinstance(loop, Loop) or not is_releasing():
            with contextlib.suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(action)

    future.add_done_callback(done)
    return done


async def wait_for_future(future: Future[T], timeout: float | None = None) -> bool:
    """Wait up to timeout seconds for the future, and return whether it is complete.

    The caller is always suspended, so it can always be canceled.
    """
    done = asyncio.Event()
    callback = call_when_done(future, done.set)
    timer = None if timeout is None else asyncio.get_running_loop().call_later(timeout, done.set)
    try:
        await done.wait()
    finally:
        if timer:
            timer.cancel()
        future.remove_done_callback(callback)
    return future.done()
