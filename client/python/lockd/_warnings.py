"""Warnings about mistakes that would otherwise block a lock without any message."""

from __future__ import annotations

import asyncio
import collections
from collections.abc import Iterable

from . import wire
from ._grant import Grant
from ._log import RepeatedWarning, log
from ._nesting import Origin
from ._request import Request

_MAX_NAMES = 5  # in one message
_UNRECEIVED_DELAY = 1  # seconds; a lock that ends with its client in the meantime blocks nothing


class Warnings:
    """The rate-limited warnings of one session. Its methods must run in the worker's thread."""

    def __init__(self) -> None:
        self._self_wait = RepeatedWarning(
            "the request for %r waits for itself, because its own thread or task holds the lock "
            "(release it first, or pass parent=lock and reentrant=True)"
        )
        self._possible_self_wait = RepeatedWarning(
            "the request for %r is queued behind a hold of the same client; if that hold cannot end before the request "
            "does, it waits for itself (release the lock first, or pass parent=lock and reentrant=True)"
        )
        self._unreceived = RepeatedWarning(
            "%r was granted, but the result of its task or future was not kept, so it stays held until the client "
            "closes (if that is not intended, cancel a request that is no longer needed, or pass timeout to lock)"
        )

    def check_waits(self, queued: dict[Origin, Request], grants: Iterable[Grant]) -> None:
        """Warn if a request is queued behind a hold of its own caller."""
        handles = collections.defaultdict(list)
        for grant in grants:
            if owner := grant.handle_owner():
                for name in grant.names:
                    handles[owner, name].append(grant)
        for origin, request in queued.items():
            for name in request.names:
                blocks = [grant for grant in origin.enclosing() if name in grant.names and not grant.shared_error()]
                if _conflicts(request, [grant for grant in blocks if grant.is_run_by(origin.caller)]):
                    self._self_wait.log(name)
                elif _conflicts(request, blocks + handles[origin.caller, name]):
                    self._possible_self_wait.log(name)

    def check_dropped(self, grant: Grant) -> None:
        """Warn if a hold remains although the result of its task or future has been dropped."""

        def check() -> None:
            if not grant.shared_error():
                self._unreceived.log(grant.names[0])

        asyncio.get_running_loop().call_later(_UNRECEIVED_DELAY, check)


def _conflicts(request: Request, held: list[Grant]) -> bool:
    if request.mode == wire.SLOT:
        return sum(grant.count or 1 for grant in held) + (request.count or 1) > request.limit
    if request.mode == wire.SHARED and len(request.names) > 1:  # it may be waiting for another name
        return any(grant.mode != wire.SHARED for grant in held)
    return bool(held)  # a second reader queues only behind a writer that waits for the first


def warn_still_held(grants: Iterable[Grant]) -> None:
    """Warn that close releases these holds, if there are any."""
    if names := _list_names(grants):
        log.warning(
            "closing the client releases locks that are still held: %s (release them first, or use shutdown)",
            names,
        )


def warn_unreleased(grants: Iterable[Grant]) -> None:
    """Warn that these holds delay a shutdown, if there are any."""
    if names := _list_names(grants):
        log.warning("shutdown is waiting for locks that are not released: %s", names)


def _list_names(grants: Iterable[Grant]) -> str:
    names = sorted({grant.names[0] for grant in grants})
    more = f" and {len(names) - _MAX_NAMES} more" if len(names) > _MAX_NAMES else ""
    return ", ".join(map(repr, names[:_MAX_NAMES])) + more
