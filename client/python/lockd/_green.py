"""Support for gevent and eventlet, which run greenlets in an event loop that they call the hub.

The engine always runs on a native thread and uses unpatched primitives, so that a busy greenlet
cannot delay a keepalive. Only a Mailbox crosses from that thread to a hub. Neither library is
imported unless the application has imported it.
"""

from __future__ import annotations

import _socket
import collections
import contextlib
import functools
import importlib
import os
import socket
import sys
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple, cast


class Library(NamedTuple):
    """The functions of gevent or eventlet that the client uses."""

    get_hub: Callable[[], Any]
    spawn: Callable[[Callable[[], object]], object]
    wait_readable: Callable[[int], object]
    semaphore: Callable[[int], Any]


@functools.cache
def _gevent() -> Library:
    gevent, sockets, locks = map(importlib.import_module, ("gevent", "gevent.socket", "gevent.lock"))
    return Library(gevent.get_hub, gevent.spawn_raw, sockets.wait_read, locks.Semaphore)


@functools.cache
def _eventlet() -> Library:
    eventlet, hubs = sys.modules["eventlet"], sys.modules["eventlet.hubs"]
    return Library(hubs.get_hub, eventlet.spawn_n, lambda fd: hubs.trampoline(fd, read=True), eventlet.Semaphore)


def _attribute(module: str, name: str) -> Any:
    """Return an attribute of a module, or None if the module is not fully imported."""
    return getattr(sys.modules.get(module), name, None)


def _patched_by_gevent(module: str) -> bool:
    is_patched = _attribute("gevent.monkey", "is_module_patched")
    return bool(is_patched and is_patched(module))


def _patched_by_eventlet(module: str) -> bool:
    is_patched = _attribute("eventlet.patcher", "is_monkey_patched")
    return bool(is_patched and is_patched(module.removeprefix("_")))


def original(module: str, name: str) -> Any:
    """Return an attribute of an imported module as it was before monkey-patching, or None."""
    if _patched_by_eventlet(module):
        return getattr(sys.modules["eventlet.patcher"].original(module), name, None)
    if _patched_by_gevent(module):
        with contextlib.suppress(AttributeError):
            return sys.modules["gevent.monkey"].get_original(module, name)
    return _attribute(module, name)


def threads_are_green() -> bool:
    """Return whether threading.Thread starts a greenlet."""
    return _patched_by_gevent("_thread") or _patched_by_eventlet("_thread")


def native_socketpair() -> tuple[socket.socket, socket.socket]:
    """Return two connected non-blocking sockets that do not belong to a hub."""
    pair = getattr(_socket, "socketpair", socket.socketpair)()
    for end in pair:
        end.setblocking(False)
    return cast("tuple[socket.socket, socket.socket]", pair)


class Mailbox:
    """Runs actions from any thread in the hub of the thread that created the mailbox.

    A greenlet reads the mailbox while it has users. That greenlet also keeps gevent from raising
    LoopExit when only the engine's thread can wake the application. It keeps gevent.wait() from
    returning too, so an idle client must not be a user.
    """

    def __init__(self, library: Library) -> None:
        self.library, self.hub = library, library.get_hub()
        self.users = 0
        self.sleepers: set[Any] = set()  # the semaphores on which greenlets wait for the engine
        self._actions: collections.deque[Callable[[], object]] = collections.deque()
        self._reader, self._writer = native_socketpair()
        self._reading = False
        self._watcher: Any = None
        self._pid = os.getpid()

    def __del__(self) -> None:
        with contextlib.suppress(AttributeError):  # the constructor failed
            self._reader.close()
            self._writer.close()

    def listen(self) -> None:
        """Run actions even without users, whenever the hub runs. Call it in the hub's thread."""
        if not hasattr(self.hub, "loop"):
            self.add_user()  # eventlet has no call that waits for all greenlets
        elif not self._watcher:
            self._watcher = self.hub.loop.async_(ref=False)
            self._watcher.start(self._run_actions)

    def add_user(self) -> None:
        """Keep the mailbox working until remove_user is called. Call it in the hub's thread."""
        self.users += 1
        if not self._reading:
            self._reading = True
            self.library.spawn(self._read)

    def remove_user(self) -> None:
        """Undo add_user, after the actions that are already posted. Any thread may call it."""

        def remove() -> None:
            self.users -= 1

        self.post(remove)

    def post(self, action: Callable[[], object]) -> None:
        """Schedule an action, which must not block. Any thread may call it."""
        if self._pid == os.getpid():
            self._actions.append(action)
            with contextlib.suppress(OSError):  # a full socket is already readable
                self._writer.send(b"\0")
            if self._watcher and not self.hub.dead:
                self._watcher.send()

    def detach(self) -> None:
        """Stop reading in a forked child, where a read would consume the parent's wake-ups."""
        at_eof, peer = native_socketpair()
        peer.close()
        os.dup2(at_eof.fileno(), self._reader.fileno(), inheritable=False)
        at_eof.close()
        for semaphore in self.sleepers:  # the engine does not run in the child
            semaphore.release()

    def _read(self) -> None:
        try:
            while self.users and self._pid == os.getpid():
                self.library.wait_readable(self._reader.fileno())
                with contextlib.suppress(BlockingIOError):
                    self._reader.recv(4096)
                self._run_actions()
        finally:
            self._reading = False

    def _run_actions(self) -> None:
        while self._actions and self._pid == os.getpid():
            self._actions.popleft()()


