"""The engine's event loop, which uses no monkey-patched function."""

from __future__ import annotations

import _socket
import asyncio
import contextlib
import math
import os
import select
import selectors
import socket
import sys
from collections.abc import Callable
from typing import Any, TypeVar

from . import _green
from ._threads import Future, is_exiting, start_native_thread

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


async def open_socket(host: str, port: int) -> socket.socket:
    """Connect an unpatched socket to the first address of host that accepts the connection."""
    failure = OSError(f"no address for {host}")
    for family, kind, protocol, _, address in await _resolve(host, port):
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


async def _resolve(host: str, port: int) -> Any:
    """Resolve a name without the default executor, which stops when the main thread exits."""
    getaddrinfo = _green.original("socket", "getaddrinfo")
    with contextlib.suppress(socket.gaierror):
        return _socket.getaddrinfo(host, port, 0, socket.SOCK_STREAM, 0, socket.AI_NUMERICHOST)
    future: Future[Any] = Future()

    def resolve() -> None:
        try:
            future.set_result(getaddrinfo(host, port, type=socket.SOCK_STREAM))
        except Exception as error:
            future.set_exception(error)

    try:
        start_native_thread("lockd resolver", resolve)
    except RuntimeError:  # some Python versions cannot start threads during shutdown
        resolve()
    await wait_for_future(future)
    return future.result()


def call_when_done(future: Future[T], action: Callable[[], object]) -> None:
    """Run action in the caller's event loop when the future completes.

    The application's loops are not notified once the locks are being released at exit.
    """
    loop = asyncio.get_running_loop()

    def done(_: object) -> None:
        if isinstance(loop, Loop) or not is_exiting():
            with contextlib.suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(action)

    future.add_done_callback(done)


async def wait_for_future(future: Future[T]) -> None:
    """Wait for the future. The caller is always suspended, so it can always be canceled."""
    done = asyncio.Event()
    call_when_done(future, done.set)
    await done.wait()
