"""The engine's event loop, which uses no monkey-patched function."""

from __future__ import annotations

import _socket
import asyncio
import collections
import contextlib
import contextvars
import encodings.idna  # noqa: F401  # ssl would otherwise read this file in the engine's thread
import socket
import sys
from collections.abc import Callable
from typing import Any, TypeVar, cast

from . import _clock, _green
from ._native_loop import NativeLoop
from ._threads import Future
from ._timers import Timers

if sys.platform == "win32":  # os.strerror has no text for the codes of Windows sockets
    from ctypes import FormatError as _strerror
else:
    from os import strerror as _strerror

T = TypeVar("T")


class Loop(NativeLoop):
    """The event loop of a client's thread."""

    time = staticmethod(_clock.monotonic)

    def __init__(self, timers: Timers) -> None:
        self.timers = timers
        self.inbox: collections.deque[tuple[Callable[[], object], contextvars.Context]] = collections.deque()
        # While posted actions run, the data that they send. One write is much cheaper than several.
        self.output: dict[asyncio.Transport, bytearray] | None = None
        self._wakeups: list[None] = []  # one item for each wakeup since the inbox was last read
        super().__init__()
        self.set_debug(False)  # debug mode calls the application's log handlers

    def cancel_tasks(self) -> None:
        """Cancel all tasks of the stopped loop, and run it until they have ended."""
        while tasks := asyncio.all_tasks(self):
            for task in tasks:
                task.cancel()
            self.run_until_complete(asyncio.wait(tasks, timeout=0.1))

    def post(self, action: Callable[[], object], context: contextvars.Context) -> bool:
        """Queue an action for the next call to wake. The result is false if the loop is closed."""
        self.inbox.append((action, context))
        return self._wakeup is not None

    def wake(self) -> None:
        """Run the posted actions soon. That is faster than call_soon_threadsafe."""
        wakeups = self._wakeups
        if not wakeups:
            self._write_to_self()
            wakeups.append(None)  # after the write, because a signal handler can block this caller

    def recover_wakeup(self) -> None:
        """Like wake, for a caller whose wakeup may have been interrupted."""
        self._write_to_self()

    def _handle_wakeup(self) -> None:
        self._wakeups = []
        count = len(self.inbox)  # a later action has its own wakeup
        self.output = {} if count > 1 else None
        try:
            for _ in range(count):
                action, context = self.inbox.popleft()
                try:
                    context.run(action)
                except Exception as error:
                    self.call_exception_handler({"message": "a posted action failed", "exception": error})
        finally:
            if count > 1:
                self.flush()

    def flush(self) -> None:
        """Write the collected output, and stop collecting."""
        output, self.output = self.output or {}, None
        for transport, data in output.items():
            if not transport.is_closing():
                transport.write(data)


def running_timers() -> Timers:
    """Return the timers of the engine whose thread is the current one."""
    return cast(Loop, asyncio.get_running_loop()).timers


def numeric_address(host: str, port: int) -> Any:
    """Return an IP address in the format of socket.getaddrinfo, or raise OSError for a name."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    _socket.inet_pton(family, host)
    return family, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (host, port)


async def open_socket(target: Any) -> socket.socket:
    """Connect an unpatched socket to an address in the format of socket.getaddrinfo."""
    family, kind, protocol, _, address = target
    with contextlib.ExitStack() as cleanup:
        sock: socket.socket = cleanup.enter_context(_green.original("socket", "socket")(family, kind, protocol))
        sock.setblocking(False)
        await _connect(sock, address)
        cleanup.pop_all()
    return sock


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
            raise OSError(code, _strerror(code)) from None


def call_when_done(future: Future[T], action: Callable[[], object]) -> Callable[[object], None]:
    """Run action in the caller's event loop when the future completes.

    The result is the callback that was added to the future.
    """
    loop = asyncio.get_running_loop()

    def done(_: object) -> None:
        try:
            loop.call_soon_threadsafe(action)
        except RuntimeError:  # the loop is closed
            pass

    future.add_done_callback(done)
    return done


async def wait_for_future(future: Future[T], timeout: float | None = None) -> bool:
    """Wait up to timeout seconds for the future, and return whether it is complete.

    The caller is always suspended, so it can always be canceled.
    """
    loop = asyncio.get_running_loop()
    woken = loop.create_future()

    def wake() -> None:
        if not woken.done():
            woken.set_result(None)

    callback = call_when_done(future, wake)
    timer = None if timeout is None else loop.call_later(timeout, wake)
    try:
        await woken
    finally:
        if timer:
            timer.cancel()
        if not (is_done := future.done()):
            future.remove_done_callback(callback)
    return is_done
