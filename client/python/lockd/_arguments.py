"""Checks the types of arguments, so that each error names its argument."""

from __future__ import annotations

import math
import re
import reprlib
import time
from numbers import Real
from typing import cast

from . import wire
from ._durations import SECOND, Duration, nanoseconds
from .errors import invalid, wrong_type

MAX_NAME_SIZE = 512
_MAX_VALUE_SIZE = 1 << 16
# In seconds. A deadline beyond these distances from now is taken for a value of another kind.
_MAX_AHEAD, _MAX_OVERDUE = 366 * 86400, 60


def text(what: str, value: object, max_size: int | None = None) -> str:
    """Return a str of at most max_size bytes. An error omits the value, which may be a secret."""
    if not isinstance(value, str):
        raise wrong_type(f"{what} must be a str, not {type(value).__name__}")
    try:
        size = len(value.encode())
    except UnicodeEncodeError:
        raise invalid(f"{what} is not valid UTF-8") from None
    if max_size is not None and size > max_size:
        raise invalid(f"{what} is longer than {max_size} bytes (got {size})")
    return str.__str__(value)  # the methods of a subclass must not run in the engine's thread


def lock_name(name: object) -> str:
    return text("name", name, MAX_NAME_SIZE)


def lock_value(value: object) -> bytes:
    if isinstance(value, str):
        return text("value", value, _MAX_VALUE_SIZE).encode()
    if not isinstance(value, (bytes, bytearray, memoryview, type(None))):
        raise wrong_type(f"value must be a str or bytes, not {type(value).__name__}")
    if len(data := bytes(value or b"")) > _MAX_VALUE_SIZE:
        raise invalid(f"value is longer than {_MAX_VALUE_SIZE} bytes (got {len(data)})")
    return data


def integer(what: str, value: object, low: int, high: int) -> int:
    """Return a whole number in a range. It may be given as text, such as an HTTP header."""
    number: int | None = None
    if type(value) is int:
        number = value
    elif isinstance(value, str) and re.fullmatch(r"\s*[0-9]{1,20}\s*", value):
        number = int(value)
    elif not isinstance(value, bool) and isinstance(value, Real) and value % 1 == 0:
        number = int(cast(float, value))
    if number is None:
        raise wrong_type(f"invalid {what} {reprlib.repr(value)}: expected an integer")
    if not low <= number <= high:
        raise invalid(f"invalid {what} {number}: must be between {low} and {high}")
    return number


def fencing_token(token: object) -> int:
    return integer("token", token, 0, 2**64 - 1)


def flag(what: str, value: object, advice: str = "") -> bool:
    """Return a bool, or False for None. Python would consider a value such as "false" true."""
    if value is None or isinstance(value, bool):
        return bool(value)
    raise wrong_type(f"invalid {what} {reprlib.repr(value)}: expected True or False{advice and f' ({advice})'}")


def deadline(value: object) -> int:
    """Convert a value of time.monotonic to one of wire.now. None and infinity mean no deadline."""
    if value is None or value == math.inf:
        return wire.FOREVER
    advice = "expected a value of time.monotonic(), such as time.monotonic() + 2"
    if isinstance(value, bool) or not isinstance(value, (int, float)) or math.isnan(value):
        raise wrong_type(f"invalid deadline {reprlib.repr(value)}: {advice}")
    now = time.monotonic()
    if value - now > _MAX_AHEAD:
        raise invalid(f"invalid deadline {value}: {advice}, and not of time.time()")
    if now - value > max(_MAX_OVERDUE, now / 2):
        raise invalid(f"invalid deadline {value}: {advice} (for a duration, use timeout)")
    return wire.now() + math.ceil((value - now) * SECOND)


def timeout_seconds(timeout: Duration) -> float:
    """Convert a local timeout to seconds. It may be infinite, and a negative number means 0."""
    if isinstance(timeout, (int, float)) and not isinstance(timeout, bool) and not math.isnan(timeout):
        return max(timeout, 0)
    return nanoseconds("timeout", timeout) / SECOND
