"""What the cluster tells of locks."""

from __future__ import annotations

import contextlib
from dataclasses import dataclass
from typing import Literal, TypeVar

from . import wire
from .wire import Fields

T = TypeVar("T")

Mode = Literal["unknown", "exclusive", "shared", "slot"]
How = Literal["unknown", "released", "closed", "expired", "broken", "handed on", "forgotten"]
Validity = Literal["unknown", "valid", "stale", "free"]
Kind = Literal["current", "granted", "ended", "waiting", "gave-up", "value", "breaking", "slots", "resync"]

MODES: tuple[Mode, ...] = ("unknown", "exclusive", "shared", "slot")
HOWS: tuple[How, ...] = ("unknown", "released", "closed", "expired", "broken", "handed on", "forgotten")
VALIDITIES: tuple[Validity, ...] = ("unknown", "valid", "stale", "free")
KINDS: tuple[Kind, ...] = ("current", "granted", "ended", "waiting", "gave-up", "value", "breaking", "slots")


@dataclass(frozen=True)
class TokenCheck:
    """What a token is worth. It is true only if the token is valid."""

    validity: Validity  # stale: others hold the lock; free: nobody does
    newest: int
    floor: int

    def __bool__(self) -> bool:
        return self.validity == "valid"


@dataclass(frozen=True)
class Holder:
    """Who holds a lock, or leads an election."""

    token: int
    mode: Mode
    value: bytes
    identity: str
    host: str
    pid: int


@dataclass(frozen=True)
class Event:
    """Something that happened to a lock. "resync" voids all before it; the state follows, and "current" ends that."""

    kind: Kind
    revision: str  # for watch(after=...)
    name: str = ""
    current: bool = False  # nothing happened: this is part of the state
    token: int = 0
    mode: Mode = "unknown"
    value: bytes = b""
    identity: str = ""
    host: str = ""
    pid: int = 0
    how: How = "unknown"  # the hold ended
    by: str = ""  # who breaks the hold
    reason: str = ""  # of a break, or of a wait that was given up
    slots: int = 0
    more: int = 0  # holders and waiters that the state leaves out


def word(words: tuple[T, ...], number: int) -> T:
    """A later release may send numbers that have no word here."""
    return words[number if number < len(words) else 0]


def read_metadata(metadata: bytes | None) -> tuple[str, str, int, bytes]:
    """Returns identity, host, pid and trace. Other clients may put anything there."""
    with contextlib.suppress(ValueError, TypeError):
        identity, host, pid, trace = wire.unpack(metadata or b"")[:4]
        if isinstance(identity, str) and isinstance(host, str) and isinstance(pid, int):
            return identity, host, pid, trace if isinstance(trace, bytes) else b""
    return "", "", 0, b""


def read_holders(lock: Fields | None) -> list[Holder]:
    living = [holder for holder in (lock and lock[7]) or [] if not holder[9]]
    return [Holder(h[0], word(MODES, h[3]), h[10] or b"", *read_metadata(h[11])[:3]) for h in living]
