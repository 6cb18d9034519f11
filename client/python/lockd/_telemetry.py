"""Spans and metrics, recorded only if OpenTelemetry is installed.

Spans end in the caller's thread, so a slow exporter cannot delay a keepalive.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator

from ._grant import Grant
from ._messages import Holder
from ._request import Request
from ._views import END_REASONS, MODES, enum_name, read_metadata
from .errors import Error, Lost, NotAcquired, Yielded
from .wire import SECOND

try:
    from opentelemetry import context, metrics, trace
except ImportError:
    _INSTALLED = False
else:
    _INSTALLED = True
    _BUCKET_BOUNDARIES = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 60, 600, 3600)
    _tracer, _meter = trace.get_tracer("lockd"), metrics.get_meter("lockd")

    def _histogram(name: str, description: str) -> metrics.Histogram:
        try:
            return _meter.create_histogram(
                name, "s", description, explicit_bucket_boundaries_advisory=_BUCKET_BOUNDARIES
            )
        except TypeError:  # older OpenTelemetry versions lack the bucket option
            return _meter.create_histogram(name, "s", description)

    _wait_histogram = _histogram("lockd.client.lock.wait.duration", "Time spent waiting for a lock.")
    _hold_histogram = _histogram("lockd.client.lock.hold.duration", "Time for which a lock was held.")
    _lost_counter = _meter.create_counter(
        "lockd.client.lock.lost", description="Number of holds that ended without a release."
    )


def trace_context() -> bytes | None:
    """Return the current span context in wire format, or None if there is no valid span."""
    if not _INSTALLED or not (span := trace.get_current_span().get_span_context()).is_valid:
        return None
    return span.trace_id.to_bytes(16, "big") + span.span_id.to_bytes(8, "big") + bytes([span.trace_flags])


def is_recording() -> bool:
    return _INSTALLED and trace.get_current_span().is_recording()


@contextlib.contextmanager
def trace_wait(request: Request) -> Iterator[None]:
    if not _INSTALLED:
        yield
        return
    start, outcome = time.monotonic(), "error"
    with _tracer.start_as_current_span(
        "lockd.lock.wait",
        kind=trace.SpanKind.CLIENT,
        attributes={"lockd.lock.name": request.names, "lockd.lock.mode": enum_name(MODES, request.mode)},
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
            _wait_histogram.record(time.monotonic() - start, {"lockd.outcome": outcome})


def record_grant(grant: Grant) -> None:
    if is_recording():
        trace.get_current_span().set_attributes(
            {"lockd.token": grant.token, "lockd.previous": enum_name(END_REASONS, grant.outcome.previous.how)}
        )


def link_to_holders(holders: list[Holder]) -> None:
    """Link the current span to the spans in which the holders acquired the lock."""
    span = trace.get_current_span()
    for holder in holders:
        holder_trace = read_metadata(holder.metadata).trace
        if holder_trace and span.is_recording() and hasattr(span, "add_link"):
            ids = int.from_bytes(holder_trace[:16], "big"), int.from_bytes(holder_trace[16:24], "big")
            link = trace.SpanContext(*ids, is_remote=True, trace_flags=trace.TraceFlags(holder_trace[24]))
            span.add_link(link, {"lockd.link": "blocked_by", "lockd.token": holder.token})


def start_hold(grant: Grant) -> Callable[[], None]:
    """Return a function that records the hold when it is released.

    The span is created retroactively, so it does not stay open during a long hold.
    """
    if not _INSTALLED:
        return lambda: None
    wall_start, start, parent = time.time_ns(), time.monotonic_ns(), context.get_current()

    def record() -> None:
        _hold_histogram.record((time.monotonic_ns() - start) / SECOND)
        span = _tracer.start_span("lockd.lock.hold", parent, start_time=wall_start)
        span.set_attributes({"lockd.lock.name": grant.names, "lockd.token": grant.token})
        if isinstance(error := grant.error(), Lost) and not isinstance(error, Yielded):
            _lost_counter.add(1)
            span.set_status(trace.Status(trace.StatusCode.ERROR, str(error)))
        span.end()

    return record
