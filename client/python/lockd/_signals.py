"""Recognizes code that runs in a signal handler."""

from __future__ import annotations

import inspect
import signal
import sys
import traceback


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


def _handler_codes() -> list[object]:
    """Return the code objects of the installed signal handlers."""
    return [getattr(signal.getsignal(number), "__code__", None) for number in signal.Signals]
