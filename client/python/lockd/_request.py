"""The parameters of an Acquire request."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from . import wire
from ._durations import Duration
from ._grant import Grant, earliest_due
from ._messages import Outcome
from ._nesting import Origin
from ._run import Run
from .errors import invalid
from .wire import Fields

_MAX_DURATION = 30 * 86400 * wire.SECOND  # of a wait, a lease, a delay or a minimum hold


# Called in the worker thread when a request is nominated. It must not block. Its argument reports
# that the request is ready, and can be called from any thread.
NominationHandler = Callable[[Callable[[], None]], None]


def ready_at_once(ready: Callable[[], None]) -> None:
    ready()


def wait_nanoseconds(wait: Duration | None) -> int:
    return wire.FOREVER if wait is None or wait is True else _limited_nanoseconds("wait", wait)


def lease_nanoseconds(ttl: Duration) -> int:
    if duration := _limited_nanoseconds("ttl", ttl):
        return duration
    raise invalid("lease ttl must be positive")


def delay_nanoseconds(after: Duration | None) -> int:
    return 0 if after is None else _limited_nanoseconds("after", after)


def min_hold_nanoseconds(at_least: Duration | None) -> int:
    if at_least is None:
        return 0
    if duration := _limited_nanoseconds("at_least", at_least):
        return duration
    raise invalid("at_least must be positive")


def _limited_nanoseconds(what: str, value: Duration) -> int:
    if (duration := wire.nanoseconds(what, value)) > _MAX_DURATION:
        raise invalid(f"invalid {what} {value}: must be at most 30 days (numbers are seconds)")
    return duration


class Place:
    """Identifies a request, of which the engine can make several attempts and copies."""

    queued_in: object = None  # the last session in which the cluster has queued it
    is_embargoed = False  # it was queued during the embargo after a restore


@dataclass
class Request:
    """The fields of an Acquire request. Durations are in nanoseconds."""

    names: tuple[str, ...]
    mode: int = wire.EXCLUSIVE
    limit: int = 0
    wait: int = wire.FOREVER
    owner: int = 0  # 0 means generate a new owner ID
    reentrant: bool = False
    infers_parent: bool = False  # whether it is reentrant and has no parent option, not even None
    delay: int = 0
    lease: bytes = wire.NO_ID
    lease_ttl: int = 0
    value: bytes = b""
    metadata: bytes | None = None
    priority: int = 0
    count: int = 0
    parent: int = 0
    min_hold: int = 0
    options: tuple[Fields, ...] = ()
    run: Run | None = None  # set if it has a schedule
    at_most: int = 0
    standby: bool = False  # whether this is a run_once call that may wait
    candidate: bool = False  # whether the request campaigns in an election, or is that of a member
    for_pool: bool = False  # whether the name is that of a pool
    background_release: bool = False
    # The parent and its enclosing holds, innermost first.
    ancestors: tuple[Grant, ...] = ()
    on_nominated: NominationHandler = ready_at_once
    timeout: float | None = None  # the limit on the whole call, in seconds
    own_due: int = wire.FOREVER  # the deadline option
    limited_by: tuple[Grant, ...] = ()  # the holds whose deadlines it inherits
    origin: Origin | None = None
    place: Place = field(default_factory=Place)
    created_at: int = field(default_factory=wire.now)

    @property
    def due(self) -> int:
        """The deadline of the wait. It moves if an enclosing block ends."""
        return earliest_due(self.own_due, self.limited_by) if self.limited_by else self.own_due

    def is_ordinary(self) -> bool:
        """Return whether one command does the whole job, with nothing to check or to clean up."""
        needs_more = self.ancestors or self.lease_ttl or self.min_hold or self.at_most
        return bool(self.names) and not needs_more

    def may_overtake(self) -> bool:
        """Return whether the request may be sent before earlier releases are confirmed.

        Neither its grant nor its position in a queue may depend on their order.
        """
        may_reenter = self.reentrant and any(set(grant.names) & set(self.names) for grant in self.ancestors)
        is_plain = self.mode == wire.EXCLUSIVE and self.wait in (0, wire.FOREVER) and not self.priority
        return is_plain and not (self.lease_ttl or self.min_hold or self.run or self.for_pool or may_reenter)

    def lacks_item(self, grant: Outcome) -> bool:
        """Return whether a pool has repeated the grant of an item whose hold has since ended."""
        return self.for_pool and self.mode == wire.EXCLUSIVE and not grant.item

    def fields(self) -> Fields:
        """Return the wire fields, with the wait time reduced by the time since the call."""
        wait = self.wait if self.wait in (0, wire.FOREVER) else max(self.created_at + self.wait - wire.now(), 1)
        fields = [
            self.names, self.mode, self.limit, wait, self.owner, self.reentrant, self.delay,
            self.lease, self.lease_ttl, self.value, self.metadata, self.priority, self.count, self.parent,
            self.min_hold,
        ]  # fmt: skip
        return [*fields, self.options] if self.options else fields
