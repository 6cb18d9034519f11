"""Client for lockd, a service for distributed locks, leases and leader election.

    with lockd.Client() as client, client.lock("jobs/nightly") as lock:
        settle(lock.token)

AsyncClient provides the same API for asyncio, and lockd.testing runs a node for tests.

PYTEST_DONT_REWRITE (prevents a warning if the package is imported before pytest loads its plugin)
"""

from ._async import AsyncClient, AsyncLeasedLock, AsyncLock, AsyncWatch, PendingLock
from ._blocking import Client, LeasedLock, Lock, Watch
from ._durations import Duration
from ._options import LockOptions
from ._result import Outcome, Result
from ._run_once import current_lock, run_once
from ._schedule import Schedule
from ._views import EndReason, Event, Holder, Liveness, LockInfo, Summary, TokenCheck, Waiter
from .errors import (
    Broken,
    Closed,
    Deadlock,
    Error,
    ErrorKind,
    Forbidden,
    Invalid,
    InvalidType,
    Lost,
    Missed,
    NoPool,
    NotAcquired,
    NotHeld,
    Rejected,
    Skipped,
    TimeLimit,
    Unauthenticated,
    Unavailable,
    Unsupported,
    WrongKind,
    Yielded,
)

__all__ = [
    "AsyncClient",
    "AsyncLeasedLock",
    "AsyncLock",
    "AsyncWatch",
    "Broken",
    "Client",
    "Closed",
    "Deadlock",
    "Duration",
    "EndReason",
    "Error",
    "ErrorKind",
    "Event",
    "Forbidden",
    "Holder",
    "Invalid",
    "InvalidType",
    "LeasedLock",
    "Liveness",
    "Lock",
    "LockInfo",
    "LockOptions",
    "Lost",
    "Missed",
    "NoPool",
    "NotAcquired",
    "NotHeld",
    "Outcome",
    "PendingLock",
    "Rejected",
    "Result",
    "Schedule",
    "Skipped",
    "Summary",
    "TimeLimit",
    "TokenCheck",
    "Unauthenticated",
    "Unavailable",
    "Unsupported",
    "Waiter",
    "Watch",
    "WrongKind",
    "Yielded",
    "current_lock",
    "run_once",
]
