"""Spans and metrics, recorded only if OpenTelemetry is installed.

Samplers, span processors, exporters and meters can block, so only the thread of _outbox.spans calls
them. The engine's thread receives only a trace context, and none of the caller's context variables.
"""

from __future__ import annotations

import atexit
import contextlib
import contextvars
import functools
import time
from collections.abc import Callable, Iterator

from . import _clock, _outbox
from ._grant import Grant
from ._messages import Holder
from ._request import Request
from ._views import END_REASONS, MODES, enum_name, read_metadata
from .errors import Error, Lost, NotAcquired, Yielded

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

_EXIT_TIMEOUT = 2  # maximum number of seconds that the exit waits for pending spans


class _Origin:
    """The application's call on whose behalf the engine works."""

    def __init__(self) -> None:
        self.trace = _encode(trace.get_current_span()) if _INSTALLED else None


class Wait(_Origin):
    """The span and the metric of one request for a lock. Its methods never block."""

    def __init__(self, request: Request) -> None:
        super().__init__()
        self.recording = False
        self._span: trace.Span = trace.INVALID_SPAN
        self._started_at, self._ended = _clock.monotonic(), False
        start = functools.partial(self._start, request.names, request.mode, context.get_current(), time.time_ns())
        _outbox.spans.submit(start)

    def link_to_holders(self, holders: list[Holder]) -> None:
        """Link the span to the spans in which the holders acquired the lock."""
        _outbox.spans.submit(lambda: self._link(holders))

    def end(self, result: Grant | BaseException | None) -> None:
        """End the span. Later calls do nothing."""
        if self._ended:
            return
        self._ended, duration, end_time = True, _clock.monotonic() - self._started_at, time.time_ns()
        granted = result.outcome if isinstance(result, Grant) else None
        outcome = "acquired" if granted else "not_acquired" if isinstance(result, NotAcquired) else "error"
        failure = str(result) if outcome == "error" and isinstance(result, Error) else None

        def record() -> None:
            if granted:
                previous = enum_name(END_REASONS, granted.previous.how)
                self._span.set_attributes({"lockd.token": granted.token, "lockd.previous": previous})
            if failure:
                self._span.set_status(trace.Status(trace.StatusCode.ERROR, failure))
            with trace.use_span(self._span):
                _wait_histogram.record(duration, {"lockd.outcome": outcome})
            self._span.end(end_time)

        _outbox.spans.submit(record)

    def _start(self, names: tuple[str, ...], mode: int, parent: context.Context, start_time: int) -> None:
        self._span = _tracer.start_span(
            "lockd.lock.wait",
            parent,
            kind=trace.SpanKind.CLIENT,
            attributes={"lockd.lock.name": names, "lockd.lock.mode": enum_name(MODES, mode)},
            start_time=start_time,
        )
        self.trace, self.recording = _encode(self._span) or self.trace, self._span.is_recording()

    def _link(self, holders: list[Holder]) -> None:
        for holder in holders:
            holder_trace = read_metadata(holder.metadata).trace
            if holder_trace and self._span.is_recording() and hasattr(self._span, "add_link"):
                ids = int.from_bytes(holder_trace[:16], "big"), int.from_bytes(holder_trace[16:24], "big")
                link = trace.SpanContext(*ids, is_remote=True, trace_flags=trace.TraceFlags(holder_trace[24]))
                self._span.add_link(link, {"lockd.link": "blocked_by", "lockd.token": holder.token})


_origin: contextvars.ContextVar[_Origin | None] = contextvars.ContextVar("lockd.origin", default=None)


def _encode(span: trace.Span) -> bytes | None:
    if not (ids := span.get_span_context()).is_valid:
        return None
    return ids.trace_id.to_bytes(16, "big") + ids.span_id.to_bytes(8, "big") + bytes([ids.trace_flags])


def _is_enabled() -> bool:
    """Return whether the application has a provider other than the API's, which record nothing."""
    return _INSTALLED and not (
        type(trace.get_tracer_provider()).__module__ == "opentelemetry.trace"
        and type(metrics.get_meter_provider()).__module__.startswith("opentelemetry.metrics")
    )


def flush_at_exit() -> None:
    _outbox.spans.flush_at_exit(_EXIT_TIMEOUT)


@functools.cache
def _register_flush() -> None:
    """Flush before the providers shut down. They exist by now, so their handlers run later."""
    atexit.register(flush_at_exit)


def engine_context() -> contextvars.Context:
    """Return the context in which the engine works for the caller."""
    result = contextvars.Context()
    result.run(_origin.set, _origin.get() or _Origin())
    return result


def trace_context() -> bytes | None:
    """Return the caller's span context in wire format, or None. Only the engine may call it."""
    origin = _origin.get()
    return origin.trace if origin else None


def current_wait() -> Wait | None:
    origin = _origin.get()
    return origin if isinstance(origin, Wait) else None


@contextlib.contextmanager
def trace_wait(request: Request) -> Iterator[None]:
    """Trace the job that the block runs. The engine ends the span, unless the job is abandoned."""
    if not _is_enabled():
        yield
        return
    _register_flush()
    wait = Wait(request)
    token = _origin.set(wait)
    try:
        yield
    except BaseException as error:
        wait.end(error)
        raise
    finally:
        wait.end(None)
        with contextlib.suppress(ValueError):  # the garbage collector has closed the coroutine
            _origin.reset(token)


def start_hold(grant: Grant) -> Callable[[], None]:
    """Return a function that records the hold when it is released.

    The span is created retroactively, so it does not stay open during a long hold.
    """
    if not _is_enabled():
        return lambda: None
    _register_flush()
    start_time, start, parent = time.time_ns(), _clock.monotonic(), context.get_current()

    def record(duration: float, end_time: int, error: Error | None) -> None:
        _hold_histogram.record(duration)
        span = _tracer.start_span("lockd.lock.hold", parent, start_time=start_time)
        span.set_attributes({"lockd.lock.name": grant.names, "lockd.token": grant.token})
        if isinstance(error, Lost) and not isinstance(error, Yielded):
            _lost_counter.add(1)
            span.set_status(trace.Status(trace.StatusCode.ERROR, str(error)))
        span.end(end_time)

    return lambda: _outbox.spans.submit(
        functools.partial(record, _clock.monotonic() - start, time.time_ns(), grant.error())
    )
