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

    It also has the attributes program, account, trace_id, breaking and liveness.
    """

    token: int
    mode: Mode
    value: bytes
    identity: str
    host: str
    pid: int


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


def read_holders(lock: Fields | None, liveness: bool) -> list[Holder]:
    return [_read_holder(holder, liveness) for holder in (lock and lock[7]) or [] if not holder[9]]


def _read_holder(holder: Fields, liveness: bool) -> Holder:
    client = read_metadata(holder[11])
    is_breaking = optional_field(holder, 15, 0) != 0
    return with_details(
        Holder(holder[0], enum_name(MODES, holder[3]), holder[10] or b"", client.identity, client.host, client.pid),
        program=client.program,
        account=optional_field(holder, 16, ""),
        trace_id=client.trace_id,
        breaking=Broken(holder[13], holder[14], optional_field(holder, 17, "")) if is_breaking else None,
        liveness=_read_liveness(optional_field(holder, 18, [0, 0, 0, 0])) if liveness else None,
    )


def _read_liveness(fields: Fields) -> Liveness:
    return Liveness(enum_name(LIVENESS_STATES, fields[0]), *(duration / wire.SECOND for duration in fields[1:4]))
