"""What a Session holds."""

from __future__ import annotations

from collections.abc import Sequence

from .errors import Lost as Lost
from .wire import SECOND, Fields, now


class Hold:
    """A lock, or several, that a Session holds."""

    def __init__(self, names: Sequence[str], outcome: Fields) -> None:
        self.names = names
        self.token: int = outcome[1]
        self.floor: int = outcome[2]
        self.behind: int = outcome[5]
        self.how_previous: int = outcome[6][0]
        self.token_previous: int = outcome[6][1]
        self.revoked: int | None = None  # how somebody else ended it


class Lease(Hold):
    """A hold with a time of its own, which outlives its Session."""

    def __init__(self, names: Sequence[str], outcome: Fields, lease: bytes) -> None:
        super().__init__(names, outcome)
        self.id = lease
        self.until = 0  # by wire.now()

    def valid(self) -> float:
        """How many seconds longer it is held, if it is not renewed and not taken over."""
        return max(self.until - now(), 0) / SECOND
