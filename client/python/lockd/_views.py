"""Result types for queries and watches, and functions that decode them."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Literal, NamedTuple, TypeVar

from . import _messages, wire
from ._messages import decode, decode_list
from ._result import Result, read_result
from .errors import Broken
from .wire import Fields

T = TypeVar("T")

Mode = Literal["unknown", "exclusive", "shared", "slot"]
EndReason = Literal["unknown", "released", "closed", "expired", "broken", "handed on", "forgotten"]
Validity = Literal["unknown", "valid", "stale", "free"]
Kind = Literal["current", "granted", "ended", "waiting", "gave-up", "value", "breaking", "slots", "resync"]
LivenessState = Literal["unknown", "connected", "unresponsive", "disconnected", "lease"]

MODES: tuple[Mode, ...] = ("unknown", "exclusive", "shared", "slot")
END_REASONS: tuple[EndReason, ...] = ("unknown", "released", "closed", "expired", "broken", "handed on", "forgotten")
VALIDITIES: tuple[Validity, ...] = ("unknown", "valid", "stale", "free")
KINDS: tuple[Kind, ...] = ("current", "granted", "ended", "waiting", "gave-up", "value", "breaking", "slots")
LIVENESS_STATES: tuple[LivenessState, ...] = ("unknown", "connected", "unresponsive", "disconnected", "lease")

_TRACE_SIZE = 25  # trace ID, span ID and flags


@dataclass(frozen=True)
class TokenCheck:
    """The result of checking a fencing token. It is truthy only if the token is valid.

    Attributes:
        validity: "valid" if the token belongs to a current holder, "stale" if the lock has other
            holders, or "free" if it has none.
        newest: The token of the lock's latest grant, or 0 if the lock is not in use.
        floor: The lowest token that a resource should still accept.
    """

    validity: Validity
    newest: int
    floor: int

    def __bool__(self) -> bool:
        return self.validity == "valid"


@dataclass(frozen=True)
class Liveness:
    """The most recent contact between the cluster's leader and a client. Durations are in seconds.

    Liveness is advisory: a holder in any state keeps its locks until they expire.

    Attributes:
        state: "connected" if keepalives arrive on time, "unresponsive" if they are overdue,
            "disconnected" if the connection was closed, or "lease" for a hold without a session. It
            is "unknown" if the leader has no information.
        keepalive_age: The time since the last keepalive, or since a lease was granted or renewed.
        disconnected_for: The time since the connection was closed, or 0 if it is not closed.
        expires_in: The time until the hold expires if it is not renewed, or 0 if unknown.
    """

    state: LivenessState
    keepalive_age: float
    disconnected_for: float
    expires_in: float


class Metadata(NamedTuple):
    """A client's description of itself."""

    identity: str = ""
    host: str = ""
    pid: int = 0
    trace: bytes = b""  # a valid trace context in wire format, or empty
    program: str = ""

    @property
    def trace_id(self) -> str:
        return self.trace[:16].hex()


@dataclass(frozen=True)
class Holder:
    """The holder of a lock, or the leader of an election.

    Equality and hashing ignore the attributes from breaking onward, so two reads of the same hold
    are equal. Those attributes are not set by observe().

    Attributes:
        program: The name of the client's program, as reported by the client.
        account: The authenticated identity of the client. It is empty without access rules.
        trace_id: The hexadecimal ID of the trace in which the client made the request, if any.
        breaking: The break of an operator, while it is pending.
        liveness: The client's liveness, if the call requested it.
        names: All locks of the hold.
        held_for: The seconds since the grant.
        expires_in: The seconds until a lease, lock-delay or minimum hold ends.
        ended: The end reason, if only the lock-delay remains. Only get() lists such holds.
        retained: The end reason, if only the minimum hold time remains.
        result: The result of the work under a retained hold.
        shards: The number of shards that a pool's member keeps, without those that are moving.
    """

    token: int
    mode: Mode
    value: bytes
    identity: str
    host: str
    pid: int
    program: str = ""
    account: str = ""
    trace_id: str = ""
    breaking: Broken | None = field(default=None, compare=False)
    liveness: Liveness | None = field(default=None, compare=False)
    names: tuple[str, ...] = field(default=(), compare=False)
    held_for: float = field(default=0, compare=False)
    expires_in: float | None = field(default=None, compare=False)
    ended: EndReason | None = field(default=None, compare=False)
    retained: EndReason | None = field(default=None, compare=False)
    result: Result | None = field(default=None, compare=False)
    shards: int = field(default=0, compare=False)


@dataclass(frozen=True)
class Waiter:
    """A queued request. Durations are in seconds."""

    identity: str
    host: str
    pid: int
    program: str
    account: str
    trace_id: str
    names: tuple[str, ...]  # all requested locks
    mode: Mode
    value: bytes
    priority: int
    count: int  # number of requested slots
    waiting_for: float
    expires_in: float | None  # time until the request times out, or None if it waits indefinitely
    liveness: Liveness | None  # set if the call requested it
    session_index: int  # together with seq, identifies the request
    seq: int


@dataclass(frozen=True)
class LockInfo:
    """The state of a lock. The lists can be shorter than the counts."""

    name: str
    slots: int  # size of the semaphore, or 0 for a read-write lock
    held: int  # number of holds that block other requests
    waiting: int  # number of queued requests
    floor: int  # lowest token that a resource should still accept
    newest: int  # token of the latest grant
    holders: list[Holder]  # sorted by token
    waiters: list[Waiter]  # in queue order


