"""The grants of a session."""

from __future__ import annotations

from collections.abc import Collection

from ._grant import Grant


class Holds(set[Grant]):
    """A set of grants with an index by token. Only add and discard may change it.

    A call that is repeated, or that overlaps an identical one, has no further effect.
    """

    def __init__(self) -> None:
        super().__init__()
        self._levels: dict[int, set[Grant]] = {}  # a re-entry shares the token of its hold

    def add(self, grant: Grant) -> None:
        self._levels.setdefault(grant.token, set()).add(grant)
        set.add(self, grant)

    def discard(self, grant: Grant) -> None:  # type: ignore[override]
        set.discard(self, grant)
        if (levels := self._levels.get(grant.token)) is not None:
            levels.discard(grant)
            if not levels:
                self._levels.pop(grant.token, None)

    def with_token(self, token: int) -> Collection[Grant]:
        return self._levels.get(token, ())
