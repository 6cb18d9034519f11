"""Spans and metrics, if OpenTelemetry is installed. Spans end in the caller's thread, so that no exporter delays a KeepAlive."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator

from ._grant import Grant
from ._request import Request
from ._views import HOWS, MODES, read_metadata, word
from .errors import Error, Lost, NotAcquired
from .wire import SECOND, Fields

try:
    from opentelemetry import context, metrics, trace
except ImportError:
    _INSTALLED = False
else:
    _INSTALLED = True
    _BOUNDS = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 60, 600, 3600)
    _tracer, _meter = trace.get_tracer("lockd"), metrics.get_meter("lockd")

    def _histogram(name: str, description: str) -> metrics.Histogram:
        try:
            return _meter.create_histogram(name, "s", description, explicit_bucket_boundaries_advisory=_BOUNDS)
        except TypeError:  # an older OpenTelemetry
            return _meter.create_histogram(name, "s", description)

    _waits = _histogram("lockd.client.lock.wait.duration", "from the call to the grant or the error")
    _holds = _histogram("lockd.client.lock.hold.duration", "from the grant to the end of the hold")
    _losses = _meter.create_counter("lockd.client.lock.lost", description="holds that ended without a release")


def trace_context() -> bytes | None:
    """Returns the current span as the protocol carries it."""
    if not _INSTALLED or not (span := trace.get_current_span().get_span_context()).is_valid:
        return None
    return span.trace_id.to_bytes(16, "big") + span.span_id.to_bytes(8, "big") + bytes([span.trace_flags])


def recording() -> bool:
    return _INSTALLED and trace.get_current_span().is_recording()


@contextlib.contextmanager
def waiting(request: Request) -> Iterator[None]:
    if not _INSTALLED:
        yield
        return
    began, outcome = time.monotonic(), "error"
    with _tracer.start_as_current_span(
        "lockd.lock.wait",
        kind=trace.SpanKind.CLIENT,
        attributes={"lockd.lock.name": request.names, "lockd.lock.mode": word(MODES, request.mode)},
        record_exception=False,
        set_status_on_exception=False,
    ) as span:
        try:
            yield
            outcome = "acquired"
        except NotAcquired:
            outcome = "not_acquired"
            raise
        except Error as error:
            span.set_status(trace.Status(trace.StatusCode.ERROR, str(error)))
            raise
        finally:
            _waits.record(time.monotonic() - began, {"lockd.outcome": outcome})


def granted(grant: Grant) -> None:
    if recording():
        trace.get_current_span().set_attributes({"lockd.token": grant.token, "lockd.previous": word(HOWS, grant.outcome[6][0])})


def blocked_by(holders: list[Fields]) -> None:
    """Links the current wait to the spans in which the holders asked."""
    span = trace.get_current_span()
    for holder in holders:
        theirs = read_metadata(holder[11])[3]
        if len(theirs) == 25 and span.is_recording() and hasattr(span, "add_link"):
            ids = int.from_bytes(theirs[:16], "big"), int.from_bytes(theirs[16:24], "big")
            link = trace.SpanContext(*ids, is_remote=True, trace_flags=trace.TraceFlags(theirs[24]))
            span.add_link(link, {"lockd.link": "blocked_by", "lockd.token": holder[0]})


def holding(grant: Grant) -> Callable[[], None]:
    """Returns the function that records the hold at its release. No span stays open for hours."""
    if not _INSTALLED:
        return lambda: None
    started, began, parent = time.time_ns(), time.monotonic_ns(), context.get_current()

    def record() -> None:
        _holds.record((time.monotonic_ns() - began) / SECOND)
        span = _tracer.start_span("lockd.lock.hold", parent, start_time=started)
        span.set_attributes({"lockd.lock.name": grant.names, "lockd.token": grant.token})
        if isinstance(error := grant.error(), Lost):
            _losses.add(1)
            span.set_status(trace.Status(trace.StatusCode.ERROR, str(error)))
        span.end()

    return record
