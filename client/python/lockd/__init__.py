"""Distributed locks, leases and leader election with lockd.

    with lockd.Client() as client, client.lock("jobs/nightly") as lock:
        settle(lock.token)

AsyncClient is the same for asyncio.
"""

from ._async import Acquiring, AsyncClient, AsyncLeasedLock, AsyncLock, AsyncWatch
from ._base import LockOptions
from ._blocking import Client, LeasedLock, Lock, Watch
from ._views import Event, Holder, TokenCheck
from .errors import (
    Broken,
    Closed,
    Deadlock,
    Error,
    Forbidden,
    Invalid,
    Lost,
    NotAcquired,
    NotHeld,
    Refused,
    Unauthenticated,
    Unavailable,
    WrongKind,
)
from .holds import Hold, Lease
from .session import Session
from .wire import BROKEN, CLOSED, EXCLUSIVE, EXPIRED, FREE, HANDED_ON, RELEASED, SHARED, SLOT, STALE, VALID

__all__ = [
    "BROKEN",
    "CLOSED",
    "EXCLUSIVE",
    "EXPIRED",
    "FREE",
    "HANDED_ON",
    "RELEASED",
    "SHARED",
    "SLOT",
    "STALE",
    "VALID",
    "Acquiring",
    "AsyncClient",
    "AsyncLeasedLock",
    "AsyncLock",
    "AsyncWatch",
    "Broken",
    "Client",
    "Closed",
    "Deadlock",
    "Error",
    "Event",
    "Forbidden",
    "Hold",
    "Holder",
    "Invalid",
    "Lease",
    "LeasedLock",
    "Lock",
    "LockOptions",
    "Lost",
    "NotAcquired",
    "NotHeld",
    "Refused",
    "Session",
    "TokenCheck",
    "Unauthenticated",
    "Unavailable",
    "Watch",
    "WrongKind",
]
