"""The messages that nodes send, as named tuples. See client/messages.md.

Trailing fields that the client does not use are not declared. A nested struct of type Fields is
decoded by the code that reads it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple, TypeVar

from .wire import Fields

M = TypeVar("M", bound="tuple[Any, ...]")


def decode(message: type[M], fields: Sequence[Any]) -> M:
    """Return a message. Extra fields are ignored. A missing required field raises TypeError."""
    named: Any = message
    return message(*fields[: len(named._fields)])


def decode_list(message: type[M], items: Sequence[Fields] | None) -> list[M]:
    return [decode(message, fields) for fields in items or ()]


# Connection messages.


class Welcome(NamedTuple):
    version: int
    cluster: bytes
    incarnation: bytes
    node: int
    boot_id: int
    clock: int
    limits: Fields
    leader: int
    nodes: list[Fields] | None


class Goodbye(NamedTuple):
    code: int
    text: str


class KeepAliveResponse(NamedTuple):
    session: Fields
    number: int
    result: int
    log_index: int
    clock: int


class Nodes(NamedTuple):
    leader: int
    nodes: list[Fields] | None


class Node(NamedTuple):
    id: int
    name: str
    address: str
    voter: bool


class DiskStalled(NamedTuple):
    text: str


class Throttle(NamedTuple):
    limit: int


class Ref(NamedTuple):
    """Identifies a session by its ID and the index of the log entry that opened it."""

    id: bytes
    log_index: int


# Responses.


class Response(NamedTuple):
    """The start of every response."""

    id: int


class HoldEnd(NamedTuple):
    how: int
    token: int


class Result(NamedTuple):
    outcome: int
    has_exit_code: bool
    exit_code: int
    message: str


class Blocker(NamedTuple):
    token: int
    trace: bytes | None
    blocked: int


class Outcome(NamedTuple):
    code: int
    token: int
    floor: int
    deadline: int
    waiters_ahead: int
    waiters_behind: int
    previous_hold: Sequence[int]
    slot: int
    cycle: list[Fields] | None
    holder: str
    previous_result: Sequence[Any]
    blocked_by: list[Fields] | None
    item: str = ""
    pool_count: int = 0

    @property
    def previous(self) -> HoldEnd:
        return decode(HoldEnd, self.previous_hold)


_OUTCOME_SIZE = len(Outcome._fields)


def bare_outcome(code: int, token: int, floor: int) -> Outcome:
    """Return an outcome whose other fields have their zero values."""
    return Outcome(code, token, floor, 0, 0, 0, HoldEnd(0, 0), 0, None, "", Result(0, False, 0, ""), None)


class Reply(NamedTuple):
    id: int
    log_index: int
    clock: int
    outcome: Outcome


def decode_reply(fields: Fields) -> Reply:
    """Like decode, but faster."""
    request_id, log_index, clock, outcome = fields[:4]
    if len(outcome) < _OUTCOME_SIZE:
        return Reply(request_id, log_index, clock, decode(Outcome, outcome))  # it applies the defaults
    return tuple.__new__(Reply, (request_id, log_index, clock, tuple.__new__(Outcome, outcome[:_OUTCOME_SIZE])))


class Failure(NamedTuple):
    id: int
    code: int
    no_effect: bool
    retry_after: int
    text: str


class TokensReply(NamedTuple):
    id: int
    log_index: int
    clock: int
    checks: list[Fields] | None


class Check(NamedTuple):
    validity: int
    newest: int
    floor: int


class LockReply(NamedTuple):
    id: int
    log_index: int
    clock: int
    age: int
    found: bool
    lock: Fields


class Lock(NamedTuple):
    name: str
    limit: int
    holder_count: int
    waiter_count: int
    floor: int
    newest_token: int
    previous_hold: Fields
    holders: list[Fields] | None
    waiters: list[Fields] | None
    limit_overridden: bool
    previous_result: Sequence[Any]


class Liveness(NamedTuple):
    state: int
    keepalive_age: int
    disconnected_for: int
    expires_in: int


class Holder(NamedTuple):
    token: int
    session: Fields
    owner: int
    mode: int
    granted_at: int
    levels: int
    names: list[str] | None
    lease: bytes
    expires_at: int
    end_reason: int
    value: bytes | None
    metadata: bytes | None
    slots: list[int] | None
    broken_by: str
    reason: str
    break_deadline: int
    account: str
    operator_account: str
    liveness: Sequence[int]
    retained: int
    is_key: bool
    restored: bool
    result: Sequence[Any]
    worked: int = 0
    shards: int = 0


class Waiter(NamedTuple):
    session: Fields
    seq: int
    owner: int
    mode: int
    queued_at: int
    deadline: int
    names: list[str] | None
    value: bytes | None
    metadata: bytes | None
    priority: int
    slot_count: int
    account: str
    liveness: Sequence[int]


class ListReply(NamedTuple):
    id: int
    log_index: int
    clock: int
    age: int
    more: bool
    locks: list[Fields] | None
    next: str


class Summary(NamedTuple):
    name: str
    limit: int
    holder_count: int
    waiter_count: int
    newest_token: int


# Events.


class WaitOver(NamedTuple):
    session: Fields
    seq: int
    log_index: int
    clock: int
    outcome: Fields


class Revoked(NamedTuple):
    session: Fields
    name: str
    token: int
    end_reason: int
    log_index: int
    clock: int
    pending: bool
    grace: int
    operator: str
    reason: str
    operator_account: str


class SessionEnded(NamedTuple):
    session: Fields
    end_reason: int
    log_index: int
    clock: int


class Nominated(NamedTuple):
    session: Fields
    seq: int
    name: str
    log_index: int
    clock: int


class SuccessorReady(NamedTuple):
    session: Fields
    name: str
    token: int
    log_index: int
    clock: int


class Resync(NamedTuple):
    reason: int
    log_index: int


class Changed(NamedTuple):
    kind: int
    log_index: int
    position: int
    clock: int
    name: str
    session: Fields
    owner: int
    mode: int
    started_at: int
    token: int
    seq: int
    end_reason: int
    code: int
    value: bytes | None
    metadata: bytes | None
    slots: int
    operator: str
    reason: str
    break_deadline: int
    omitted: int
    account: str
    operator_account: str
