"""Tracks the leases of a client, so that all Grant objects for one lease end together."""

from __future__ import annotations

import contextlib
import weakref
from collections.abc import Iterator

from . import wire
from ._grant import Grant
from ._transport import Call
from .errors import Error, error_for_code


class LeaseRegistry:
    """Tracks leases by weak reference.

    A program may drop a lease without releasing it, for example if another process will release it.
    """

    def __init__(self) -> None:
        # Each set lives as long as one of its grants does. A lease has one token.
        self._by_lease: weakref.WeakValueDictionary[bytes, weakref.WeakSet[Grant]] = weakref.WeakValueDictionary()
        self._by_token: weakref.WeakValueDictionary[int, weakref.WeakSet[Grant]] = weakref.WeakValueDictionary()
        self._ending: dict[bytes, int] = {}  # the number of pending releases and takeovers of each lease
        # The leases that an unanswered release or takeover can still end at any time.
        self._in_doubt: set[bytes] = set()
        # Pending renewals that do not overlap a release or takeover.
        self._renewing: dict[bytes, set[object]] = {}

    @property
    def has_pending_end(self) -> bool:
        return bool(self._ending)

    def add(self, grant: Grant) -> None:
        grant.has_lock_delay |= any(other.has_lock_delay for other in self.handles(grant.lease))
        grant.handles = self._by_lease.setdefault(grant.lease, weakref.WeakSet())
        grant.handles.add(grant)
        self._by_token[grant.token] = grant.handles

    def handles(self, lease: bytes) -> list[Grant]:
        """Return the grants that refer to a lease."""
        return list(self._by_lease.get(lease, ()))

    def find(self, lease: bytes, token: int) -> Grant | None:
        return next((grant for grant in self.handles(lease) if grant.token == token), None)

    def end(self, lease: bytes, error: Error) -> None:
        for grant in self.handles(lease):
            grant.end(error)

    def end_token(self, token: int, error: Error) -> None:
        for grant in list(self._by_token.get(token, ())):
            grant.end(error)

    def end_all(self, error: Error) -> None:
        for lease in list(self._by_lease):
            self.end(lease, error)

    @contextlib.contextmanager
    def ending(self, lease: bytes, call: Call | None = None) -> Iterator[None]:
        """Wrap a release or takeover request.

        The lease ends locally before the request is sent, because the response may be lost.
        """
        for grant in self.handles(lease):
            grant.end_by_release()
        self._renewing.pop(lease, set()).clear()
        self._ending[lease] = self._ending.get(lease, 0) + 1
        try:
            yield
        except BaseException:
            if call and call.attempts:
                self._in_doubt.add(lease)
            raise
        finally:
            self._ending[lease] -= 1
            if not self._ending[lease]:
                del self._ending[lease]

    @contextlib.contextmanager
    def renewing(self, name: str, lease: bytes) -> Iterator[None]:
        """Wrap a renewal. Raises NotHeld if a release or takeover overlaps it."""
        if lease in self._in_doubt:
            raise error_for_code(wire.GONE, f"{name}: an unanswered release or takeover may still end the lease")
        key, renewals = object(), self._renewing.setdefault(lease, set())
        if lease not in self._ending:
            renewals.add(key)
        try:
            yield
            if key not in renewals:
                raise error_for_code(wire.GONE, f"{name}: released or taken over during the renewal")
        finally:
            renewals.discard(key)
            if not renewals and self._renewing.get(lease) is renewals:
                del self._renewing[lease]
