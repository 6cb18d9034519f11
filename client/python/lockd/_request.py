"""What a caller asks for."""

from __future__ import annotations

from dataclasses import dataclass, field

from . import wire
from ._grant import Grant
from .errors import Refused, invalid, refusal
from .wire import Fields

_SLOT_FIELD = 7  # of an outcome; nodes that ignore count and priority do not send it


def to_bytes(value: str | bytes) -> bytes:
    return value.encode() if isinstance(value, str) else value


def wait_nanoseconds(wait: float | None) -> int:
    return wire.FOREVER if wait is None else wire.nanoseconds("wait", wait)


def lease_nanoseconds(ttl: float) -> int:
    if span := wire.nanoseconds("ttl", ttl):
        return span
    raise invalid("the ttl of a lease must be above 0")


@dataclass(frozen=True)
class Request:
    """The fields of an Acquire. Times are nanoseconds."""

    names: tuple[str, ...]
    mode: int = wire.EXCLUSIVE
    limit: int = 0
    wait: int = wire.FOREVER
    owner: int = 0  # 0: a new one
    reentrant: bool = False
    delay: int = 0
    lease: bytes = wire.NOBODY
    lease_ttl: int = 0
    value: bytes = b""
    metadata: bytes | None = None
    priority: int = 0
    count: int = 0
    parent: int = 0
    ancestors: tuple[Grant, ...] = ()  # the parent and the holds that enclose it, innermost first
    made: int = field(default_factory=wire.now)

    def fields(self) -> Fields:
        """Returns them with what is left of the wait."""
        wait = self.wait if self.wait in (0, wire.FOREVER) else max(self.made + self.wait - wire.now(), 1)
        return [
            *(self.names, self.mode, self.limit, wait, self.owner, self.reentrant, self.delay),
            *(self.lease, self.lease_ttl, self.value, self.metadata, self.priority, self.count, self.parent),
        ]

    def ignored(self, outcome: Fields) -> Refused | None:
        """Returns an error if a node granted or queued the request but ignored part of it.

        The parent is exempt: it only enables deadlock detection, and does not affect the grant.
        """
        if outcome[0] not in (wire.GRANTED, wire.REENTERED, wire.QUEUED):
            return None
        old_node = len(outcome) <= _SLOT_FIELD
        if self.count > 1 and (old_node or (outcome[0] == wire.GRANTED and not outcome[_SLOT_FIELD])):
            option = "count"
        elif self.priority and old_node:
            option = "priority"
        else:
            return None
        return refusal(wire.UNSUPPORTED, f"{self.names[0]}: the node does not support {option}: upgrade it")
