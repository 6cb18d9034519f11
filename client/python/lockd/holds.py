"""The hold types that Session returns."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from ._messages import Outcome, decode
from ._result import read_result
from .errors import Lost as Lost
from .wire import SECOND, now


class Hold:
    """One or more locks held by a Session.

    The hold is valid while Session.valid() is positive and revoked is None. An operator's break
    sets revoked and does not end the session.
    """

    def __init__(self, names: Sequence[str], outcome: Sequence[Any]) -> None:
        granted = decode(Outcome, outcome)
        self.names = names
        self.token = granted.token
        self.floor = granted.floor
        self.behind = granted.waiters_behind  # number of requests still waiting at the time of the grant
        self.previous_end_reason = granted.previous.how
        self.previous_token = granted.previous.token
        self.previous_result = read_result(granted.previous_result, granted.previous.how)
        self.revoked: int | None = None  # the end reason, if the hold was revoked

        # Deprecated aliases.
        self.how_previous = self.previous_end_reason
        self.token_previous = self.previous_token


class Lease(Hold):
    """A hold with its own TTL that outlives its Session."""

    def __init__(self, names: Sequence[str], outcome: Sequence[Any], lease: bytes) -> None:
        super().__init__(names, outcome)
        self.id = lease
        self.until = 0  # validity deadline on the wire.now() clock

    def valid(self) -> float:
        """Return the remaining validity in seconds, assuming no renewal or takeover."""
        return max(self.until - now(), 0) / SECOND
