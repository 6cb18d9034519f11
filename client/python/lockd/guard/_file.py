"""The guard that stores its fence in a file."""

from __future__ import annotations

import math
import os
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager

from .._clock import monotonic
from .._durations import SECOND, Duration, nanoseconds
from ..errors import Error, Unavailable
from ._token import check_fence, check_token, parse_token

if sys.platform != "win32":
    import fcntl

# The delay in seconds between attempts to lock the file. A blocking flock has no timeout, and would
# block all greenlets under gevent.
_RETRY_INTERVAL = 0.01
_MAX_LINE = 4096


@contextmanager
def fenced_file(path: str | os.PathLike[str], token: int | str, *, timeout: Duration | None = None) -> Iterator[None]:
    """Check the token of an exclusive lock against a fence file, and lock the file for the block.

    If the file contains a higher token, StaleToken is raised. Otherwise the token is stored and
    synced to disk. The file is created if it does not exist. Never delete or replace it.

    Other blocks in any process wait for this one, and raise Unavailable after timeout seconds. Keep
    the block short, because a process that is paused inside it blocks the next holder. Entering
    blocks the thread, so asyncio programs should use asyncio.to_thread. Windows is not supported.
    """
    if sys.platform == "win32":
        raise NotImplementedError("fenced_file requires flock, which Windows lacks")
    path, token, pid = os.fspath(path), check_token(token), os.getpid()
    deadline = math.inf if timeout is None else monotonic() + nanoseconds("timeout", timeout) / SECOND
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o666)
    try:
        _lock(descriptor, path, deadline)
        check_fence(path, token, _read_fence(descriptor, path))
        _write_fence(descriptor, path, token)
        yield
    finally:
        # A child that was forked in the block shares the lock, so closing would not release it.
        if os.getpid() == pid:
            fcntl.flock(descriptor, fcntl.LOCK_UN)
        os.close(descriptor)


def _lock(descriptor: int, path: str, deadline: float) -> None:
    while True:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return
        except BlockingIOError:
            if monotonic() >= deadline:
                raise Unavailable(f"lock {path!r}: timed out") from None
        time.sleep(_RETRY_INTERVAL)


def _read_fence(descriptor: int, path: str) -> int:
    content = os.pread(descriptor, _MAX_LINE, 0)
    line = content.partition(b"\n")[0].strip().decode("latin-1")
    fence = parse_token(line) if content else 0
    if fence is None:
        raise Error(f"read token from {path!r}: {line!r:.80} is not a number")
    return fence


def _write_fence(descriptor: int, path: str, token: int) -> None:
    """Overwrite the token in place.

    Replacing the file would leave the lock on the old file, and truncating it could lose the token
    in a crash.
    """
    line = b"%d\n" % token
    if os.pwrite(descriptor, line, 0) != len(line):
        raise OSError(f"write token to {path!r}: short write")
    os.fsync(descriptor)
    directory = os.open(os.path.dirname(path) or ".", os.O_RDONLY)
    try:
        os.fsync(directory)
    finally:
        os.close(directory)
