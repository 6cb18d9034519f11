"""The reads of the client, as requests and the functions that decode their responses."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Sequence
from typing import Generic, TypeVar

from . import _messages, wire
from ._messages import decode, decode_list
from ._views import VALIDITIES, Holder, LockInfo, TokenCheck, enum_name, read_lock_info
from .wire import Fields

T = TypeVar("T")


class Query(Generic[T]):
    """A request without an effect."""

    def __init__(self, kind: int, fields: Fields, read: Callable[[Fields], T]) -> None:
        self.kind, self.fields, self.read = kind, fields, read


def check(*tokens: tuple[str, int]) -> Query[list[TokenCheck]]:
    return Query(wire.CHECK_TOKENS, [tokens], _read_checks)


def valid_tokens(name: str, tokens: Sequence[int]) -> Query[list[int]]:
    """Return the query for up to wire.MAX_TOKENS tokens."""
    fields = [[(name, token) for token in tokens]]
    return Query(wire.CHECK_TOKENS, fields, lambda response: list(itertools.compress(tokens, _read_checks(response))))


def get(name: str, limit: int, lease: bytes = wire.NO_ID) -> Query[_messages.Lock | None]:
    def read(response: Fields) -> _messages.Lock | None:
        reply = decode(_messages.LockReply, response)
        return decode(_messages.Lock, reply.lock) if reply.found else None

    return Query(wire.GET, _get_fields(name, limit, lease=lease), read)


def lock_info(name: str, limit: int, liveness: bool = False, stale: bool = False) -> Query[LockInfo | None]:
    fields = _get_fields(name, limit, liveness, stale)
    return Query(wire.GET, fields, lambda response: read_lock_info(response, liveness))


def holders(name: str, liveness: bool) -> Query[list[Holder]]:
    def read(response: Fields) -> list[Holder]:
        info = read_lock_info(response, liveness)
        return [holder for holder in info.holders if not holder.ended] if info else []

    return Query(wire.GET, _get_fields(name, wire.MAX_ENTRIES, liveness, waiters=False), read)


def _read_checks(response: Fields) -> list[TokenCheck]:
    checks = decode_list(_messages.Check, decode(_messages.TokensReply, response).checks)
    return [TokenCheck(enum_name(VALIDITIES, check.validity), check.newest, check.floor) for check in checks]


def _get_fields(
    name: str, limit: int, liveness: bool = False, stale: bool = False, lease: bytes = wire.NO_ID, waiters: bool = True
) -> Fields:
    return [stale, name, limit, 0, 0, [wire.NO_ID, 0], lease, liveness, not waiters]
