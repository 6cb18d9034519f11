"""Handles a request for a lock that a block of its own caller holds."""

from __future__ import annotations

from . import wire
from ._grant import Grant
from ._request import Request
from .errors import Error, Yielded, error_for_code


def enclosing_holds(request: Request, client: object) -> list[Grant]:
    """Return the client's holds of the requested names whose blocks enclose the request."""
    return [
        grant
        for grant in (request.origin.enclosing if request.origin else ())
        if grant.client is client and not set(grant.names).isdisjoint(request.names) and _is_held(grant)
    ]


def reenter(request: Request, client: object) -> None:
    """Make the blocks of the caller's own thread or task the ancestors of a reentrant request.

    Child tasks must not re-enter, because several of them can run at once.
    """
    if request.infers_parent and request.origin:
        for grant in reversed(enclosing_holds(request, client)):
            if grant in request.origin.own:
                request.ancestors += tuple(each for each in (grant, *grant.ancestors) if each not in request.ancestors)
                request.parent = request.parent or grant.token


def self_wait_error(request: Request, client: object) -> Error | None:
    """Return the error of a request that would wait for an enclosing block forever."""
    if not request.wait or not (origin := request.origin):  # the cluster answers a try at once
        return None
    reentered = {grant.token for grant in request.ancestors if request.reentrant and grant.lease == wire.NO_ID}
    held = [grant for grant in enclosing_holds(request, client) if origin.is_awaited_by(grant)]
    if not conflicts(request, [grant for grant in held if grant.token not in reentered]):
        return None
    return error_for_code(wire.ALREADY_HELD, f"{', '.join(request.names)}: already held by the caller's own block")


def conflicts(request: Request, held: list[Grant]) -> bool:
    """Return whether the request cannot be granted while these holds last."""
    if request.mode != wire.SLOT:  # the cluster rejects a request for another kind of lock
        return any(grant.mode != wire.SLOT and wire.EXCLUSIVE in (grant.mode, request.mode) for grant in held)
    slots = [grant for grant in held if grant.mode == wire.SLOT]
    taken = max((sum(grant.count or 1 for grant in slots if name in grant.names) for name in request.names), default=0)
    return taken + (request.count or 1) > request.limit


def _is_held(grant: Grant) -> bool:
    """Return whether only the release ends the hold in the cluster."""
    error = grant.shared_error()
    return grant.is_running() and (error is None or isinstance(error, Yielded))
