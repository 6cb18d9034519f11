"""The commands of a session. See "Commands" in client/README.md.

They complete through callbacks, so that an ordinary lock and its release need no task.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from . import wire
from ._connection import Connection
from ._grant import Grant, outcome_error
from ._messages import Outcome, Ref, Reply
from ._pacer import OVERLOAD_MESSAGE, Pacer
from ._request import Request
from ._tasks import Tasks
from ._transport import Call, Transport
from ._turns import Turns
from ._window import Position, RequestWindow
from .errors import Closed, Error, Lost, NotAcquired, Unavailable
from .wire import Fields

_MIN_BACKLOG_TIMEOUT = 3 * wire.SECOND  # a burst must not fail a short wait for a free lock


class Owner(Protocol):
    """The part of a SessionState that its commands use."""

    ref: Ref
    window: RequestWindow
    pacer: Pacer
    transport: Transport
    turns: Turns
    commands: dict[int, Command]

    def handle_queued(self, command: Acquire) -> None: ...

    def check_reply(self, reply: Reply) -> Reply | Error: ...


class Command(Call):
    """A command that is sent until on_done receives its result. on_done must acknowledge it."""

    seq = 0  # assigned when the command is first sent
    ends_wait = False  # whether a later command must report that its result has been received
    _acked = 0  # the window does not count the commands on a loan until that ends

    def __init__(
        self, session: Owner, kind: int, fields: Callable[[], Fields], on_done: Callable[[Reply | Error], None]
    ) -> None:
        Call.__init__(self, kind, fields)
        self._session, self._on_done = session, on_done

    def start(self) -> None:
        self._session.pacer.submit(self)

    def send(self) -> None:
        session = self._session
        self.seq, self._seen = session.window.next_seq(), session.window.take_seen()
        session.commands[self.seq] = self
        session.transport.start(self)

    def follow(self, position: Position) -> Position:
        """Number the command as send would in an idle window. Return the position after its end."""
        self._acked, self._seen = position
        self.seq = self._acked + 1
        return self.seq, [self.seq] if self.ends_wait else []

    def message(self, request_id: int, conn: Connection) -> Fields:
        session = self._session
        header = [session.ref, self.seq, max(session.window.acked, self._acked), self._seen]
        return [request_id, self.trace, header, *self.fields()]

    def finish(self, response: Reply | Fields | Error) -> None:
        if self.done or isinstance(response, list):
            return
        session = self._session
        if self.seq:
            session.transport.stop(self)
            del session.commands[self.seq]
        else:
            self.done = True
            session.pacer.remove(self)
        if isinstance(response, Error):
            self._handle_error(response)
            self._on_done(response)
        else:
            self._on_done(session.check_reply(response))

    def _handle_error(self, error: Error) -> None:
        if self.seq:
            self._session.window.seen += self._seen  # the cluster may not have received this list


class Acquire(Command):
    """An Acquire command, which stays pending while it is queued."""

    nominated_at = 0  # the log index of its last nomination
    on_outcome: Callable[[Outcome], None] | None = None  # also called when it is queued
    _backlogged_at = 0
    _has_timer = False  # for the wait timeout, which the cluster enforces once the command is sent

    def __init__(self, session: Owner, request: Request, on_done: Callable[[Reply | Error], None]) -> None:
        kind = wire.ACQUIRE_MIN_HOLD if request.min_hold else wire.ACQUIRE
        if request.options and not all(map(wire.is_droppable, request.options)):
            kind = wire.ACQUIRE_OPTIONS
        Command.__init__(self, session, kind, request.fields, on_done)
        self.request, self.name = request, request.names[0]
        self.ends_wait = request.wait != 0

    def start(self) -> None:
        pacer, request = self._session.pacer, self.request
        if pacer.may_acquire():
            pacer.send_acquisition(self)
            return
        self._backlogged_at = wire.now()
        pacer.backlog.push(self, request.names, self._backlogged_at)
        if request.wait not in (0, wire.FOREVER):
            self._has_timer = True
            remaining = request.created_at + max(request.wait, _MIN_BACKLOG_TIMEOUT) - self._backlogged_at
            self._session.transport.timers.start(remaining / wire.SECOND, self._time_out)

    def send(self) -> None:
        self._stop_timer()
        Command.send(self)

    def handle_queued(self, outcome: Outcome) -> None:
        self.request.place.is_embargoed = outcome.deadline != 0
        self._session.handle_queued(self)
        if self.on_outcome:
            self.on_outcome(outcome)

    def _time_out(self) -> None:
        if not self._session.pacer.is_throttled():
            return  # the cluster is keeping up, and still grants a free lock
        if not self._session.transport.connections:
            return  # the client's timeout reports the outage
        self.finish(Unavailable(f"{', '.join(self.request.names)}: timed out, {OVERLOAD_MESSAGE}"))

    def _stop_timer(self) -> None:
        if self._has_timer:
            self._has_timer = False
            self._session.transport.timers.cancel(self._time_out)

    def _handle_error(self, error: Error) -> None:
        super()._handle_error(error)
        self._stop_timer()
        if isinstance(error, Lost):  # the request is repeated in a new session
            self._session.turns.join(self.request)
        gave_up = isinstance(error, (Closed, Unavailable, NotAcquired))
        if gave_up and (not self.seq or self._session.window.is_outstanding(self.seq)):
            self._session.pacer.backlog.record_give_up(
                wire.now() - (self._backlogged_at or self.first_sent or wire.now())
            )


class Withdrawn(Error):
    """A Cancel is unnecessary, because no attempt of its target can take effect."""


class Cancel(Command):
    """The cancellation of an Acquire that was sent and has finished. It can fail with Withdrawn."""

    def __init__(self, session: Owner, target: Acquire, on_done: Callable[[Reply | Error], None]) -> None:
        Command.__init__(self, session, wire.CANCEL, [target.seq, target.request.names[0]].copy, on_done)
        self._target = target

    def start(self) -> None:
        self._target.on_withdrawn = lambda: self.finish(Withdrawn())
        if self._session.window.is_outstanding(self._target.seq):  # the target may be blocking the window
            self.send()
        else:
            super().start()


class Release(Command):
    """The release of a session hold. It is part of the background work until it has finished."""

    def __init__(
        self, session: Owner, background: Tasks, grant: Grant, on_done: Callable[[Error | None], None]
    ) -> None:
        self._name, self._background, self._on_released = grant.names[0], background, on_done
        self.grant = grant
        fields = wire.with_options([self._name, grant.token], grant.release_options())
        Command.__init__(self, session, wire.RELEASE, fields.copy, _ignore)

    def start(self) -> None:
        self._on_done = self._complete
        self._background.add(self)
        super().start()

    def error_of(self, reply: Reply) -> Error | None:
        return outcome_error(self._name, reply.outcome)

    def cancel(self) -> None:
        """Do nothing, because only the end of the session stops a release."""

    def _complete(self, response: Reply | Error) -> None:
        del self._on_done  # it is a reference cycle
        self._session.pacer.acknowledge(self)
        self._background.remove(self)
        self._on_released(response if isinstance(response, Error) else self.error_of(response))


def _ignore(_: Reply | Error) -> None:
    pass
