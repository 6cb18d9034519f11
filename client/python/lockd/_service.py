"""The threads that all clients of a process share."""

from __future__ import annotations

import contextlib
import os

from ._threads import new_lock, start_own_thread

_services: list[Service] = []
_clients: set[object] = set()  # the open clients, for which idle threads keep running


class Service:
    """A thread that runs while it has work or a client is open.

    An idle thread stays, because the process may be unable to start one when it is needed. The
    caller of wake never waits for a lock, whose holder could be stuck in the garbage collector.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self.reset()
        _services.append(self)

    def reset(self) -> None:
        """Initialize the state. A forked child calls it again."""
        self._running = new_lock()  # locked while the thread exists
        self._idle = new_lock()  # unlocked if there may be new work

    def work(self) -> float | None:
        """Do the pending work, and return the seconds until more is due, or None if none is."""
        raise NotImplementedError

    def wake(self) -> None:
        """Make the thread call work. If no thread can be started, the next call tries again."""
        self._signal()
        if self._running.acquire(False):
            try:
                if not self._move():
                    start_own_thread(self._name, self._run)
            except RuntimeError:
                self._running.release()

    def _move(self) -> bool:
        """Return whether something other than a native thread has taken over the work."""
        return False

    def _signal(self) -> None:
        with contextlib.suppress(RuntimeError):  # it is already unlocked
            self._idle.release()

    def _stop(self) -> None:
        self._running.release()
        if self._idle.acquire(False):
            self.wake()

    def _run(self) -> None:
        while not self._move():
            self._idle.acquire(False)
            delay = self.work()
            if delay is None and not _clients:
                self._stop()
                return
            self._idle.acquire(timeout=-1 if delay is None else delay)


def add_client(client: object) -> None:
    """Start the threads, and keep them running until remove_client is called."""
    _clients.add(client)
    for service in _services:
        service.wake()


def remove_client(client: object) -> None:
    _clients.discard(client)
    if not _clients:
        for service in _services:
            service._signal()


def _after_fork() -> None:
    _clients.clear()
    for service in _services:
        service.reset()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
