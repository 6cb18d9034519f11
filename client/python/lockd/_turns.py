"""Keeps the requests for one lock in call order until they are sent."""

from __future__ import annotations

import asyncio
from collections import OrderedDict

from ._request import Place, Request


class Turns:
    """The requests that wait for a session, an earlier release or a span before they are sent."""

    def __init__(self) -> None:
        # Each value of a line is the event that wakes the request, once that waits for its turn.
        self._lines: dict[str, OrderedDict[Place, asyncio.Event | None]] = {}

    def is_clear(self, request: Request) -> bool:
        """Return whether a new request can be sent without overtaking another."""
        return not self._lines or self._lines.keys().isdisjoint(request.names)

    def join(self, request: Request) -> None:
        for name in request.names:
            self._lines.setdefault(name, OrderedDict()).setdefault(request.place)

    async def take(self, request: Request) -> None:
        """Wait until the earlier requests have left, and leave. The caller must send at once."""
        for name in request.names:
            line = self._lines.get(name)
            if line and request.place in line and next(iter(line)) is not request.place:
                turn = line[request.place] = asyncio.Event()
                await turn.wait()
        self.leave(request)

    def leave(self, request: Request) -> None:
        for name in request.names:
            if line := self._lines.get(name):
                line.pop(request.place, None)
                if not line:
                    del self._lines[name]
                elif turn := next(iter(line.values())):
                    turn.set()
