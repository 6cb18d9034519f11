"""Recognizes code that runs in a signal handler, and protects the exit from signals."""

from __future__ import annotations

import contextlib
import inspect
import signal
import sys
import traceback
from collections.abc import Callable, Iterator
from types import FrameType


def is_from_signal_handler(error: BaseException) -> bool:
    """Return whether a signal handler raised error, which means that it has stopped the work."""
    handlers = _handler_codes()
    return any(frame.f_code in handlers for frame, _ in traceback.walk_tb(error.__traceback__))


def in_signal_handler() -> bool:
    """Return whether a signal handler has interrupted the calling thread."""
    handlers = _handler_codes()
    for frame, _ in traceback.walk_stack(sys._getframe()):
        if frame.f_code in handlers:
            return True
        # A wrapped or replaced handler still receives the frame that it interrupts.
        info = inspect.getargvalues(frame)
        rest = info.locals.get(info.varargs or "")
        arguments = [*map(info.locals.get, info.args), *(rest if type(rest) is tuple else ())]
        if frame.f_back and any(argument is frame.f_back for argument in arguments):
            return True
    return False


@contextlib.contextmanager
def surviving_signals(applies: Callable[[], bool]) -> Iterator[None]:
    """Keep SIGINT and SIGTERM from ending the block whenever applies returns true.

    The application's handlers still run, because they may stop child processes.
    """
    previous = {int(number): signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}

    def handle(number: int, frame: FrameType | None) -> None:
        if callable(handler := previous[number]):
            with contextlib.suppress(KeyboardInterrupt, SystemExit) if applies() else contextlib.nullcontext():
                handler(number, frame)
        elif not applies():
            signal.signal(number, handler)
            signal.raise_signal(number)

    with contextlib.ExitStack() as restore:
        for number, handler in previous.items():
            if handler not in (None, signal.SIG_IGN):
                with contextlib.suppress(ValueError):  # only the main thread can set a handler
                    restore.callback(signal.signal, number, signal.signal(number, handle))
        yield


def _handler_codes() -> list[object]:
    """Return the code objects of the installed signal handlers."""
    return [getattr(signal.getsignal(number), "__code__", None) for number in signal.Signals]
