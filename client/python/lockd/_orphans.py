"""Releases grants that would outlive their session although no caller has received them."""

from __future__ import annotations

import hashlib

from . import wire
from ._request import Request
from ._transport import Call, Transport
from .wire import Fields


def retained_lease(session: Fields, token: int) -> bytes:
    """Return the ID of the lease that keeps an ended hold until its minimum hold time elapses."""
    return _fingerprint((int.from_bytes(session[0], "big") ^ token).to_bytes(16, "big"))


async def release_orphans(transport: Transport, session: Fields, request: Request, last_received: int) -> None:
    """Release a lease or minimum hold that a lost session may have been granted for the request.

    Minimum holds with tokens up to last_received are kept, because a caller may have received them
    and started its work. The session is closed first, so nothing can be granted after the lookup.
    """
    name = request.names[0]
    await transport.request(Call(wire.CLOSE, lambda: [session]))
    # The last field selects the lease. Older nodes ignore it and return other holders too.
    query = [False, name, wire.MAX_ENTRIES, 0, 0, [wire.NO_ID, 0], request.lease]
    lock = (await transport.request(Call(wire.GET, lambda: query)))[5]
    for holder in lock[7] or []:
        token = holder[0]
        lease = request.lease if request.lease_ttl else retained_lease(session, token)
        # A node with access rules returns a fingerprint instead of the lease ID.
        if holder[7] in (lease, _fingerprint(lease)) and (request.lease_ttl or token > last_received):
            await transport.request(Call(wire.RELEASE_LEASE, [name, lease, token].copy))


def _fingerprint(secret: bytes) -> bytes:
    return b"publ" + hashlib.sha256(secret).digest()[:12]