@dataclass(frozen=True)
class Summary:
    """A lock in a listing. The attributes have the same meaning as those of LockInfo."""

    name: str
    slots: int
    held: int
    waiting: int
    newest: int


@dataclass(frozen=True)
class Event:
    """A change to a lock.

    A "resync" event invalidates all earlier events. It is followed by the current state, and a
    "current" event marks the end of that state.
    """

    kind: Kind
    revision: str  # pass to watch(after=...) to resume after this event
    name: str = ""
    current: bool = False  # true if the event describes existing state, not a change
    token: int = 0
    mode: Mode = "unknown"
    value: bytes = b""
    identity: str = ""
    host: str = ""
    pid: int = 0
    how: EndReason = "unknown"  # reason the hold ended
    by: str = ""  # operator who broke the hold
    reason: str = ""  # reason for a break or an abandoned wait
    slots: int = 0
    more: int = 0  # number of holders and waiters omitted from the state
    program: str = ""  # this and the next two attributes are those of Holder
    account: str = ""
    trace_id: str = ""
    by_account: str = ""  # authenticated identity of the operator who broke the hold


def enum_name(names: tuple[T, ...], value: int) -> T:
    """Return the name of an enum value. Values from newer versions map to the first name."""
    return names[value if value < len(names) else 0]


def read_metadata(metadata: bytes | None) -> Metadata:
    """Decode the metadata of a holder or waiter.

    Other clients may store arbitrary bytes, so malformed metadata yields empty values.
    """
    with contextlib.suppress(ValueError, TypeError):
        identity, host, pid, trace, *rest = wire.unpack(metadata or b"")
        if isinstance(identity, str) and isinstance(host, str) and isinstance(pid, int):
            trace = trace if isinstance(trace, bytes) and len(trace) == _TRACE_SIZE and any(trace[:16]) else b""
            return Metadata(identity, host, pid, trace, rest[0] if rest and isinstance(rest[0], str) else "")
    return Metadata()


def read_lock_info(fields: Fields, liveness: bool) -> LockInfo | None:
    """Decode a LockReply."""
    reply = decode(_messages.LockReply, fields)
    if not reply.found:
        return None
    lock = decode(_messages.Lock, reply.lock)
    return LockInfo(
        name=lock.name,
        slots=lock.limit,
        held=lock.holder_count,
        waiting=lock.waiter_count,
        floor=lock.floor,
        newest=lock.newest_token,
        holders=[_read_holder(holder, reply.clock, liveness) for holder in decode_list(_messages.Holder, lock.holders)],
        waiters=[_read_waiter(waiter, reply.clock, liveness) for waiter in decode_list(_messages.Waiter, lock.waiters)],
    )


def find_leader(holders: list[Holder]) -> Holder | None:
    return next((holder for holder in holders if holder.mode == "exclusive" and not holder.retained), None)


def _read_holder(holder: _messages.Holder, clock: int, liveness: bool) -> Holder:
    client = read_metadata(holder.metadata)
    return Holder(
        token=holder.token,
        mode=enum_name(MODES, holder.mode),
        value=holder.value or b"",
        identity=client.identity,
        host=client.host,
        pid=client.pid,
        program=client.program,
        account=holder.account,
        trace_id=client.trace_id,
        breaking=Broken(holder.broken_by, holder.reason, holder.operator_account) if holder.break_deadline else None,
        liveness=_read_liveness(holder.liveness) if liveness else None,
        names=tuple(holder.names or ()),
        held_for=_seconds_between(holder.granted_at, clock),
        expires_in=_seconds_between(clock, holder.expires_at) if holder.expires_at else None,
        ended=enum_name(END_REASONS, holder.end_reason) if holder.end_reason else None,
        retained=enum_name(END_REASONS, holder.retained) if holder.retained else None,
        result=read_result(holder.result, holder.retained) if holder.retained else None,
        shards=holder.shards,
    )


def _read_waiter(waiter: _messages.Waiter, clock: int, liveness: bool) -> Waiter:
    client = read_metadata(waiter.metadata)
    return Waiter(
        identity=client.identity,
        host=client.host,
        pid=client.pid,
        program=client.program,
        account=waiter.account,
        trace_id=client.trace_id,
        names=tuple(waiter.names or ()),
        mode=enum_name(MODES, waiter.mode),
        value=waiter.value or b"",
        priority=waiter.priority,
        count=waiter.slot_count,
        waiting_for=_seconds_between(waiter.queued_at, clock),
        expires_in=None if waiter.deadline == wire.FOREVER else _seconds_between(clock, waiter.deadline),
        liveness=_read_liveness(waiter.liveness) if liveness else None,
        session_index=decode(_messages.Ref, waiter.session).log_index,
        seq=waiter.seq,
    )


def _seconds_between(start: int, end: int) -> float:
    return max(end - start, 0) / wire.SECOND


def _read_liveness(fields: Sequence[int]) -> Liveness:
    liveness = decode(_messages.Liveness, fields)
    return Liveness(
        state=enum_name(LIVENESS_STATES, liveness.state),
        keepalive_age=liveness.keepalive_age / wire.SECOND,
        disconnected_for=liveness.disconnected_for / wire.SECOND,
        expires_in=liveness.expires_in / wire.SECOND,
    )
