"""The client's logger."""

from __future__ import annotations

import functools
import logging
import sys
import time

from ._green import run_in_application

_logger = logging.getLogger("lockd")
_FIRST_INTERVAL, _LATER_INTERVAL = 15, 60  # seconds between repeated warnings


class _Log:
    """Writes to the lockd logger from any thread, even if the logger's locks are monkey-patched."""

    def info(self, message: str, *args: object) -> None:
        self._write(logging.INFO, message, args)

    def warning(self, message: str, *args: object) -> None:
        self._write(logging.WARNING, message, args)

    def exception(self, message: str, *args: object) -> None:
        self._write(logging.ERROR, message, args, sys.exc_info()[1])

    def _write(self, level: int, message: str, args: tuple[object, ...], error: BaseException | None = None) -> None:
        if not run_in_application(lambda: _logger.log(level, message, *args, exc_info=error)):
            _logger.log(level, message, *args, exc_info=error, stacklevel=3)


log = _Log()


@functools.lru_cache(maxsize=64)
def warn_once(message: str) -> None:
    """Log a warning about an argument, unless a recent call has logged the same message."""
    log.warning("%s", message)


class RepeatedWarning:
    """A warning about a lasting condition, which is repeated at a limited rate."""

    def __init__(self, message: str) -> None:
        self._message, self._next, self._interval = message, -float("inf"), _FIRST_INTERVAL

    def reset(self) -> None:
        """Record that the condition has ended. If it returns, it is reported sooner."""
        self._next, self._interval = min(self._next, time.monotonic() + _FIRST_INTERVAL), _FIRST_INTERVAL

    def log(self, *args: object) -> None:
        if (now := time.monotonic()) >= self._next:
            self._next, self._interval = now + self._interval, _LATER_INTERVAL
            log.warning(self._message, *args)
