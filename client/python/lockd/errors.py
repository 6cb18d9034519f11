"""Exceptions raised by the client."""

from typing import Literal

ErrorKind = Literal["busy", "lost", "unavailable", "invalid"]

_OUTCOMES = {
    5: "held",
    6: "timed out",
    7: "cancelled",
    8: "not held",
    9: "gone",
    10: "already held",
    11: "wrong kind",
    12: "session unknown",
    13: "stale",
    14: "window full",
    15: "invalid",
    16: "the cluster was restored and grants no locks until lockd cluster end-wait is run or its embargo ends",
    17: "too many holds",
    18: "too many waits",
    19: "too many waiters",
    20: "too many requests from this session for the lock",
    22: "deadlock",
    23: "being broken",
    27: "skipped, because another run has succeeded",
    28: "the job has failed in this period, and this call cannot retry it",
    29: "the job is blocked by other work, or by the run of another period",
    30: "this period's run has not finished",
    31: "the period has ended without a success, or this host's clock is behind",
    32: "the period has not begun, so this host's clock is ahead of the node's",
    33: "the cluster's job table is full",
    34: "no such pool",
    35: "the shard is moving",
    36: "the pool has the maximum number of members",
}
_CODES_OF_KINDS: dict[ErrorKind, tuple[int, ...]] = {
    "busy": (5, 6, 7, 22, 27, 28, 29, 30, 31, 32, 33),
    "lost": (8, 9, 12, 23),
    "invalid": (10, 11, 15, 34, 36, 100, 101, 102, 103, 105, 106),
}
_KINDS = {code: kind for kind, codes in _CODES_OF_KINDS.items() for code in codes}


class Error(Exception):
    """Base class for all lockd exceptions.

    Attributes:
        kind: "busy" if the lock has another holder, "lost" if the hold has ended, "unavailable" if
            the cluster or the client cannot serve the request now, and "invalid" if a retry cannot
            succeed.
    """

    kind: ErrorKind = "unavailable"


class Closed(Error):
    """The client is closed."""


class Unavailable(Error, TimeoutError):
    """The cluster did not respond in time or grants no locks. The request may still take effect."""


class Lost(Error):
    """The hold or its session has ended, and another client may acquire the lock."""

    kind: ErrorKind = "lost"


class Broken(Lost):
    """An operator forcibly ended (broke) the hold.

    Attributes:
        by: The operator's self-reported name.
        reason: The reason that the operator provided.
        account: The operator's authenticated identity. It is empty without access rules.
    """

    def __init__(self, by: str, reason: str, account: str = "") -> None:
        super().__init__(by, reason)
        self.by, self.reason, self.account = by, reason, account

    def __str__(self) -> str:
        account = f" (authenticated as {self.account})" if self.account else ""
        return f"hold broken by {self.by or 'an operator'}{account}: {self.reason or 'no reason given'}"


class Yielded(Lost):
    """A leader must stop for a candidate with a higher priority, or a shard must stop for a move.

    The successor starts only after the holder has released the lock.
    """


class TimeLimit(Lost):
    """The hold has lasted for at_most since its grant or the last call to progress."""


class Rejected(Error):
    """A request or connection failed with an error that is not retried.

    Attributes:
        code: The protocol error code. See "Codes" in client/README.md.
        text: The error message, which may be empty.
    """

    def __init__(self, code: int, text: str = "") -> None:
        super().__init__(f"{text or describe(code)} (code {code})")
        self.code, self.text = code, text
        self.kind = _KINDS.get(code, "unavailable")

    def __reduce__(self) -> tuple[object, ...]:
        return type(self), (self.code, self.text)


class NotAcquired(Rejected):
    """The lock was not granted within the wait time.

    Attributes:
        holder: The identity of a client that holds the lock, or None if it is unknown.
    """

    holder: "str | None" = None

    def __reduce__(self) -> tuple[object, ...]:
        return *super().__reduce__(), {"holder": self.holder}


class TimedOut(NotAcquired, TimeoutError):
    """The timeout or deadline of a request has passed while the request was in the lock's queue."""


class Skipped(NotAcquired):
    """The run of a job was not granted, because the job has succeeded in this period."""


class Missed(NotAcquired):
    """The run of a job was not granted, although the job has not succeeded in this period."""


class NotHeld(Rejected):
    """The lock was released, or the lease no longer exists."""


class WrongKind(Rejected):
    """The name is in use as another kind of lock."""


class Deadlock(Rejected):
    """The request would wait for a hold of its own caller, directly or through other holders."""


class Invalid(Rejected, ValueError):
    """An argument is invalid or exceeds a limit."""


class InvalidType(Invalid, TypeError):
    """An argument has the wrong type, or an option is unknown."""


class NoPool(Invalid):
    """The pool does not exist, or has been deleted."""


class Unsupported(Rejected):
    """The node or the cluster does not support the request."""


class Unauthenticated(Rejected):
    """The node rejected the credential, or the client rejected the node's certificate."""


class Forbidden(Rejected):
    """The access rules do not allow the request."""


_CODES: dict[type[Rejected], tuple[int, ...]] = {
    NotAcquired: (5, 6, 7),
    Skipped: (27,),
    Missed: (28, 29, 30, 31, 32, 33),
    NotHeld: (8, 9),
    WrongKind: (11,),
    Deadlock: (10, 22),
    Invalid: (15, 36, 100, 102),
    NoPool: (34,),
    Unsupported: (101,),
    Unauthenticated: (105,),
    Forbidden: (106,),
}


def describe(code: int) -> str:
    """Return a short description of an outcome code."""
    return _OUTCOMES.get(code, "rejected")


def error_for_code(code: int, text: str = "") -> Rejected:
    """Return the exception for a protocol error code."""
    return next((kind for kind, codes in _CODES.items() if code in codes), Rejected)(code, text)


def invalid(text: str) -> Rejected:
    """Return an Invalid exception with the given message."""
    return error_for_code(15, text)


def wrong_type(text: str) -> Rejected:
    """Return an InvalidType exception with the given message."""
    return InvalidType(15, text)
