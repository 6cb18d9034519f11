"""Result types for queries and watches, and functions that decode them."""

from __future__ import annotations

import contextlib
from dataclasses import dataclass
from typing import Literal, NamedTuple, TypeVar, cast

from . import wire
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
            is "unknown" if the leader has no information, or if a node is too old to report it.
        keepalive_age: The time since the last keepalive, or since a lease was granted or renewed.
        disconnected_for: The time since the connection was closed, or 0 if it is not closed.
        expires_in: The time until the hold expires if it is not renewed, or 0 if unknown.
    """

    state: LivenessState
    keepalive_age: float
    disconnected_for: float
    expires_in: float


class Origin:
    """Describes where a hold or wait comes from. An attribute is empty if it is unknown.

    The attributes of this class and its direct subclasses are not dataclass fields. They therefore
    do not affect equality, hashing or dataclasses.astuple(), which released programs rely on.
    """

    program: str = ""  # name of the client's program, as reported by the client
    account: str = ""  # authenticated identity of the client; empty without access rules
    trace_id: str = ""  # hexadecimal ID of the trace in which the client made the request


class _HolderDetails(Origin):
    breaking: Broken | None = None  # set while an operator's break is pending
    liveness: Liveness | None = None  # set if the call requested it
    # The following attributes are not set by observe().
    names: tuple[str, ...] = ()  # all locks of the hold
    held_for: float = 0  # seconds since the grant
    expires_in: float | None = None  # seconds until a lease, lock-delay or minimum hold ends
    ended: EndReason | None = None  # set if only its lock-delay remains; only get() lists such holds
    retained: EndReason | None = None  # set if only its minimum hold time remains


class _EventDetails(Origin):
    by_account: str = ""  # authenticated identity of the operator who broke the hold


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
class Holder(_HolderDetails):
    """The holder of a lock, or the leader of an election.

    It also has the attributes program, account, trace_id, breaking, liveness, names, held_for,
    expires_in, ended and retained.
    """

    token: int
    mode: Mode
    value: bytes
    identity: str
    host: str
    pid: int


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
    count: int  # number of requested slots, or 0 if the node does not report it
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
class Event(_EventDetails):
    """A change to a lock.

    A "resync" event invalidates all earlier events. It is followed by the current state, and a
    "current" event marks the end of that state.

    An event also has the attributes program, account, trace_id and by_account.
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


def optional_field(fields: Fields, position: int, default: T) -> T:
    """Return a field that older nodes omit."""
    return cast(T, fields[position]) if position < len(fields) else default


def with_details(view: T, **details: object) -> T:
    """Set the attributes of a Holder or Event that are not dataclass fields. See Origin."""
    vars(view).update(details)
    return view


def read_lock_info(reply: Fields, liveness: bool) -> LockInfo | None:
    """Decode a LockReply."""
    clock, _, found, lock = reply[2:6]
    if not found:
        return None
    holders = [_read_holder(holder, clock, liveness) for holder in lock[7] or []]
    waiters = [_read_waiter(waiter, clock, liveness) for waiter in lock[8] or []]
    name, slots, held, waiting, floor, newest = lock[:6]
    return LockInfo(name, slots, held, waiting, floor, newest, holders, waiters)


def find_leader(holders: list[Holder]) -> Holder | None:
    return next((holder for holder in holders if holder.mode == "exclusive"), None)


def _read_holder(holder: Fields, clock: int, liveness: bool) -> Holder:
    client = read_metadata(holder[11])
    is_breaking, retained = optional_field(holder, 15, 0) != 0, optional_field(holder, 19, 0)
    return with_details(
        Holder(holder[0], enum_name(MODES, holder[3]), holder[10] or b"", client.identity, client.host, client.pid),
        program=client.program,
        account=optional_field(holder, 16, ""),
        trace_id=client.trace_id,
        breaking=Broken(holder[13], holder[14], optional_field(holder, 17, "")) if is_breaking else None,
        liveness=_read_liveness(optional_field(holder, 18, [0, 0, 0, 0])) if liveness else None,
        names=tuple(holder[6] or ()),
        held_for=_seconds_between(holder[4], clock),
        expires_in=_seconds_between(clock, holder[8]) if holder[8] else None,
        ended=enum_name(END_REASONS, holder[9]) if holder[9] else None,
        retained=enum_name(END_REASONS, retained) if retained else None,
    )


def _read_waiter(waiter: Fields, clock: int, liveness: bool) -> Waiter:
    client = read_metadata(waiter[8])
    return Waiter(
        identity=client.identity,
        host=client.host,
        pid=client.pid,
        program=client.program,
        account=optional_field(waiter, 11, ""),
        trace_id=client.trace_id,
        names=tuple(waiter[6] or ()),
        mode=enum_name(MODES, waiter[3]),
        value=waiter[7] or b"",
        priority=optional_field(waiter, 9, 0),
        count=optional_field(waiter, 10, 0),
        waiting_for=_seconds_between(waiter[4], clock),
        expires_in=None if waiter[5] == wire.FOREVER else _seconds_between(clock, waiter[5]),
        liveness=_read_liveness(optional_field(waiter, 12, [0, 0, 0, 0])) if liveness else None,
        session_index=waiter[0][1],
        seq=waiter[1],
    )


def _seconds_between(start: int, end: int) -> float:
    return max(end - start, 0) / wire.SECOND


def _read_liveness(fields: Fields) -> Liveness:
    return Liveness(enum_name(LIVENESS_STATES, fields[0]), *(duration / wire.SECOND for duration in fields[1:4]))
