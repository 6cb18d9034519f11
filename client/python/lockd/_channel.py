"""Brings requests to the cluster, over whichever node answers."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable
from typing import TYPE_CHECKING

from . import _telemetry, wire
from ._config import Config
from ._link import LINK_ERRORS, Directory, Link, backoff, log
from ._tasks import Tasks
from .errors import Error, Refused, refusal
from .wire import Fields

if TYPE_CHECKING:
    from ._life import Life


class Call:
    """A request until it is answered. fields returns what follows its id and trace, as it is to be sent now."""

    def __init__(
        self,
        kind: int,
        fields: Callable[[], Fields],
        on_queued: Callable[[Fields], None] = lambda _: None,
    ) -> None:
        self.kind, self.fields, self.on_queued = kind, fields, on_queued
        self.trace = _telemetry.trace_context()
        self.answer: asyncio.Future[Fields | Error] = asyncio.get_running_loop().create_future()
        self.first_sent = 0
        self.answered_sent = 0  # when the copy was sent that got the answer
        self.copies = 0  # that may take effect
        self.failures = 0
        self.repeats: dict[Link, asyncio.TimerHandle] = {}

    def finish(self, answer: Fields | Error) -> None:
        if not self.answer.done():
            self.answer.set_result(answer)


class Channel:
    """Has one connection. While that is in doubt it has a second one, sends over both, and keeps the one that answers first."""

    def __init__(self, config: Config, directory: Directory) -> None:
        self.life: Life | None = None  # the open session, which hears every message
        self.links: dict[Link, dict[int, tuple[Call, int]]] = {}  # with the unanswered copies by id, and when they were sent
        self.problem = ""  # the text of the last Failure
        self._patience, self._directory = config.patience, directory
        self._calls: dict[Call, None] = {}  # in their order
        self._ids = itertools.count(1)
        self._tasks = Tasks()
        self._connecting: asyncio.Task[None] | None = None
        self._fruitless = 0  # connections made since one was trusted
        self._trial_until = 0.0  # the newest connection is not doubted before

    async def ask(self, call: Call) -> Fields:
        """Repeats the request until it has a final answer, and returns its fields. A final Failure raises Refused."""
        self._calls[call] = None
        try:
            for link in self.links:
                self._send(call, link)
            if not self.links:
                self.doubt()
            answer = await call.answer
        finally:
            del self._calls[call]
            for timer in call.repeats.values():
                timer.cancel()
            if not self._calls and not self.life:
                self._stop_connecting()
        if isinstance(answer, Error):
            raise answer
        return answer

    def doubt(self) -> None:
        """Connects to another node, unless one is being tried."""
        if not self._connecting and (not self.links or asyncio.get_running_loop().time() >= self._trial_until):
            for link in self.links:
                self._directory.avoid(link.address)
            self._connecting = self._tasks.start(self._connect())

    def trust(self, link: Link) -> None:
        """Keeps this connection alone."""
        self._fruitless, self._trial_until = 0, 0
        self._stop_connecting()
        for other in [other for other in self.links if other is not link]:
            self._drop(other)

    def _stop_connecting(self) -> None:
        if self._connecting:
            self._connecting.cancel()
            self._connecting = None

    async def _connect(self) -> None:
        if self._fruitless and not self.links:
            await asyncio.sleep(min(backoff(self._fruitless - 1), self._patience))
        try:
            link = await self._directory.connect()
        except Refused as error:
            self._connecting = None
            if not self.links:
                for call in self._calls:
                    call.finish(error)
                if self.life:
                    self.life.end(str(error))
            return
        self._connecting = None
        self._add(link)

    def _add(self, link: Link) -> None:
        for second in list(self.links)[1:]:  # the first one stays: the whole cluster may be slow
            self._drop(second)
        self.links[link] = {}
        self._fruitless += 1
        self._trial_until = asyncio.get_running_loop().time() + self._patience * min(self._fruitless, 8) / 2
        self._tasks.start(self._listen(link))
        if self.life:
            self.life.connected(link)
        for call in self._calls:
            self._send(call, link)

    def _drop(self, link: Link) -> None:
        link.close()
        del self.links[link]
        for call in self._calls:
            self._repeat_after(call, link, None)

    def _send(self, call: Call, link: Link) -> None:
        if call.answer.done():
            return
        number, now = next(self._ids), wire.now()
        call.first_sent = call.first_sent or now
        call.copies += 1
        self.links[link][number] = call, now
        link.send(call.kind, [number, call.trace, *call.fields()])
        self._repeat_after(call, link, self._patience)

    def _repeat_after(self, call: Call, link: Link, seconds: float | None, *, silent: bool = True) -> None:
        def repeat() -> None:
            if silent and not call.answer.done():
                self.doubt()
            self._send(call, link)

        if timer := call.repeats.pop(link, None):
            timer.cancel()
        if seconds is not None:
            call.repeats[link] = asyncio.get_running_loop().call_later(seconds, repeat)

    async def _listen(self, link: Link) -> None:
        try:
            while True:
                kind, fields = await link.read()
                if link not in self.links:
                    return
                if self.life:
                    self.life.hear(link, kind, fields)
                if kind >= wire.REPLY and fields[0] in self.links[link]:
                    self._answered(link, kind, fields)
        except (*LINK_ERRORS, Refused) as error:
            if link in self.links:
                log.info("the connection to %s has ended: %s", link.address, error)
                self._directory.avoid(link.address)
                self._drop(link)
                if self._calls or self.life:
                    self.doubt()

    def _answered(self, link: Link, kind: int, fields: Fields) -> None:
        call, sent = self.links[link].pop(fields[0])
        if call.answer.done():
            return
        if kind == wire.FAILURE:
            self._failed(call, link, fields)
            return
        self.problem = ""
        if not self.life:  # else only a KeepAlive counts: a node that is far behind still passes commands on
            self.trust(link)
        if kind == wire.REPLY and fields[3][0] == wire.QUEUED:
            self._repeat_after(call, link, None)
            call.on_queued(fields[3])
        else:
            call.answered_sent = sent
            call.finish(fields)

    def _failed(self, call: Call, link: Link, fields: Fields) -> None:
        code, known, wait, text = fields[1:5]
        if known:
            call.copies -= 1
            if code not in wire.REPEAT:
                call.finish(refusal(code, text))
                return
        self.problem = f"{link.address}: {text}"
        self._repeat_after(call, link, max(wait / wire.SECOND, backoff(call.failures)), silent=False)
        call.failures += 1
        if code in wire.ELSEWHERE:
            self.doubt()
