"""Spans and metrics, recorded only if OpenTelemetry is installed.

The application's samplers, span processors and meters can block, so only the thread of
_outbox.spans calls them. A caller records its spans directly if the SDK has no such code. It never
uses a meter, because a signal handler that flushes the metrics would wait for the meter's mutex.

The engine's thread receives only a trace context, and none of the caller's context variables.
"""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import contextvars
import functools
import time
from collections.abc import Callable, Sequence
from typing import Any, cast

from . import _clock, _green, _otel_sdk, _outbox, _threads, wire
from ._grant import CLOSED_MESSAGE, Grant, do_nothing
from ._messages import Blocker, Holder, Outcome, decode_list
from ._request import Request
from ._result import Result
from ._threads import Future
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
    _lost_counter = _meter.create_counter("lockd.client.lock.lost", description="Number of holds that were lost.")

_EXIT_TIMEOUT = 2  # maximum number of seconds that the exit waits for pending spans
_NOT_TRACED = contextlib.nullcontext()
_local = _green.native_local(is_recording=False)  # whether the thread is calling the SDK
_BLOCK_KEY = "lockd.block"  # the grant of the innermost with block, and the context outside it


class _Recorder:
    """Calls the providers that the application had at the start of a request."""

    def __init__(self, has_meter: bool, never_blocks: bool) -> None:
        self._has_meter, self._never_blocks = has_meter, never_blocks

    def run(self, action: Callable[..., None], *arguments: object, is_span_in_use: bool = False) -> None:
        """Call action after the earlier ones, and now if that cannot block."""
        # A signal handler must not wait for a mutex of the SDK that its own thread holds.
        may_block = not self._never_blocks or is_span_in_use or _local.is_recording
        if may_block or _outbox.spans.has_items() or _threads.is_own_thread():
            _outbox.spans.submit(functools.partial(action, *arguments))
            return
        try:
            _local.is_recording = True
            action(*arguments)
        finally:
            _local.is_recording = False

    def measure(self, histogram: metrics.Histogram, value: float, labels: dict[str, str], span: trace.Span) -> None:
        """Record a value, whose exemplar refers to the span."""
        if self._has_meter:
            token = context.attach(trace.set_span_in_context(span))
            try:
                histogram.record(value, labels)
            finally:
                context.detach(token)


class _Origin:
    """The application's call on whose behalf the engine works."""

    def __init__(self, trace: bytes | None) -> None:
        self.trace = trace


class Wait(_Origin):
    """The span and the metric of one request for a lock. Its methods never block.

    Its with block runs the job. The job ends the span, unless it is abandoned.
    """

    has_span = recording = False
    holders: Sequence[Holder] = ()  # at the time when the request was queued
    lookup: asyncio.Task[None] | None = None  # reads the holders
    _blockers: Sequence[Blocker] = ()
    _ahead: int | None = None
    _answered_at: tuple[float, int] | None = None  # the caller can be late to end the span
    _ended = False

    def __init__(self, request: Request, recorder: _Recorder) -> None:
        self.recorder, self.parent = recorder, context.get_current()
        self.trace = self.parent_trace = _encode(trace.get_current_span(self.parent))
        self.span: trace.Span = trace.INVALID_SPAN
        # The attributes that the span shares with the span of the hold.
        self.attributes = _name_attributes(request.names)
        self.attributes["lockd.lock.mode"] = enum_name(MODES, request.mode)
        self._started_at = _clock.monotonic()
        recorder.run(self._start, self.attributes.copy(), time.time_ns())

    def __enter__(self) -> None:
        self._token = _origin.set(self)

    def __exit__(self, exc_type: object, error: BaseException | None, traceback: object) -> None:
        try:
            _origin.reset(self._token)
        except ValueError:  # the garbage collector has closed the coroutine
            pass
        del self._token  # it refers to the caller's variables
        if not self._ended:
            self.end(error)

    def note_outcome(self, session_id: bytes, outcome: Outcome) -> None:
        """Store the details of a response to the request."""
        if outcome.code == wire.QUEUED:
            self._ahead = outcome.waiters_ahead
        elif outcome.code in (wire.GRANTED, wire.REENTERED):
            self.attributes["lockd.session.id"] = session_id.hex()
            self._answered_at = _clock.monotonic(), time.time_ns()
        if outcome.blocked_by:
            self._blockers = [*self._blockers, *decode_list(Blocker, outcome.blocked_by)]

    def end(self, result: Grant | BaseException | None) -> None:
        """End the span. Later calls do nothing."""
        if self._ended:
            return
        self._ended = True
        ended_at, end_time = self._answered_at or (_clock.monotonic(), time.time_ns())
        labels = {"lockd.outcome": "not_acquired" if isinstance(result, NotAcquired) else "error"}
        attributes: dict[str, Any] = {}
        failure = None
        if isinstance(result, Grant):
            labels["lockd.outcome"] = "acquired"
            attributes["lockd.token"] = result.token
            attributes["lockd.previous"] = enum_name(END_REASONS, result.outcome.previous.how)
        elif not isinstance(result, NotAcquired):
            failure = _wait_error_type(result), str(result) if isinstance(result, Error) else type(result).__name__
        if session_id := self.attributes.get("lockd.session.id"):
            attributes["lockd.session.id"] = session_id
        if self._ahead is not None:
            attributes["lockd.queue.ahead"] = self._ahead
        self.recorder.run(self._finish, attributes, labels, failure, ended_at - self._started_at, end_time)

    def _start(self, attributes: dict[str, Any], start_time: int) -> None:
        span = self.span = _tracer.start_span(
            "lockd.lock.wait", self.parent, kind=trace.SpanKind.CLIENT, attributes=attributes, start_time=start_time
        )
        self.trace, self.recording = _encode(span) or self.trace, span.is_recording()
        self.has_span = True

    def _finish(
        self,
        attributes: dict[str, Any],
        labels: dict[str, str],
        failure: tuple[str, str] | None,
        duration: float,
        end_time: int,
    ) -> None:
        self.span.set_attributes({**attributes, **labels})
        if self._blockers or self.holders:
            self._link_to_blockers()
        if failure:
            labels |= _mark_failed(self.span, *failure)
        self.recorder.measure(_wait_histogram, duration, labels, self.span)
        self.span.end(end_time)

    def _link_to_blockers(self) -> None:
        """Link the span to the holds for which the request waited.

        The node lists them with the final outcome. Without that list, for example after a
        cancellation, the links point to the requests of the holders at the start of the wait.
        """
        if not self.recording or not hasattr(self.span, "add_link"):
            return
        holders = (Blocker(holder.token, read_metadata(holder.metadata).trace, 0) for holder in self.holders)
        for blocker in self._blockers or holders:
            attributes: dict[str, Any] = {"lockd.link": "blocked_by", "lockd.token": blocker.token}
            if self._blockers:
                attributes["lockd.blocked_seconds"] = blocker.blocked / wire.SECOND
            if blocker.trace and (ids := _decode(blocker.trace)).is_valid:
                self.span.add_link(ids, attributes)


