"""Lends the connection to callers while the engine sleeps, which saves two changes of thread.

A caller sends the one request of its job, and reads the response. The engine recalls the loan
whenever it wakes, and adopts an unanswered request as if it had just sent it. The caller wakes the
engine for anything but a prompt and final response, so only the engine has timers and retries.

A signal handler or a finalizer can raise an exception, block, or call the client between any two
instructions of a caller. These rules limit the effect on the engine:

- A caller changes only the loan and the connection's stream, and holds the loan's lock for that.
  The engine waits for that lock for up to the response timeout, and handles nothing meanwhile. It
  then replaces the connection and repeats the request. It does so at once if the thread that holds
  the lock calls the client again.
- After an exception, the engine continues the stream from the caller's Transfer. It replaces the
  connection only if the exception has interrupted TLS.
- One atomic operation decides whether the caller or the engine completes a job. Both can then
  record the caller's result, in any order.
"""

from __future__ import annotations

import contextlib
import contextvars
import select
import socket
import traceback
import weakref
from collections.abc import Callable, Sized
from typing import Any, Protocol, TypeVar

from . import _direct_io, _green, _threads, wire
from ._commands import Command
from ._connection import CONNECTION_ERRORS, Abandoned, Connection, split_frame
from ._engine import Engine
from ._messages import Reply, decode_reply
from ._session_state import SessionState
from ._transport import Call
from ._window import Position
from .wire import Fields

T = TypeVar("T")

MAX_WAIT = 0.05  # the seconds after which a caller leaves its request to the engine
# A loan costs system calls, and an adoption costs more than a change of thread. After a loan that
# a call has ended too early to make up for that, the engine lends nothing for a number of its
# iterations. Each such loan doubles that number, and every _MIN_EXCHANGES of a loan halve it.
_MIN_EXCHANGES, _MAX_SKIPS = 2, 1023
_FINAL_RESPONSES = wire.REPLY, wire.TOKENS_REPLY, wire.LOCK_REPLY
_OWN_PACKAGES = __name__.partition(".")[0], "msgpack", "ssl"
_ADOPTED = object()
_INTERRUPTED, _BLOCKED = "a call was interrupted", "a call is blocked"


class Borrower(Protocol):
    """The part of a Job that a loan uses."""

    def new_call(self, session: SessionState) -> Call | None:
        """Return the request that does the whole job now, if there is one. It has no effect."""

    def read_response(self, call: Any, response: Any) -> object:
        """Return the result or the Error that a final response stands for. It has no effect."""

    def record(self, result: Any) -> None:
        """Complete the job with that result. Concurrent and repeated calls must be harmless."""

    def adopt(self, call: Any) -> None:
        """Start the job with the request from new_call. Only the engine calls it."""


class Exchange(_direct_io.Transfer):
    """A request that a caller has sent."""

    __slots__ = ("after", "call", "context", "id", "job", "outcome", "sent")

    def __init__(
        self, job: Borrower, call: Call, request_id: int, context: contextvars.Context, after: Position
    ) -> None:
        _direct_io.Transfer.__init__(self)
        self.job, self.call, self.context = job, call, context
        self.id, self.sent = request_id, wire.now()
        self.after = after  # the position of the window once the request has its response
        self.outcome: dict[None, object] = {}  # the caller's result, or _ADOPTED


