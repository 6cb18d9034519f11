"""Warnings about mistakes that would otherwise block a lock without any message."""

from __future__ import annotations

import asyncio
import collections
from collections.abc import Collection, Iterable

from . import _clock, wire
from ._grant import Grant
from ._log import RepeatedWarning, log
from ._own_holds import conflicts
from ._request import Place, Request

_MAX_NAMES = 5  # in one message
_PAUSE_PER_HOLD = 0.001  # seconds between checks, which keeps their share of the CPU constant
_UNRECEIVED_DELAY = 1  # seconds; a lock that ends with its client in the meantime blocks nothing


class Warnings:
    """The rate-limited warnings of one session. Its methods must run in the worker's thread."""

    def __init__(self) -> None:
        self.new_waits: dict[Place, Request] = {}  # the queued requests that have not been checked
        self._next_check = 0.0
        self._possible_self_wait = RepeatedWarning(
            "the request for %r is queued behind a hold of the same client; if that hold cannot end before the request "
            "does, it waits for itself (release the lock first, or pass parent=lock and reentrant=True)"
        )
        self._unreceived = RepeatedWarning(
            "%r was granted, but the result of its task or future was not kept, so it stays held until the client "
            "closes (if that is not intended, cancel a request that is no longer needed, or pass timeout to lock)"
        )

    def check_waits(self, grants: Collection[Grant]) -> None:
        """Warn if a request is queued behind a hold that may belong to its own caller."""
        if not self.new_waits or _clock.monotonic() < self._next_check:
            return
        self._next_check = _clock.monotonic() + len(grants) * _PAUSE_PER_HOLD
        requests, self.new_waits = self.new_waits.values(), {}
        handles = collections.defaultdict(list)
        for grant in grants:
            if owner := grant.handle_owner():
                for name in grant.names:
                    handles[owner, name].append(grant)
        for request in requests:
            if origin := request.origin:
                for name in request.names:
                    blocks = {grant for grant in origin.entered if name in grant.names and not grant.shared_error()}
                    if _is_queued_behind(request, list(blocks) + handles[origin.caller, name]):
                        self._possible_self_wait.log(name)

    def check_dropped(self, grant: Grant) -> None:
        """Warn if a hold remains although the result of its task or future has been dropped."""

        def check() -> None:
            if not grant.shared_error():
                self._unreceived.log(grant.names[0])

        asyncio.get_running_loop().call_later(_UNRECEIVED_DELAY, check)


def _is_queued_behind(request: Request, held: list[Grant]) -> bool:
    if request.mode == wire.SHARED and len(request.names) == 1:
        return bool(held)  # a second reader queues only behind a writer that waits for the first
    return conflicts(request, held)


def warn_unreleased(grants: Iterable[Grant]) -> None:
    """Warn that these holds delay a shutdown, if there are any."""
    if names := _list_names(grants):
        log.warning("shutdown is waiting for locks that are not released: %s", names)


def warn_still_held(grants: Iterable[Grant]) -> None:
    """Warn that these handles outlast their client, if there are any."""
    if names := _list_names(grants):
        log.warning(
            "the client is closed, but these locks are still held until they are released, the process exits or the "
            "TTL passes: %s",
            names,
        )


def _list_names(grants: Iterable[Grant]) -> str:
    names = sorted({grant.names[0] for grant in grants})
    more = f" and {len(names) - _MAX_NAMES} more" if len(names) > _MAX_NAMES else ""
    return ", ".join(map(repr, names[:_MAX_NAMES])) + more