def _wait_error_type(result: object) -> str:
    """Return the class of a request's error. A cancellation or an interrupt is not an Exception."""
    if isinstance(result, Error):
        return result.kind
    return "_OTHER" if isinstance(result, Exception) else "canceled"


def _mark_failed(span: trace.Span, error_type: str, message: str) -> dict[str, str]:
    """Give a span an error status and an error.type, and return the label for the measurement."""
    labels = {"error.type": error_type}
    span.set_attributes(labels)
    span.set_status(trace.Status(trace.StatusCode.ERROR, message))
    return labels


def _name_attributes(names: tuple[str, ...]) -> dict[str, Any]:
    attributes: dict[str, Any] = {"lockd.lock.name": names[0]} if names else {}
    if len(names) > 1:
        attributes["lockd.lock.names"] = names
    return attributes


_origin: contextvars.ContextVar[_Origin | None] = contextvars.ContextVar("lockd.origin", default=None)


def _encode(span: trace.Span) -> bytes | None:
    if not (ids := span.get_span_context()).is_valid:
        return None
    return ids.trace_id.to_bytes(16, "big") + ids.span_id.to_bytes(8, "big") + bytes([ids.trace_flags])


def _decode(data: bytes) -> trace.SpanContext:
    trace_id, span_id, flags = (int.from_bytes(part, "big") for part in (data[:16], data[16:24], data[24:25]))
    return trace.SpanContext(trace_id, span_id, is_remote=True, trace_flags=trace.TraceFlags(flags))


def _current_recorder() -> _Recorder | None:
    """Return a recorder if the application has a provider that records anything."""
    if not _INSTALLED:
        return None
    tracer_provider, meter_provider = trace.get_tracer_provider(), metrics.get_meter_provider()
    arguments = tracer_provider, meter_provider, _otel_sdk.span_processors(tracer_provider)
    try:
        return _new_recorder(*arguments)
    except TypeError:  # an object of the application is not hashable
        return _new_recorder.__wrapped__(*arguments)


@functools.lru_cache(maxsize=1)
def _new_recorder(tracer_provider: object, meter_provider: object, processors: object) -> _Recorder | None:
    has_meter = not _otel_sdk.is_noop(meter_provider)
    if _otel_sdk.is_noop(tracer_provider) and not has_meter:
        return None
    _register_flush()
    return _Recorder(has_meter, not has_meter and _otel_sdk.never_blocks(tracer_provider))