class Loan:
    """The use of a connection during one sleep of the engine, for one request at a time."""

    completed = 0  # the number of requests that callers have completed
    reader: weakref.ref[Any] | None = None  # waits for responses in an application's event loop
    _arrivals: select.epoll | None = None
    _pending: Exchange | None = None
    _failure: ConnectionError | None = None  # why the connection is unusable
    _has_given_way = False  # whether a caller has lost the lock, and can still use the stream
    _is_over = False  # whether only the engine may continue

    def __init__(self, session: SessionState, conn: Connection, gate: select.epoll, inbox: Sized) -> None:
        assert conn.direct
        self._session, self._conn, self._io, self._gate, self._inbox = session, conn, conn.direct, gate, inbox
        self._descriptor = conn.direct.socket.fileno()
        self._position = session.window.position()
        self._lock: Any = _threads.new_mutex()  # unlike a plain lock, it records its owner

    @property
    def arrivals(self) -> select.epoll:
        """Readable when the caller of send must call receive."""
        assert self._arrivals
        return self._arrivals

    def send(self, job: Borrower, context: contextvars.Context) -> Exchange | None:
        """Send the request of a job. If the result is None, the caller must submit the job."""
        if self._pending or self._inbox:  # posted actions go first
            return None
        return self._with_lock(self._send, job, context)

    def _with_lock(self, action: Callable[..., T], *arguments: object) -> T | None:
        """Run action, unless the loan is in use or has ended."""
        if self._lock._is_owned():
            return None
        is_acquired = False
        try:
            is_acquired = self._lock.acquire(False)
            if is_acquired and not self._failure and not self._is_over:
                return action(*arguments)
        except CONNECTION_ERRORS as error:
            if not self._leave_to_engine(error):
                raise
        finally:
            try:
                self._lock.release()  # an exception can precede the assignment of is_acquired
            except RuntimeError:
                if is_acquired and not self._has_given_way:  # a signal handler has raised it
                    raise
        return None

    def give_way(self) -> None:
        """Free the lock if this thread holds it, because an interrupted call cannot do that."""
        if self._lock._is_owned():
            self._is_over = self._has_given_way = True
            with contextlib.suppress(RuntimeError):  # another signal handler has freed it
                self._lock.release()

    def _send(self, job: Borrower, context: contextvars.Context) -> Exchange | None:
        if self._pending:
            return None
        call = context.run(job.new_call, self._session)
        if not call:
            return None
        if not self._arrivals:
            self._arrivals = _new_epoll(self._descriptor)
        after = call.follow(self._position) if isinstance(call, Command) else self._position
        exchange = Exchange(job, call, self._session.transport.new_id(), context, after)
        self._pending = exchange
        self._gate.modify(self._descriptor, 0)
        self._conn.send(call.kind, call.message(exchange.id, self._conn), self._write)
        return exchange if exchange.written else None

    def _write(self, frame: bytes) -> None:
        if self._pending and len(frame) <= _direct_io.MAX_WRITE:  # otherwise, the engine sends it
            self._io.write(frame, self._pending)

    def wait(self, exchange: Exchange) -> None:
        """Wait briefly for the response, and receive it."""
        if self.arrivals.poll(MAX_WAIT, 1):
            self.receive(exchange)

    def receive(self, exchange: Exchange) -> None:
        """Complete the job if its response has arrived. Otherwise, the caller must submit it."""
        self._with_lock(self._receive, exchange)

    def _receive(self, exchange: Exchange) -> None:
        if self._pending is not exchange or exchange.received or exchange.is_in_doubt:
            return
        self._io.read(exchange)
        self._conn.received_at = wire.now()
        response = self._final_response(exchange.received[0], exchange.id) if exchange.received else None
        if response is None:
            return
        self._gate.modify(self._descriptor, select.EPOLLIN)
        result = exchange.job.read_response(exchange.call, response)
        if exchange.outcome.setdefault(None, result) is result:
            exchange.job.record(result)
            self._position = exchange.after
            self._pending = None
            self.completed += 1

    def _final_response(self, data: bytes, request_id: int) -> Reply | Fields | None:
        """Return the response to a request if data is only that, and it needs no engine."""
        if not (frame := split_frame(data)):
            return None
        kind, fields, size = frame
        if size != len(data) or kind not in _FINAL_RESPONSES or fields[0] != request_id:
            return None
        if kind != wire.REPLY:
            return fields
        reply = decode_reply(fields)
        return reply if self._session.is_routine(reply) else None

    def _leave_to_engine(self, error: Exception) -> bool:
        """Record an error and return True, unless a signal handler has raised it."""
        modules = (frame.f_globals.get("__name__", "") for frame, _ in traceback.walk_tb(error.__traceback__))
        if any(module.partition(".")[0] not in _OWN_PACKAGES for module in modules):
            return False
        if self._pending:
            self._failure = ConnectionError(repr(error))
        return True

    def recall(self, timeout: float) -> bool:
        """End the loan, and return whether the engine has adopted a request."""
        self._is_over = True
        failure = self._take_lock(timeout)
        if failure:  # from now on, a caller can send nothing that the next line does not find
            with contextlib.suppress(OSError):
                self._io.socket.shutdown(socket.SHUT_RDWR)
        exchange = self._pending
        result = exchange.outcome.setdefault(None, _ADOPTED) if exchange else None
        self._session.window.restore(exchange.after if exchange and result is not _ADOPTED else self._position)
        if exchange and result is _ADOPTED:
            if exchange.written or failure:
                exchange.call.early_attempt = self._conn, exchange.id, exchange.sent
            if not failure:
                self._conn.unread(b"".join(exchange.received))
            exchange.context.run(exchange.job.adopt, exchange.call)
            self._gate.modify(self._descriptor, select.EPOLLIN)
            self.arrivals.modify(self._descriptor, select.EPOLLOUT)  # wakes the caller
        elif exchange:
            exchange.job.record(result)
        if self.completed:
            self._session.transport.last_error = ""
        self._conn.resume(failure)
        return result is _ADOPTED

    def _take_lock(self, timeout: float) -> ConnectionError | None:
        """Wait for the current caller, and return the reason why the stream is unusable, if any."""
        if not self._lock.acquire(timeout=timeout) or self._has_given_way:
            return Abandoned(_BLOCKED)
        if not self._failure and self._pending and self._pending.is_torn():
            return Abandoned(_INTERRUPTED)
        return self._failure


