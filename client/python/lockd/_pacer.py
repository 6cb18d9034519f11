"""Decides when the commands of a session are sent. See "Overload" in client/README.md."""

from __future__ import annotations

import math
from collections import OrderedDict
from typing import Protocol

from . import wire
from ._backlog import Backlog
from ._window import RequestWindow
from .errors import Error

OVERLOAD_MESSAGE = "overloaded: locks are requested faster than they can be granted"


class Sendable(Protocol):
    """The part of a Command that its pacer uses."""

    seq: int
    attempts: int

    def send(self) -> None: ...

    def finish(self, response: Error) -> None: ...


class Pacer:
    """Delays commands while the window is full, and acquisitions while the node throttles them."""

    def __init__(self, window: RequestWindow) -> None:
        self.backlog: Backlog[Sendable] = Backlog()
        self._window = window
        self._urgent: OrderedDict[Sendable, None] = OrderedDict()  # the other unsent commands
        self._in_flight: set[Sendable] = set()  # the unacknowledged acquisitions
        self._limit = math.inf
        self._stopped = False

    def may_acquire(self) -> bool:
        """Return whether an acquisition can be sent now. If so, no command is waiting."""
        return len(self._in_flight) + 1 <= self._limit and self._window.has_room()

    def is_throttled(self) -> bool:
        return self._limit < math.inf

    def send_acquisition(self, command: Sendable) -> None:
        self._in_flight.add(command)
        command.send()

    def submit(self, command: Sendable) -> None:
        """Send a command other than Acquire as soon as the window has room."""
        if self._window.has_room():
            command.send()
        else:
            self._urgent[command] = None

    def remove(self, command: Sendable) -> None:
        """Remove a command that has not been sent."""
        if command in self._urgent:
            del self._urgent[command]
        else:
            self.backlog.remove(command)

    def throttle(self, limit: int) -> None:
        self._limit = max(limit, 1)
        self._send_waiting()

    def acknowledge(self, command: Sendable, *, wait_ended: bool = False) -> None:
        """Record that a command has its Reply or cannot take effect, and send the next ones."""
        if not command.seq:
            return
        self._window.acknowledge(command.seq, wait_ended=wait_ended)
        if command in self._in_flight:
            self._in_flight.remove(command)
            if command.attempts:  # otherwise it was rejected or withdrawn
                self._limit += 0.5
        self._send_waiting()

    def stop(self) -> list[Sendable]:
        """Stop sending the commands that wait, and return them."""
        self._stopped = True
        return [*self._urgent, *self.backlog]

    def _send_waiting(self) -> None:
        if self._stopped:
            return
        while self._urgent and self._window.has_room():
            command, _ = self._urgent.popitem(last=False)
            command.send()
        while self.backlog:
            if not self.may_acquire():
                return
            self.send_acquisition(self.backlog.pop(wire.now()))
        if not self._in_flight:
            self._limit = math.inf
