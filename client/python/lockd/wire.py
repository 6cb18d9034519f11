"""Protocol constants and message encoding. See client/messages.md."""

import struct
import sys
import time
from collections.abc import Callable
from typing import Any

import msgpack

from ._clock import now as now
from ._durations import FOREVER as FOREVER
from ._durations import SECOND as SECOND
from ._durations import nanoseconds as nanoseconds
from .errors import invalid

Fields = list[Any]  # a message body or a nested struct

HELLO, WELCOME, GOODBYE, KEEPALIVE, KEEPALIVE_RESPONSE = 0x01, 0x02, 0x03, 0x04, 0x05
OPEN, CLOSE, ACQUIRE, RELEASE, CANCEL, SET_VALUE = 0x10, 0x11, 0x12, 0x13, 0x14, 0x15
RENEW_LEASE, RELEASE_LEASE, TAKE_LEASE, READY = 0x16, 0x17, 0x18, 0x1C
BREAK, NOMINATE, ACQUIRE_MIN_HOLD, RELEASE_LEASE_AFTER = 0x19, 0x1B, 0x1D, 0x1F
CHECK_TOKENS, GET, LIST, WATCH = 0x20, 0x21, 0x22, 0x28
ACQUIRE_OPTIONS, CLOSE_ON_DISCONNECT, FORGET_JOB, SET_POOL = 0x2D, 0x2E, 0x30, 0x31
WAIT_OVER, REVOKED, SESSION_ENDED, CHANGED, RESYNC, NODES, NOMINATED = 0x40, 0x41, 0x42, 0x43, 0x44, 0x45, 0x47
DISK_STALLED, THROTTLE = 0x49, 0x4A
SUCCESSOR_READY = 0x48
REPLY, FAILURE, TOKENS_REPLY, LOCK_REPLY = 0x80, 0x81, 0x90, 0x91

EXCLUSIVE, SHARED, SLOT = 1, 2, 3
RENEWED, ENDED = 1, 3  # KeepAlive results
EXPIRED, BROKEN, FORGOTTEN = 3, 4, 6  # end reasons
OPTION_OUTCOME, OPTION_EXIT_CODE, OPTION_MESSAGE, OPTION_LOST, OPTION_HOLD_SPAN, OPTION_UNUSED = 1, 2, 3, 4, 5, 6
OPTION_RETRY_FAILED, OPTION_EXPECT_EVERY = 7, 8
OPTION_STARTED_AT, OPTION_EVERY, OPTION_ATTEMPTS, OPTION_COMPLETED = 10, 11, 12, 13
OPTION_ANY, OPTION_JOIN, OPTION_MEMBER = 14, 15, 16
OK, GRANTED, REENTERED, QUEUED, NOT_HELD, GONE, SESSION_UNKNOWN = 1, 2, 3, 4, 8, 9, 12
HELD, TIMED_OUT, ALREADY_HELD, EMBARGO, SKIPPED, RUN_FAILED, PERIOD_OVER = 5, 6, 10, 16, 27, 28, 31
WRONG_KIND, NO_POOL, MOVE = 11, 34, 35
WRONG_CLUSTER, UNAUTHENTICATED = 104, 105
FAILOVER_CODES = range(109, 114)  # failures that are retried on another node
RETRYABLE_CODES = range(107, 114)  # all failures that are retried

MAX_FRAME_SIZE = 1 << 20
MAX_BODY_SIZE = MAX_FRAME_SIZE - 1024
WINDOW = 1024  # size of a session's request window
MAX_SEEN = 64  # finished waits reported in one command
MAX_ENTRIES = 1000  # holders or waiters returned by one Get
MAX_TOKENS = 1000  # tokens in one CheckTokens
MAX_FINAL_RELEASES = 256  # holds in one CloseOnDisconnect
NO_ID = bytes(16)
HEADER = struct.Struct(">IB")


def clock_resolution() -> int:
    """Return by how many nanoseconds the result of now() can lag. It is up to 16 ms on Windows."""
    return int(time.get_clock_info("monotonic").resolution * SECOND) if sys.platform == "win32" else 0


def option(tag: int, number: int = 0, data: "bytes | None" = None) -> Fields:
    """Return an element of an option list. It is droppable, so that any cluster frees the lock."""
    return [tag, number, data, True]


def required_option(tag: int, number: int = 0, data: "bytes | None" = None) -> Fields:
    """Return an element of an option list that a cluster must either apply or reject."""
    return [tag, number, data, False]


def is_droppable(option: Fields) -> bool:
    _, _, _, droppable = option
    return bool(droppable)


def with_options(fields: Fields, options: list[Fields]) -> Fields:
    """Return the fields of a request, followed by its option list unless that is empty."""
    return [*fields, options] if options else fields


def pack(fields: Fields) -> bytes:
    return bytes(msgpack.packb(fields, use_bin_type=True))


def new_packer() -> Callable[[Fields], bytes]:
    """Return a faster equivalent of pack that only one thread may use."""
    packer: Callable[[Fields], bytes] = msgpack.Packer(use_bin_type=True).pack
    return packer


def unpack(body: "bytes | bytearray") -> Fields:
    fields = msgpack.unpackb(body, raw=False, unicode_errors="replace")
    if not isinstance(fields, list):
        raise ValueError("message body is not an array")
    return fields


def check_sendable(fields: Fields) -> None:
    """Raise Invalid if the fields cannot be encoded or do not fit in a frame.

    A node would close the connection on every retry of such a request.
    """
    try:
        size = len(pack(fields))
    except (TypeError, ValueError, OverflowError) as error:
        raise invalid(f"cannot encode argument: {error}") from error
    if size > MAX_BODY_SIZE:
        raise invalid(f"request size {size} exceeds the maximum of {MAX_BODY_SIZE} bytes")
