"""The commands of a session. See "Commands" in client/README.md.

They complete through callbacks, so that an ordinary lock and its release need no task.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Protocol

from . import wire
from ._grant import CLOSED_MESSAGE, Grant, outcome_error
from ._messages import Outcome, Ref, Reply
from ._request import Request
from ._tasks import Tasks
from ._transport import Call, Transport
from ._window import RequestWindow
from .errors import Closed, Error
from .wire import Fields


class Owner(Protocol):
    """The part of a SessionState that its commands use."""

    ref: Ref
    window: RequestWindow
    transport: Transport
    commands: dict[int, Command]

    async def command(self, kind: int, fields: Fields) -> Reply: ...

    def handle_queued(self, seq: int) -> None: ...

    def check_reply(self, reply: Reply) -> Reply | Error: ...


class Command(Call):
    """A command that is sent until on_done receives its result. on_done must acknowledge seq."""

    def __init__(
        self,
        session: Owner,
        seq: int,
        kind: int,
        fields: Callable[[], Fields],
        on_done: Callable[[Reply | Error], None],
    ) -> None:
        Call.__init__(self, kind, fields)
        self.seq, self._session, self._on_done = seq, session, on_done
        self._seen = session.window.take_seen()

    def start(self) -> None:
        self._session.commands[self.seq] = self
        self._session.transport.start(self)

    def message(self, request_id: int) -> Fields:
        session = self._session
        return [request_id, self.trace, [session.ref, self.seq, session.window.acked, self._seen], *self.fields()]

    def finish(self, response: Reply | Fields | Error) -> None:
        if self.done or isinstance(response, list):
            return
        session = self._session
        session.transport.stop(self)
        del session.commands[self.seq]
        if isinstance(response, Error):
            session.window.seen += self._seen  # the cluster may not have received this list
            self._on_done(response)
        else:
            self._on_done(session.check_reply(response))


class Acquire(Command):
    """An Acquire command, which stays pending while it is queued."""

    nominated_at = 0  # the log index of its last nomination
    on_queued: Callable[[Outcome], None] | None = None

    def __init__(self, session: Owner, seq: int, request: Request, on_done: Callable[[Reply | Error], None]) -> None:
        kind = wire.ACQUIRE_MIN_HOLD if request.min_hold else wire.ACQUIRE
        Command.__init__(self, session, seq, kind, request.fields, on_done)
        self.request = request

    def handle_queued(self, outcome: Outcome) -> None:
        if error := self.request.unsupported_option_error(outcome):
            self.finish(error)
            return
        self._session.handle_queued(self.seq)
        if self.on_queued:
            self.on_queued(outcome)


class Release:
    """The release of a session hold. It is part of the background work until it has finished."""

    def __init__(
        self, session: Owner, background: Tasks, grant: Grant, on_done: Callable[[Error | None], None]
    ) -> None:
        self._session, self._background, self._on_done = session, background, on_done
        self._name = grant.names[0]
        self._fields = wire.with_options([self._name, grant.token], grant.report.options())

    def send(self) -> None:
        self._background.add(self)
        self._seq = self._session.window.try_next_seq()
        if self._seq:
            Command(self._session, self._seq, wire.RELEASE, self._fields.copy, self._finish).start()
        else:
            self._background.start(self._send_later())

    def cancel(self) -> None:
        """Do nothing, because only the end of the session stops a release."""

    async def _send_later(self) -> None:
        try:
            response: Reply | Error = await self._session.command(wire.RELEASE, self._fields)
        except Error as error:
            response = error
        except asyncio.CancelledError:  # the client's thread is stopping
            response = Closed(CLOSED_MESSAGE)
        self._finish(response)

    def _finish(self, response: Reply | Error) -> None:
        self._session.window.acknowledge(self._seq)
        self._background.remove(self)
        self._on_done(response if isinstance(response, Error) else outcome_error(self._name, response.outcome))
