"""How the work under a hold ended. See "Options" in client/README.md."""

from __future__ import annotations

import asyncio
import concurrent.futures
import dataclasses
import reprlib
import subprocess
import sys
from collections.abc import Sequence
from typing import Any, Literal

from . import _arguments, _messages, wire
from ._identity import fit_text
from ._signals import is_from_signal_handler
from .errors import Lost, invalid, wrong_type
from .wire import Fields

Outcome = Literal["unknown", "succeeded", "failed", "interrupted"]
OUTCOMES: tuple[Outcome, ...] = ("unknown", "succeeded", "failed", "interrupted")  # in order of severity

_BY_SEVERITY = OUTCOMES[::-1]
_MAX_EXIT_CODE, _MAX_MESSAGE_SIZE = 2**32 - 1, 256
_INTERRUPTIONS = KeyboardInterrupt, GeneratorExit, asyncio.CancelledError, concurrent.futures.CancelledError, Lost


@dataclasses.dataclass(frozen=True)
class Result:
    """A holder's report on its work.

    Attributes:
        outcome: "succeeded", "failed" or "interrupted", or "unknown" without a report. A hold that
            was lost before its holder reported an outcome counts as interrupted.
        exit_code: The exit code of the work, or None.
        message: Text from the holder. The next holder does not receive it.
    """

    outcome: Outcome = "unknown"
    exit_code: int | None = None
    message: str = ""


_SUCCEEDED = Result("succeeded")


class Report:
    """Collects what the release of a hold reports. Any thread may use it."""

    expired = False  # whether the hold ends as expired, so that its lock-delay applies

    def __init__(self, explicit: Result | None = None) -> None:
        self.explicit = explicit  # set by the application
        self.hold_span: bytes | None = None  # trace context of the hold's span, if that is recorded
        self.unused = False  # whether the application never received the grant
        self._inferred: dict[Outcome, Result] = {}  # the first result of a block with each outcome
        self.lost = False  # whether a loss has interrupted the work

    def end_work(self, result: Result | None, lost: bool) -> None:
        """Record the end of a with block or an iteration, and whether the hold was lost by then."""
        if lost:
            self.lost = True
        if result:
            self._inferred.setdefault(result.outcome, result)

    @property
    def result(self) -> Result | None:
        """The explicit result, or else the most severe one. A loss overrides its outcome."""
        result = self.explicit or next(filter(None, map(self._inferred.get, _BY_SEVERITY)), None)
        return dataclasses.replace(result or Result(), outcome="interrupted") if self.lost else result

    def interrupted_by(self, error: Lost) -> Report:
        """Return a report of a loss that the client has caused, without the work's result."""
        report = Report(Result("interrupted", message=str(error)))
        report.hold_span, report.expired = self.hold_span, True
        return report

    def options(self) -> list[Fields]:
        """Return the option list of the release."""
        options = []
        if result := self.result:
            options.append(wire.option(wire.OPTION_OUTCOME, OUTCOMES.index(result.outcome)))
            if result.exit_code is not None:
                options.append(wire.option(wire.OPTION_EXIT_CODE, result.exit_code))
            if result.message:
                options.append(wire.option(wire.OPTION_MESSAGE, data=result.message.encode()))
        if self.hold_span:
            options.append(wire.option(wire.OPTION_HOLD_SPAN, data=self.hold_span))
        if self.expired:
            options.append(wire.option(wire.OPTION_LOST, 1))
        if self.unused:
            options.append(wire.option(wire.OPTION_UNUSED, 1))
        return options


def build_result(outcome: Outcome | None, exit_code: int | None, message: str) -> Result:
    """Validate the application's arguments, and truncate the message."""
    if outcome not in OUTCOMES[1:]:
        raise invalid(f'invalid outcome {reprlib.repr(outcome)}: expected "succeeded", "failed" or "interrupted"')
    if not isinstance(message, str):
        raise wrong_type(f"message must be a str, not {type(message).__name__}")
    code = None if exit_code is None else _arguments.integer("exit_code", exit_code, 0, _MAX_EXIT_CODE)
    return Result(OUTCOMES[OUTCOMES.index(outcome)], code, fit_text(message, _MAX_MESSAGE_SIZE))


def build_optional_result(outcome: Outcome | None, exit_code: int | None, message: str) -> Result | None:
    """Like build_result, but return None if no argument is set."""
    return None if outcome is None and exit_code is None and not message else build_result(outcome, exit_code, message)


def result_of(error: BaseException | None) -> Result:
    """Return the result of work that raised error. It omits the text, which may contain secrets."""
    if error is None:
        return _SUCCEEDED
    if isinstance(error, (*_INTERRUPTIONS, getattr(sys.modules.get("greenlet"), "GreenletExit", ()))):
        return Result("interrupted")
    if isinstance(error, SystemExit):
        code = 0 if error.code is None else error.code if isinstance(error.code, int) else 1
        outcome: Outcome = "failed" if code else "succeeded"
        return Result("interrupted" if is_from_signal_handler(error) else outcome, _fit_exit_code(code))
    if isinstance(error, subprocess.CalledProcessError):
        return Result("failed", _fit_exit_code(error.returncode))  # negative after a signal
    return Result("failed")


def _fit_exit_code(code: object) -> int | None:
    return int(code) if isinstance(code, int) and 0 <= code <= _MAX_EXIT_CODE else None


def read_result(fields: Sequence[Any], end_reason: int) -> Result:
    """Decode the result of a hold that ended for the given reason."""
    result = _messages.decode(_messages.Result, fields)
    outcome = OUTCOMES[result.outcome] if result.outcome < len(OUTCOMES) else "unknown"
    if outcome == "unknown" and end_reason in (wire.EXPIRED, wire.BROKEN, wire.FORGOTTEN):
        outcome = "interrupted"
    return Result(outcome, result.exit_code if result.has_exit_code else None, result.message)