_get_ident: Callable[[], int] = original("_thread", "get_ident")


class _Process:
    """The state of this module, which a forked child resets."""

    def __init__(self) -> None:
        self.main_thread = _get_ident()
        self.main_mailbox: Mailbox | None = None
        self.local = native_local()  # mailbox is the Mailbox of the current thread

    def reset(self) -> None:
        for mailbox in {self.main_mailbox, getattr(self.local, "mailbox", None)}:
            if mailbox:
                mailbox.detach()
        self.main_thread, self.main_mailbox, self.local.mailbox = _get_ident(), None, None


def native_local(**defaults: object) -> Any:
    """Return a thread-local object that the greenlets of a thread share."""
    return type("Local", (original("_thread", "_local"),), defaults)()


_process = _Process()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_process.reset)


def _mailbox(library: Library) -> Mailbox:
    mailbox: Mailbox | None = getattr(_process.local, "mailbox", None)
    if not mailbox or mailbox.hub is not library.get_hub():
        mailbox = _process.local.mailbox = Mailbox(library)
    return mailbox


def current_greenlet() -> Any:
    """Return the running greenlet, or None if the caller runs directly on a thread."""
    getcurrent = "greenlet" in sys.modules and _attribute("greenlet", "getcurrent")
    return current if getcurrent and (current := getcurrent()).parent is not None else None


def current_mailbox() -> Mailbox | None:
    """Return the mailbox of this thread's hub, or None if the caller cannot switch to a hub.

    The result does not depend on monkey-patching, because greenlets also work without it.
    """
    for hub, library in _hubs():
        return None if current_greenlet() is hub else _mailbox(library())
    return None


def _hubs() -> Iterator[tuple[object, Callable[[], Library]]]:
    """Yield the greenlet and the library of each hub that this thread has."""
    get_hub = _attribute("gevent._hub_local", "get_hub_if_exists")
    if get_hub and (hub := get_hub()) is not None and not hub.dead:
        yield hub, _gevent
    if (hub := getattr(_attribute("eventlet.hubs", "_threadlocal"), "hub", None)) is not None:
        yield hub.greenlet, _eventlet


def is_main_thread() -> bool:
    return _get_ident() == _process.main_thread


def open_main_mailbox() -> Mailbox | None:
    """Enable spawn_in_application for all threads.

    It returns None unless threads are green and the caller is on the main thread.
    """
    if "greenlet" not in sys.modules or not threads_are_green() or not is_main_thread():
        return None
    mailbox = _mailbox(_gevent() if _patched_by_gevent("_thread") else _eventlet())
    if mailbox is not _process.main_mailbox:
        mailbox.listen()
        _process.main_mailbox = mailbox
    return mailbox


def spawn_in_application(action: Callable[[], object]) -> bool:
    """Run action in a new greenlet of the main thread, or return False if threads are not green.

    Application code must not run on a native thread, because its locks and sockets are patched.
    """
    if own := open_main_mailbox():
        own.library.spawn(action)
    elif main := _process.main_mailbox:
        main.post(lambda: main.library.spawn(action))
    else:
        return False
    return True
