"""Releases grants that would outlive their session although no caller has received them."""

from __future__ import annotations

import hashlib

from . import wire
from ._messages import Holder, Lock, LockReply, Ref, decode, decode_list
from ._request import Request
from ._transport import Call, Transport


def retained_lease(session: Ref, token: int) -> bytes:
    """Return the ID of the lease that keeps an ended hold until its minimum hold time elapses."""
    return _fingerprint((int.from_bytes(session.id, "big") ^ token).to_bytes(16, "big"))


async def release_orphans(transport: Transport, session: Ref, request: Request, last_received: int) -> None:
    """Release a lease or minimum hold that a lost session may have been granted for the request.

    Minimum holds with tokens up to last_received are kept, because a caller may have received them
    and started its work. First close the session or cancel the request, so that nothing can be
    granted after the lookup.
    """
    name = request.names[0]
    # The last field selects the lease.
    query = [False, name, wire.MAX_ENTRIES, 0, 0, [wire.NO_ID, 0], request.lease]
    reply = decode(LockReply, await transport.request(Call(wire.GET, lambda: query)))
    for holder in decode_list(Holder, decode(Lock, reply.lock).holders):
        token = holder.token
        lease = request.lease if request.lease_ttl else retained_lease(session, token)
        # A node with access rules returns a fingerprint instead of the lease ID.
        if holder.lease in (lease, _fingerprint(lease)) and (request.lease_ttl or token > last_received):
            held = holder.names[0] if request.for_pool and holder.names else name
            await transport.request(Call(wire.RELEASE_LEASE, [held, lease, token].copy))


def _fingerprint(secret: bytes) -> bytes:
    return b"publ" + hashlib.sha256(secret).digest()[:12]
