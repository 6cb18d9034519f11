"""Stores the revocations of a session, which can arrive before the grants that they revoke."""

from __future__ import annotations

from ._grant import Deadline
from ._holds import Holds
from .errors import Broken

# The number of revocations stored in addition to one for each hold and each pending request.
SPARE_CAPACITY = 1024


class Revocations:
    """Maps tokens to the deadlines at which their holders must stop.

    To bound the size, the lowest tokens are evicted. If a grant arrives later and its token is not
    above the highest evicted token, it counts as revoked. An eviction therefore never leaves a
    revoked hold valid.
    """

    def __init__(self) -> None:
        self._deadlines: dict[int, Deadline] = {}
        self._highest_evicted = 0

    def add(self, token: int, deadline: Deadline) -> None:
        """Store the deadline, unless the token already has an earlier one."""
        if token not in self._deadlines or deadline.until < self._deadlines[token].until:
            self._deadlines[token] = deadline

    def trim(self, grants: Holds, pending: int) -> None:
        """Evict old revocations, except those of existing grants."""
        if len(self._deadlines) <= len(grants) + pending + SPARE_CAPACITY:
            return
        unclaimed = sorted(token for token in self._deadlines if not grants.with_token(token))
        for token in unclaimed[: -(pending + SPARE_CAPACITY // 2)]:
            del self._deadlines[token]
            self._highest_evicted = max(self._highest_evicted, token)

    def find(self, token: int, grants: Holds) -> Deadline | None:
        """Return the revocation deadline of a new grant, which may re-enter an existing grant."""
        if token in self._deadlines:
            return self._deadlines[token]
        if token <= self._highest_evicted and not grants.with_token(token):
            return Deadline(0, Broken("", "the grant arrived after too many revocations"))
        return None
