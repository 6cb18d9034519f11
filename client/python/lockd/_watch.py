"""Follows locks over one node after the other. See Watching in client/README.md."""

from __future__ import annotations

import asyncio
import collections
import contextlib
import re
from collections.abc import Callable, Iterable, Iterator
from typing import Generic, NamedTuple, TypeVar

from . import _telemetry, wire
from ._engine import Engine
from ._link import LINK_ERRORS, Directory, Link, backoff, log
from ._views import HOWS, KINDS, MODES, Event, Holder, read_metadata, word
from ._worker import Job, Worker
from .errors import Closed, Refused, describe, invalid, refusal
from .wire import Fields

T = TypeVar("T")

_LAST_PLACE = 2**64 - 1
_SILENCE_SECONDS = 8
_BUFFER_MAX = 256  # more events wait at the node


class Revision(NamedTuple):
    incarnation: bytes = wire.NOBODY
    log_index: int = 0
    place: int = 0

    @classmethod
    def parse(cls, text: str) -> Revision:
        match = re.fullmatch(r"([0-9a-fA-F]{32})-([0-9]{1,19})(?:\.([0-9]{1,19}))?", text.strip())
        if not match:
            raise invalid(f"{text!r} is no revision, such as that of an event")
        return cls(bytes.fromhex(match[1]), int(match[2]), int(match[3] or _LAST_PLACE))

    def __str__(self) -> str:
        return f"{self.incarnation.hex()}-{self.log_index}" + ("" if self.place == _LAST_PLACE else f".{self.place}")


class Cursor:
    """Knows how far a watch has come, and makes events of messages."""

    def __init__(self, name: str, *, prefix: bool = False, current: bool = False, after: str | None = None) -> None:
        self._name, self._prefix = name, prefix
        self._needs_state = current  # until all of it has come, a new connection begins anew
        self._syncing = False
        self._at = Revision.parse(after) if after else Revision()
        wire.check_sendable(self.fields())

    def fields(self) -> Fields:
        return [self._name, self._prefix, self._needs_state, *self._at]

    def read(self, incarnation: bytes, kind: int, fields: Fields) -> Event | None:
        if kind == wire.REPLY and not self._at.log_index and not self._needs_state:
            self._at = Revision(incarnation, fields[1], _LAST_PLACE)
        elif kind == wire.RESYNC:
            self._syncing = self._needs_state = True
            # No cluster has this incarnation, so resuming from an incomplete state resyncs again.
            self._at = Revision(wire.NOBODY, max(fields[1], 1), _LAST_PLACE)
            return Event("resync", str(self._at))
        elif kind == wire.CHANGED:
            change, index, place = fields[:3]
            caught_up = index >= self._at.log_index or incarnation != self._at.incarnation
            if (change and not self._syncing) or (not change and caught_up):
                self._at = Revision(incarnation, index, place or _LAST_PLACE)
            if 0 < change < len(KINDS):
                return _event(str(self._at), fields)
            if not change and self._syncing:
                self._syncing = self._needs_state = False
                return Event("current", str(self._at))
        return None


def _event(revision: str, changed: Fields) -> Event:
    identity, host, pid, _ = read_metadata(changed[14])
    return Event(
        kind=KINDS[changed[0]],
        revision=revision,
        name=changed[4],
        current=changed[2] == 0,
        token=changed[9],
        mode=word(MODES, changed[7]),
        value=changed[13] or b"",
        identity=identity,
        host=host,
        pid=pid,
        how=word(HOWS, changed[11]),
        by=changed[16],
        reason=describe(changed[12]) if changed[12] else changed[17],
        slots=changed[15],
        more=changed[19],
    )


class Leaders:
    """Makes the changes of leader of the events of an election."""

    def __init__(self) -> None:
        self._leader: Holder | None = None
        self._told: tuple[int, bytes] | None = None
        self._syncing = True

    def __call__(self, event: Event) -> Iterator[Holder | None]:
        if event.kind == "resync":
            self._leader, self._syncing = None, True
        elif event.kind == "current":
            self._syncing = False
        elif event.kind in ("granted", "value") and event.mode == "exclusive":
            self._leader = Holder(event.token, event.mode, event.value, event.identity, event.host, event.pid)
        elif event.kind == "ended" and self._leader and event.token == self._leader.token:
            self._leader = None
        state = (self._leader.token, self._leader.value) if self._leader else (0, b"")
        if not self._syncing and state != self._told:
            self._told = state
            yield self._leader


class Feed(Generic[T]):
    """Fills items in the worker's thread. The reader takes them out in its own, so a cancelled read loses none."""

    def __init__(self, worker: Worker, cursor: Cursor, convert: Callable[[Event], Iterable[T]]) -> None:
        self.items: collections.deque[T] = collections.deque()
        self.closed = False
        self._worker, self._cursor, self._convert = worker, cursor, convert
        self._task: asyncio.Task[None] | None = None
        self._begun = False
        self._failures = 0

    def begin(self) -> Job[None]:
        """The job ends when the watch is in force."""
        return Job.limited(self._worker, lambda engine: self._until(engine, lambda: self._begun))

    def fill(self) -> Job[None]:
        """The job ends when there is an item, or the feed is closed."""
        return Job(self._worker, lambda engine: self._until(engine, lambda: bool(self.items)))

    def close(self) -> None:
        self.closed = True
        with contextlib.suppress(Closed):
            self._worker.soon(lambda: self._task and self._task.cancel())

    async def _until(self, engine: Engine, condition: Callable[[], bool]) -> None:
        while not self.closed and not condition():
            if not self._task:
                self._news, self._wanted = asyncio.Event(), asyncio.Event()
                self._task = engine.calls.start(self._run(engine.directory))
                self._task.add_done_callback(lambda _: self._news.set())
            if self._task.done():
                self._task.result()
            self._wanted.set()
            self._news.clear()
            await self._news.wait()

    async def _run(self, directory: Directory) -> None:
        too_old: set[str] = set()
        while True:
            link = await directory.connect()
            try:
                await self._follow(link)
            except Refused as error:
                if error.code == wire.UNSUPPORTED:  # during an upgrade other nodes may be newer
                    if link.address in too_old and not self._begun:
                        raise refusal(error.code, "the nodes run a release of lockd that cannot watch: upgrade them") from None
                    too_old.add(link.address)
                elif error.code not in wire.REPEAT:
                    raise
            except LINK_ERRORS as error:
                log.info("a watch leaves %s: %s", link.address, error)
            finally:
                link.close()
            directory.avoid(link.address)
            await asyncio.sleep(backoff(self._failures))
            self._failures += 1

    async def _follow(self, link: Link) -> None:
        link.send(wire.WATCH, [1, _telemetry.trace_context(), *self._cursor.fields()])
        while True:
            kind, fields = await link.read(_SILENCE_SECONDS)
            if kind == wire.FAILURE:
                raise refusal(fields[1], fields[4])
            if kind == wire.REPLY:
                self._begun, self._failures = True, 0
            if event := self._cursor.read(link.incarnation, kind, fields):
                self.items.extend(self._convert(event))
            self._news.set()
            while len(self.items) >= _BUFFER_MAX:
                self._wanted.clear()
                await self._wanted.wait()
