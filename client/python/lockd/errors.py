"""What the client raises."""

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
    16: "embargo",
    17: "too many holds",
    18: "too many waits",
    19: "too many waiters",
    20: "too many of the session here",
    22: "deadlock",
    23: "being broken",
}


class Error(Exception):
    """The base of all errors of lockd."""


class Closed(Error):
    """The client is closed."""


class Unavailable(Error, TimeoutError):
    """The cluster did not answer in time. The request may still take effect."""


class Lost(Error):
    """The hold, or its session, is over. Somebody else may get the lock."""


class Broken(Lost):
    """An operator has broken the hold."""

    def __init__(self, by: str, reason: str) -> None:
        super().__init__(by, reason)
        self.by, self.reason = by, reason

    def __str__(self) -> str:
        return f"{self.by or 'an operator'} has broken the hold: {self.reason or 'no reason given'}"


class Refused(Error):
    """The final answer to a request or a connection. client/README.md lists the codes."""

    def __init__(self, code: int, text: str = "") -> None:
        super().__init__(f"{text or describe(code)} (code {code})")
        self.code, self.text = code, text

    def __reduce__(self) -> tuple[object, ...]:
        return type(self), (self.code, self.text)


class NotAcquired(Refused):
    """The lock was not granted within the wait."""


class NotHeld(Refused):
    """The hold was released, or the lease is gone."""


class WrongKind(Refused):
    """The name is in use as another kind of lock, or with another number of slots."""


class Deadlock(Refused):
    """The request would wait for its own parent."""


class Invalid(Refused, ValueError):
    """An argument breaks a rule or a limit."""


class Unauthenticated(Refused):
    """The node does not accept the credential, or the client does not accept the node's certificate."""


class Forbidden(Refused):
    """The access rules do not allow the request."""


_CODES: dict[type[Refused], tuple[int, ...]] = {
    NotAcquired: (5, 6, 7, 16),
    NotHeld: (8, 9),
    WrongKind: (11,),
    Deadlock: (10, 22),
    Invalid: (15, 100, 102),
    Unauthenticated: (105,),
    Forbidden: (106,),
}


def describe(code: int) -> str:
    return _OUTCOMES.get(code, "refused")


def refusal(code: int, text: str = "") -> Refused:
    """Returns the error that a code stands for."""
    return next((kind for kind, codes in _CODES.items() if code in codes), Refused)(code, text)


def invalid(text: str) -> Refused:
    return refusal(15, text)