class Lender:
    """Makes a loan for each sleep of an engine that awaits no response. It requires epoll."""

    loan: Loan | None = None
    unreturned: Loan | None = None  # like loan, but also set during the recall

    def __init__(self, engine: Engine, inbox: Sized) -> None:
        self._engine, self._inbox = engine, inbox
        # The engine polls the socket through the gate, which a caller can close without waking it.
        self._gate: select.epoll | None = None
        self._gated: Connection | None = None
        self._skips = self._skips_left = 0

    def sleep(self, poll: select.poll, milliseconds: int | None) -> list[tuple[int, int]]:
        """Call poll.poll, and lend the connection in the meantime."""
        if milliseconds == 0:
            return poll.poll(0)
        if self._skips_left:
            self._skips_left -= 1
            return poll.poll(milliseconds)
        session = self._engine.current_session
        conn = self._connection_to_lend(session) if session else None
        if not session or not conn or not conn.direct:
            return poll.poll(milliseconds)
        descriptor = conn.direct.socket.fileno()
        try:
            gate = self._gate_of(conn, descriptor)
        except OSError:  # the process is out of descriptors
            return poll.poll(milliseconds)
        # A system call would let the caller of the previous job run before it can find the loan.
        loan = self.unreturned = self.loan = Loan(session, conn, gate, self._inbox)
        poll.modify(descriptor, 0)
        poll.register(gate.fileno(), select.POLLIN)
        events = poll.poll(milliseconds)
        self.loan = None
        poll.unregister(gate.fileno())
        poll.modify(descriptor, select.POLLIN)
        has_adopted = loan.recall(self._engine.config.response_timeout)
        self.unreturned = None
        if loan.completed >= _MIN_EXCHANGES:
            self._skips >>= loan.completed // _MIN_EXCHANGES
        elif has_adopted or self._inbox:
            self._skips_left, self._skips = self._skips, min(2 * self._skips + 1, _MAX_SKIPS)
        return [(descriptor, select.POLLIN) if fd == gate.fileno() else (fd, flags) for fd, flags in events]

    def close(self) -> None:
        self._gate = self._gated = None

    def _connection_to_lend(self, session: SessionState) -> Connection | None:
        conn = session.transport.idle_connection()
        if not conn or not session.is_idle() or self._engine.lifecycle.has_shutdown or self._inbox:
            return None
        # At exit, a disconnect ends the session.
        if self._engine.lifecycle.is_stopping or _threads.is_exiting():
            return None
        return conn

    def _gate_of(self, conn: Connection, descriptor: int) -> select.epoll:
        if not self._gate or self._gated is not conn:
            self._gate, self._gated = _new_epoll(descriptor), conn
        return self._gate


def is_supported() -> bool:
    return _green.original("select", "epoll") is not None


def _new_epoll(descriptor: int) -> select.epoll:
    """Return an epoll that waits for data. It closes with its last reference, so never in use."""
    epoll: select.epoll = _green.original("select", "epoll")()
    epoll.register(descriptor, select.EPOLLIN)
    return epoll
