"""Watches that resume on another node after a failure. See "Watching" in client/README.md."""

from __future__ import annotations

import asyncio
import collections
import contextlib
import re
from collections.abc import Callable, Iterable, Iterator
from typing import Generic, NamedTuple, TypeVar

from . import _releases, _telemetry, wire
from ._connection import CONNECTION_ERRORS, Connection
from ._dialer import Dialer, backoff
from ._engine import Engine
from ._job import Job
from ._log import log
from ._messages import Changed, Failure, Ref, Resync, decode, decode_reply
from ._views import END_REASONS, KINDS, MODES, Event, Holder, enum_name, read_metadata
from ._worker import Worker
from .errors import Closed, Error, Rejected, describe, error_for_code, invalid
from .wire import Fields

T = TypeVar("T")

_MAX_OFFSET = 2**64 - 1
_READ_TIMEOUT = 8
_MAX_BUFFERED = 256  # further events are buffered by the node


class Revision(NamedTuple):
    """A position in the event stream: a log index and an offset within that entry's events."""

    incarnation: bytes = wire.NO_ID
    log_index: int = 0
    offset: int = 0

    @classmethod
    def parse(cls, text: str) -> Revision:
        match = re.fullmatch(r"([0-9a-fA-F]{32})-([0-9]{1,19})(?:\.([0-9]{1,19}))?", text.strip())
        if not match:
            raise invalid(f"invalid revision {text!r}: expected the revision of an event")
        return cls(bytes.fromhex(match[1]), int(match[2]), int(match[3] or _MAX_OFFSET))

    def __str__(self) -> str:
        return f"{self.incarnation.hex()}-{self.log_index}" + ("" if self.offset == _MAX_OFFSET else f".{self.offset}")


class Cursor:
    """Tracks the position of a watch and converts messages to events."""

    def __init__(
        self, name: str, *, prefix: bool = False, current: bool = False, after: str | None = None, waiters: bool = True
    ) -> None:
        self._name, self._prefix, self._needs_waiters = name, prefix, waiters
        # True until the complete state has arrived. While it is true, each new connection requests
        # the state again.
        self._needs_state = current
        self._syncing = False
        self._revision = Revision.parse(after) if after else Revision()
        wire.check_sendable(self.fields())

    def fields(self) -> Fields:
        return [self._name, self._prefix, self._needs_state, *self._revision, not self._needs_waiters]

    def read(self, incarnation: bytes, kind: int, fields: Fields) -> Event | None:
        if kind == wire.REPLY and not self._revision.log_index and not self._needs_state:
            self._revision = Revision(incarnation, decode_reply(fields).log_index, _MAX_OFFSET)
        elif kind == wire.RESYNC:
            self._syncing = self._needs_state = True
            # Use an incarnation that no cluster has. A watch that resumes from this revision then
            # receives the whole state again.
            self._revision = Revision(wire.NO_ID, max(decode(Resync, fields).log_index, 1), _MAX_OFFSET)
            return Event("resync", str(self._revision))
        elif kind == wire.CHANGED:
            changed = decode(Changed, fields)
            change, index, offset = changed.kind, changed.log_index, changed.position
            caught_up = index >= self._revision.log_index or incarnation != self._revision.incarnation
            if (change and not self._syncing) or (not change and caught_up):
                self._revision = Revision(incarnation, index, offset or _MAX_OFFSET)
            if 0 < change < len(KINDS):
                return _decode_event(str(self._revision), changed)
            if not change and self._syncing:
                self._syncing = self._needs_state = False
                return Event("current", str(self._revision))
        return None


def _decode_event(revision: str, changed: Changed) -> Event:
    client = read_metadata(changed.metadata)
    return Event(
        kind=KINDS[changed.kind],
        revision=revision,
        name=changed.name,
        current=changed.position == 0,
        token=changed.token,
        mode=enum_name(MODES, changed.mode),
        value=changed.value or b"",
        identity=client.identity,
        host=client.host,
        pid=client.pid,
        how=enum_name(END_REASONS, changed.end_reason),
        by=changed.operator,
        reason=describe(changed.code) if changed.code else changed.reason,
        slots=changed.slots,
        more=changed.omitted,
        program=client.program,
        account=changed.account,
        trace_id=client.trace_id,
        by_account=changed.operator_account,
    )


