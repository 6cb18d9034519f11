"""Result types for queries and watches, and functions that decode them."""

from __future__ import annotations

import contextlib
from dataclasses import dataclass
from typing import Literal, TypeVar

from . import wire
from .wire import Fields

T = TypeVar("T")

Mode = Literal["unknown", "exclusive", "shared", "slot"]
EndReason = Literal["unknown", "released", "closed", "expired", "broken", "handed on", "forgotten"]
Validity = Literal["unknown", "valid", "stale", "free"]
Kind = Literal["current", "granted", "ended", "waiting", "gave-up", "value", "breaking", "slots", "resync"]

MODES: tuple[Mode, ...] = ("unknown", "exclusive", "shared", "slot")
END_REASONS: tuple[EndReason, ...] = ("unknown", "released", "closed", "expired", "broken", "handed on", "forgotten")
VALIDITIES: tuple[Validity, ...] = ("unknown", "valid", "stale", "free")
KINDS: tuple[Kind, ...] = ("current", "granted", "ended", "waiting", "gave-up", "value", "breaking", "slots")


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
class Holder:
    """The holder of a lock, or the leader of an election."""

    token: int
    mode: Mode
    value: bytes
    identity: str
    host: str
    pid: int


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


def enum_name(names: tuple[T, ...], value: int) -> T:
    """Return the name of an enum value. Values from newer versions map to the first name."""
    return names[value if value < len(names) else 0]


def read_metadata(metadata: bytes | None) -> tuple[str, str, int, bytes]:
    """Return the identity, host, PID and trace context from a holder's metadata.

    Other clients may store arbitrary bytes, so malformed metadata yields empty values.
    """
    with contextlib.suppress(ValueError, TypeError):
        identity, host, pid, trace = wire.unpack(metadata or b"")[:4]
        if isinstance(identity, str) and isinstance(host, str) and isinstance(pid, int):
            return identity, host, pid, trace if isinstance(trace, bytes) else b""
    return "", "", 0, b""


def read_holders(lock: Fields | None) -> list[Holder]:
    active = [holder for holder in (lock and lock[7]) or [] if not holder[9]]
    return [Holder(h[0], enum_name(MODES, h[3]), h[10] or b"", *read_metadata(h[11])[:3]) for h in active]
