"""What a caller asks for."""

from __future__ import annotations

from dataclasses import dataclass, field

from . import wire
from .errors import invalid
from .wire import Fields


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
    made: int = field(default_factory=wire.now)

    def fields(self) -> Fields:
        """Returns them with what is left of the wait."""
        wait = self.wait if self.wait in (0, wire.FOREVER) else max(self.made + self.wait - wire.now(), 1)
        return [
            *(self.names, self.mode, self.limit, wait, self.owner, self.reentrant, self.delay),
            *(self.lease, self.lease_ttl, self.value, self.metadata, self.priority, self.count, self.parent),
        ]
