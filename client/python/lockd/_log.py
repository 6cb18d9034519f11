"""The client's logger. Handlers and filters can block, so they run on a separate thread."""

from __future__ import annotations

import atexit
import functools
import logging
import sys
import time

from . import _clock, _outbox, _threads

_logger, _asyncio_logger = logging.getLogger("lockd"), logging.getLogger("asyncio")
_FIRST_INTERVAL, _LATER_INTERVAL = 15, 60  # seconds between repeated warnings
_EXIT_TIMEOUT = 1  # maximum number of seconds that the exit waits for pending records


class _Log:
    """Writes to the lockd logger from any thread, without taking a lock of the logging module."""

    def info(self, message: str, *args: object) -> None:
        self._write(logging.INFO, message, args)

    def warning(self, message: str, *args: object) -> None:
        self._write(logging.WARNING, message, args)

    def exception(self, message: str, *args: object) -> None:
        self._write(logging.ERROR, message, args, sys.exc_info()[1])

    def error(self, message: str, *args: object, error: BaseException | None) -> None:
        self._write(logging.ERROR, message, args, error)

    def _write(self, level: int, message: str, args: tuple[object, ...], error: BaseException | None = None) -> None:
        if level < _logger.getEffectiveLevel():  # isEnabledFor can take the lock
            return
        frame, created = sys._getframe(2), time.time()
        code, line = frame.f_code, frame.f_lineno
        exc_info = (type(error), error, error.__traceback__) if error else None

        def emit() -> None:
            if _logger.isEnabledFor(level):
                record = _logger.makeRecord(
                    "lockd", level, code.co_filename, line, message, args, exc_info, code.co_name
                )
                record.created, record.msecs = created, created % 1 * 1000 // 1
                _logger.handle(record)
            if dropped := _outbox.logs.dropped:
                _outbox.logs.dropped -= dropped
                _logger.warning("dropped %d log records, because a handler was blocked", dropped)

        _outbox.logs.submit(emit)
        if not _threads.is_own_thread() and not _threads.in_event_loop():
            _outbox.logs.flush()


log = _Log()


def _filter_asyncio(record: logging.LogRecord) -> bool:
    """Keep asyncio from calling the application's handlers on behalf of a client's event loop."""
    if _threads.is_own_thread() and _threads.in_event_loop():
        _outbox.logs.submit(lambda: _asyncio_logger.handle(record))
        return False
    # The thread that creates the loop logs the class of its selector.
    return not (record.funcName == "__init__" and record.args == ("_PollSelector",))


_asyncio_logger.addFilter(_filter_asyncio)


def flush_at_exit() -> None:
    """Write the pending records, unless a handler is blocked."""
    if _outbox.logs.flush_at_exit(_EXIT_TIMEOUT):
        return
    # logging.shutdown would wait forever for the handler's lock, and the holds would never end.
    logger: logging.Logger | None = _logger
    while logger:
        for handler in logger.handlers:
            handler.createLock()
        logger = logger.parent


atexit.register(flush_at_exit)  # runs before logging.shutdown, which was registered earlier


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
        self._next, self._interval = min(self._next, _clock.monotonic() + _FIRST_INTERVAL), _FIRST_INTERVAL

    def log(self, *args: object) -> None:
        if (now := _clock.monotonic()) >= self._next:
            self._next, self._interval = now + self._interval, _LATER_INTERVAL
            log.warning(self._message, *args)