def flush_at_exit() -> None:
    _outbox.spans.flush_at_exit(_EXIT_TIMEOUT)


@functools.cache
def _register_flush() -> None:
    """Flush before the providers shut down. They exist by now, so their handlers run later."""
    atexit.register(flush_at_exit)


def engine_context() -> contextvars.Context:
    """Return the context in which the engine works for the caller."""
    result = contextvars.Context()
    if not _INSTALLED:
        return result
    if origin := _origin.get():
        result.run(_origin.set, origin)
    elif span := _encode(trace.get_current_span()):
        result.run(_origin.set, _Origin(span))
    return result


def trace_context() -> bytes | None:
    """Return the caller's span context in wire format, or None. It requires an engine_context."""
    origin = _origin.get()
    return origin.trace if origin else None


def current_wait() -> Wait | None:
    origin = _origin.get()
    return origin if isinstance(origin, Wait) else None


def trace_wait(request: Request) -> contextlib.AbstractContextManager[None]:
    """Trace the job that the block runs."""
    recorder = _current_recorder()
    return Wait(request, recorder) if recorder else _NOT_TRACED


def start_hold(grant: Grant, wait: Wait | None) -> None:
    """Start the span of a hold. Its parent is the caller's span, or else the span of the wait."""
    # A session hold other than a shard follows trace_wait, which has already checked the providers.
    if not wait and grant.lease == wire.NO_ID and not grant.outcome.item:
        return
    if not (recorder := wait.recorder if wait else _current_recorder()):
        return
    start_time, started_at = time.time_ns(), _clock.monotonic()
    attributes = {**(wait.attributes if wait else {}), **_name_attributes(grant.names), "lockd.token": grant.token}
    unrecorded = _threads.new_lock()

    def start(parent: context.Context) -> None:
        if wait and not wait.parent_trace:
            parent = trace.set_span_in_context(wait.span, parent)
        span = _tracer.start_span("lockd.lock.hold", parent, attributes=attributes, start_time=start_time)
        ids = _encode(span)
        grant.span = span if ids else None
        grant.report.hold_span = ids if span.is_recording() else None

    def record_end() -> None:
        if unrecorded.acquire(False):
            grant.record_end = do_nothing  # this function refers to the grant
            end = grant.shared_error(), grant.report.result, _clock.monotonic() - started_at, time.time_ns()
            recorder.run(_end_hold, recorder, grant, *end, is_span_in_use=grant.entries > 0)

    recorder.run(start, context.get_current())
    grant.record_end = record_end
    if grant.lease == wire.NO_ID:  # a lease outlives its client, so only a release ends its span
        grant.ended.add_done_callback(functools.partial(_handle_end, record_end))


def _handle_end(record_end: Callable[[], None], ended: Future[Error]) -> None:
    # A leader that yields keeps its hold. At exit, the providers have already shut down.
    error = ended.result()
    if isinstance(error, Yielded) or _threads.is_exiting():
        return
    # A release records the end after the callbacks, which an interrupt in the SDK would skip.
    if isinstance(error, Lost) or _threads.is_own_thread():
        record_end()


def _end_hold(
    recorder: _Recorder, grant: Grant, error: Error | None, result: Result | None, duration: float, end_time: int
) -> None:
    span: trace.Span = grant.span or trace.INVALID_SPAN
    outcome = result.outcome if result else None
    labels: dict[str, str] = {}
    if isinstance(error, Lost) and not isinstance(error, Yielded):
        outcome, labels = "interrupted", _mark_failed(span, "lost", str(error))
        if str(error) != CLOSED_MESSAGE:
            _lost_counter.add(1)
    elif grant.breaking.done():  # released within the grace period
        labels = _mark_failed(span, "lost", str(grant.breaking.result()))
    elif outcome in ("failed", "interrupted"):
        labels = _mark_failed(span, outcome, outcome)
    if outcome:
        span.set_attribute("lockd.outcome", outcome)
    recorder.measure(_hold_histogram, duration, labels, span)
    span.end(end_time)


def enter_hold(grant: Grant) -> None:
    """Make the span of a hold the current one, unless a blocked processor has delayed its start."""
    if grant.span:
        outer = context.get_current()
        context.attach(context.set_value(_BLOCK_KEY, (grant, outer), trace.set_span_in_context(grant.span, outer)))


def leave_hold(grant: Grant) -> None:
    """Undo enter_hold.

    context.detach would not do, because blocks can end in any order, and in another context.
    """
    leaving: Grant | None = grant
    while grant.span and (block := context.get_value(_BLOCK_KEY)):
        entered, outer = cast("tuple[Grant, context.Context]", block)
        has_ended = entered is leaving or entered.entries <= 0
        if not has_ended or trace.get_current_span() is not entered.span:
            return
        context.attach(outer)
        leaving = None
