"""The numbers, times and frames of client/messages.md."""

import struct
import sys
import time
from typing import Any

import msgpack

from .errors import Refused as Refused
from .errors import invalid

Fields = list[Any]  # the body of a message, or a struct in it

HELLO, WELCOME, GOODBYE, KEEPALIVE, KEEPALIVE_ANSWER = 0x01, 0x02, 0x03, 0x04, 0x05
OPEN, CLOSE, ACQUIRE, RELEASE, CANCEL, SET_VALUE = 0x10, 0x11, 0x12, 0x13, 0x14, 0x15
RENEW_LEASE, RELEASE_LEASE, TAKE_LEASE, READY = 0x16, 0x17, 0x18, 0x1C
CHECK_TOKENS, GET, WATCH = 0x20, 0x21, 0x28
WAIT_OVER, REVOKED, SESSION_ENDED, CHANGED, RESYNC, NODES, NOMINATED = 0x40, 0x41, 0x42, 0x43, 0x44, 0x45, 0x47
REPLY, FAILURE = 0x80, 0x81

EXCLUSIVE, SHARED, SLOT = 1, 2, 3
RENEWED, ENDED = 1, 3  # verdicts on a KeepAlive
VALID, STALE, FREE = 1, 2, 3  # what CheckTokens says
RELEASED, CLOSED, EXPIRED, BROKEN, HANDED_ON = 1, 2, 3, 4, 5  # how a hold ended
OK, GRANTED, REENTERED, QUEUED, CANCELLED, NOT_HELD, GONE, SESSION_UNKNOWN = 1, 2, 3, 4, 7, 8, 9, 12
ALREADY_HELD = 10
UNSUPPORTED, WRONG_CLUSTER, UNAUTHENTICATED = 101, 104, 105
ELSEWHERE = range(109, 114)  # failures after which another node is tried
REPEAT = range(107, 114)  # all failures after which a request is repeated

FRAME_MAX, BODY_MAX, WINDOW, SEEN_MAX, ENTRIES_MAX = 1 << 20, (1 << 20) - 1024, 1024, 64, 1000
SECOND = 10**9
FOREVER = 2**63 - 1
NOBODY = bytes(16)
HEADER = struct.Struct(">IB")


def now() -> int:
    """Nanoseconds of a clock that never goes back, and counts while the machine sleeps."""
    if sys.platform == "win32":
        return time.monotonic_ns()
    return time.clock_gettime_ns(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


def nanoseconds(what: str, seconds: float) -> int:
    if not 0 <= seconds < FOREVER / SECOND:
        raise invalid(f"{what} is {seconds}: it must be a finite number of seconds, and not negative")
    return int(seconds * SECOND)


def pack(fields: Fields) -> bytes:
    return bytes(msgpack.packb(fields, use_bin_type=True))


def unpack(body: bytes) -> Fields:
    fields = msgpack.unpackb(body, raw=False, unicode_errors="replace")
    if not isinstance(fields, list):
        raise ValueError("the body is no array")
    return fields


def check_sendable(fields: Fields) -> None:
    """Refuses arguments that fit no frame. A node would close the connection at every repeat."""
    try:
        size = len(pack(fields))
    except (TypeError, ValueError, OverflowError) as error:
        raise invalid(f"an argument cannot be sent: {error}") from error
    if size > BODY_MAX:
        raise invalid(f"the request has {size} bytes, more than the {BODY_MAX} that fit a frame")
