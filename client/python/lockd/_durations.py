"""Converts durations, which applications give as seconds, timedelta objects or text."""

from __future__ import annotations

import re
import reprlib
from datetime import timedelta
from decimal import Decimal
from fractions import Fraction
from numbers import Real
from typing import Union, cast

from ._clock import SECOND as SECOND
from .errors import invalid, wrong_type

Duration = Union[float, timedelta, str]
"""A number of seconds, a timedelta, or text such as "500ms", "1h30m" or "1d"."""

FOREVER = 2**63 - 1

_UNITS = {
    spelling: size
    for size, spellings in {
        1: "ns nanosecond nanoseconds",
        10**3: "us \u00b5s \u03bcs microsecond microseconds",
        10**6: "ms msec millisecond milliseconds",
        SECOND: "s sec secs second seconds",
        60 * SECOND: "m min mins minute minutes",
        3600 * SECOND: "h hr hrs hour hours",
        86400 * SECOND: "d day days",
    }.items()
    for spelling in spellings.split()
}
_NUMBER = r"[0-9]{1,19}(?:\.[0-9]{0,19})?|\.[0-9]{1,19}"
_TERM = re.compile(rf"({_NUMBER}) *([^0-9. ]+) *")
_EXPECTED = 'expected seconds, a timedelta, or text such as "500ms", "5s", "1h30m" or "1d"'


def nanoseconds(what: str, seconds: Duration) -> int:
    """Convert a duration to nanoseconds. The what argument names the value in error messages."""
    value: object = seconds
    if type(value) in (int, float):  # the test for a Real is slow
        duration = _scale(cast(Real, value))
    elif isinstance(value, str):
        duration = _parse(what, value)
    elif isinstance(value, timedelta):
        duration = value // timedelta(microseconds=1) * 1000
    elif isinstance(value, (Real, Decimal)) and seconds is not True:  # False is an unambiguous 0
        duration = _scale(value)
    else:
        raise wrong_type(f"invalid {what} {reprlib.repr(value)}: {_EXPECTED}")
    if not 0 <= duration < FOREVER:
        raise invalid(f"invalid {what} {seconds}: must be a finite, non-negative number of seconds")
    return duration


def format_duration(duration: int) -> str:
    """Format a positive number of nanoseconds as text such as "500ms" or "1h30m"."""
    if duration < SECOND:
        return f"{duration / 10**6:g}ms"
    minutes, rest = divmod(duration, 60 * SECOND)
    terms = (minutes // 60, "h"), (minutes % 60, "m"), (rest / SECOND, "s")
    return "".join(f"{number:g}{unit}" for number, unit in terms if number)


def _scale(seconds: Real | Decimal) -> int:
    """Convert seconds to nanoseconds. The result is negative if the number is out of range."""
    try:
        return -1 if float(seconds) < 0 else int(float(seconds) * SECOND)
    except (OverflowError, ValueError):  # infinity or NaN
        return -1


def _parse(what: str, text: str) -> int:
    terms = text.strip().removeprefix("+")
    if re.fullmatch(_NUMBER, terms):
        terms += "s"
    total, position = Fraction(0), 0
    while (term := _TERM.match(terms, position)) and term[2] in _UNITS:
        total, position = total + Fraction(term[1]) * _UNITS[term[2]], term.end()
    if not terms or position < len(terms):
        raise invalid(f"invalid {what} {reprlib.repr(text)}: {_EXPECTED}")
    return int(total)
