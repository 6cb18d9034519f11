"""The state of a request with the option every. See "Jobs" in client/README.md."""

from __future__ import annotations

from dataclasses import dataclass

from . import wire
from .errors import Error, Unavailable

DEFAULT_TIMEOUT = 50  # seconds; the call for a job of one minute ends before the next call is due


class NotRecorded(Unavailable):
    """A run has succeeded, but the cluster has not confirmed that."""


@dataclass
class Run:
    """One attempt at the current period of a job."""

    period: tuple[wire.Fields, ...]  # the options that select the period
    timeout: float = DEFAULT_TIMEOUT  # the seconds for which the client tries to report a success
    is_recorded: bool = False  # whether the cluster has confirmed the success


def not_recorded(name: str, cause: Error | None) -> NotRecorded:
    reason = cause or "the caller could not wait for the cluster"
    return NotRecorded(f"{name}: the work is done, but is not recorded and may run again: {reason}")
