"""Parsing and comparison of fencing tokens."""

from __future__ import annotations

import re

from ..errors import Error, invalid

_MAX_TOKEN = 2**64 - 1


class StaleToken(Error):
    """A token was rejected because its hold has been superseded."""


def check_fence(resource: str, token: int, fence: int) -> None:
    """Raise StaleToken if a token is below the fence of a resource."""
    if token < fence:
        raise StaleToken(f"stale token: {token} is below the fence of {resource!r} ({fence})")


def parse_token(text: str) -> int | None:
    """Parse an unsigned 64-bit decimal number, or return None."""
    match = re.fullmatch("0*([0-9]{1,20})", text)
    return int(match[1]) if match and int(match[1]) <= _MAX_TOKEN else None


def check_token(value: int | str, label: str = "token") -> int:
    """Validate a token. Text, such as the value of LOCKD_TOKEN, consists of decimal digits."""
    token = parse_token(value) if isinstance(value, str) else value
    if not isinstance(token, int) or isinstance(token, bool) or not 0 <= token <= _MAX_TOKEN:
        raise invalid(f"invalid {label} {value!r:.80}: expected a non-negative integer of at most 64 bits")
    return token


def check_hold(token: int | str, floor: int | str) -> tuple[int, int]:
    """Validate a token and its floor. A floor of 0 stands for the token."""
    token = check_token(token)
    floor = check_token(floor, "floor") or token
    if floor > token:
        raise invalid(f"invalid floor {floor}: expected at most the token, {token}")
    return token, floor