class LeaderTracker:
    """Converts the events of an election into leader changes."""

    def __init__(self) -> None:
        self._leader: Holder | None = None
        self._last_reported: tuple[int, bytes] | None = None
        self._syncing = True

    def __call__(self, event: Event) -> Iterator[Holder | None]:
        if event.kind == "resync":
            self._leader, self._syncing = None, True
        elif event.kind == "current":
            self._syncing = False
        elif event.kind in ("granted", "value") and event.mode == "exclusive":
            client = event.identity, event.host, event.pid, event.program, event.account, event.trace_id
            self._leader = Holder(event.token, event.mode, event.value, *client)
        elif event.kind == "ended" and self._leader and event.token == self._leader.token:
            self._leader = None
        state = (self._leader.token, self._leader.value) if self._leader else (0, b"")
        if not self._syncing and state != self._last_reported:
            self._last_reported = state
            yield self._leader


class Feed(Generic[T]):
    """Buffers the items of a watch.

    The worker thread appends items and the reader removes them in its own thread, so a canceled
    read never loses an item.
    """

    def __init__(self, worker: Worker, cursor: Cursor, convert: Callable[[Event], Iterable[T]]) -> None:
        self.items: collections.deque[T] = collections.deque()
        self.closed = False
        self._worker, self._cursor, self._convert = worker, cursor, convert
        self._task: asyncio.Task[None] | None = None
        self._started = False
        self._failures = 0

    def start(self) -> Job[None]:
        """Return a job that completes when the watch has started."""
        return Job.with_timeout(self._worker, lambda engine: self._wait_until(engine, lambda: self._started))

    def fill(self) -> Job[None]:
        """Return a job that completes when an item is available or the feed is closed."""
        return Job(self._worker, lambda engine: self._wait_until(engine, lambda: bool(self.items)))

    def close(self) -> None:
        self.closed = True
        with contextlib.suppress(Closed):
            self._worker.call_soon(lambda: self._task and self._task.cancel())

    async def _wait_until(self, engine: Engine, condition: Callable[[], bool]) -> None:
        if not self._task:
            await _releases.wait_for_earlier()
        while not self.closed and not condition():
            if not self._task:
                self._updated, self._read_requested = asyncio.Event(), asyncio.Event()
                self._task = engine.calls.start(self._run(engine.dialer))
                self._task.add_done_callback(lambda _: self._updated.set())
            if self._task.done():
                self._task.result()
            self._read_requested.set()
            self._updated.clear()
            await self._updated.wait()

    async def _run(self, dialer: Dialer) -> None:
        while True:
            conn = await dialer.connect(for_watch=True)
            try:
                await self._stream(conn)
            except Rejected as error:
                if error.code not in wire.RETRYABLE_CODES:
                    raise
            except CONNECTION_ERRORS as error:
                log.info("watch disconnected from %s: %s", conn.address, error)
            finally:
                conn.close()
            dialer.deprioritize(conn.address)
            await asyncio.sleep(backoff(self._failures))
            self._failures += 1

    async def _stream(self, conn: Connection) -> None:
        conn.send(wire.WATCH, [1, _telemetry.trace_context(), *self._cursor.fields()])
        while True:
            kind, fields = await conn.read(_READ_TIMEOUT)
            if kind == wire.FAILURE:
                failure = decode(Failure, fields)
                raise error_for_code(failure.code, failure.text)
            if kind == wire.REPLY:
                self._started, self._failures = True, 0
            event = self._cursor.read(conn.incarnation, kind, fields)
            if event and not (isinstance(self._convert, LeaderTracker) and await self._is_retained(event, fields)):
                self.items.extend(self._convert(event))
            self._updated.set()
            while len(self.items) >= _MAX_BUFFERED:
                self._read_requested.clear()
                await self._read_requested.wait()

    async def _is_retained(self, event: Event, fields: Fields) -> bool:
        """Return whether the event describes a retained hold. Events show one as a lease."""
        if not event.current or event.kind != "granted" or decode(Ref, decode(Changed, fields).session).log_index:
            return False
        engine = self._worker.engine
        with contextlib.suppress(Error), engine.timeout_scope():
            holders = await engine.holders(event.name, liveness=False)
            return any(holder.token == event.token and holder.retained for holder in holders)
        return False
