package client

import (
	"context"
	"errors"
	"reflect"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// instrumentationScope is the OpenTelemetry scope name.
const instrumentationScope = "github.com/lockd/lockd/client/go"

// Values of the lockd.outcome attribute of a wait.
const (
	outcomeAcquired    = "acquired"
	outcomeNotAcquired = "not_acquired"
	outcomeError       = "error"
	outcomeMove        = "move"
)

// telemetry records the client's metrics and spans. Lock names appear only in spans, because their
// cardinality is unbounded.
type telemetry struct {
	tracer trace.Tracer
	wait   metric.Float64Histogram
	hold   metric.Float64Histogram
	losses metric.Int64Counter
	queue  *callQueue // records the holds that end outside of Unlock

	// global is the global provider, or nil if the tracer has another one. After it has produced
	// an empty span, no root spans are started until it is replaced or untracedUntil has passed.
	global        trace.TracerProvider
	untracedUntil atomic.Int64 // monotonic time

	acquired, notAcquired []metric.RecordOption
	waitSpanOpts          []trace.SpanStartOption
}

// untracedPeriod is how long the client assumes that tracing stays off. Automatic instrumentation
// can turn it on without replacing the provider.
const untracedPeriod = time.Second

var noSpan trace.Span = noop.Span{}

// durationBuckets are the histogram bucket boundaries, in seconds.
var durationBuckets = metric.WithExplicitBucketBoundaries(
	.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 60, 600, 3600,
)

func newTelemetry(cfg *Config, queue *callQueue) (*telemetry, error) {
	tracers, meters := cfg.TracerProvider, cfg.MeterProvider
	if tracers == nil {
		tracers = otel.GetTracerProvider()
	}
	if meters == nil {
		meters = otel.GetMeterProvider()
	}
	m := meters.Meter(instrumentationScope)
	t := &telemetry{tracer: tracers.Tracer(instrumentationScope), queue: queue}
	if cfg.TracerProvider == nil && reflect.ValueOf(tracers).Comparable() {
		t.global = tracers
	}
	var errs [3]error
	t.wait, errs[0] = m.Float64Histogram("lockd.client.lock.wait.duration", metric.WithUnit("s"), durationBuckets,
		metric.WithDescription("Time from a lock request until it is granted or fails."))
	t.hold, errs[1] = m.Float64Histogram("lockd.client.lock.hold.duration", metric.WithUnit("s"), durationBuckets,
		metric.WithDescription("Time from a grant until the hold ends."))
	t.losses, errs[2] = m.Int64Counter("lockd.client.lock.lost",
		metric.WithDescription("Number of holds lost because their session was lost."))
	outcome := func(s string) []metric.RecordOption {
		return []metric.RecordOption{metric.WithAttributeSet(attribute.NewSet(attribute.String("lockd.outcome", s)))}
	}
	t.waitSpanOpts = []trace.SpanStartOption{trace.WithSpanKind(trace.SpanKindClient)}
	t.acquired = outcome(outcomeAcquired)
	t.notAcquired = outcome(outcomeNotAcquired)
	return t, errors.Join(errs[:]...)
}

// startWait starts the span for an acquire request. Its now argument is the monotonic time.
func (t *telemetry) startWait(ctx context.Context, now time.Duration) (context.Context, trace.Span) {
	if int64(now) < t.untracedUntil.Load() && otel.GetTracerProvider() == t.global &&
		!trace.SpanContextFromContext(ctx).IsValid() {
		return ctx, noSpan
	}
	ctx, span := t.tracer.Start(ctx, "lockd.lock.wait", t.waitSpanOpts...)
	if t.global != nil && !span.IsRecording() && !span.SpanContext().IsValid() {
		t.untracedUntil.Store(int64(now + untracedPeriod))
	}
	return ctx, span
}

// endWait ends the span and records the wait since start, a monotonic time. ErrNotAcquired does not
// mark the span as failed, unless the request was rejected because of a deadlock.
func (t *telemetry) endWait(ctx context.Context, span trace.Span, req *acquireRequest, start time.Duration, r *result) {
	defer span.End()
	outcome, metricOpts := outcomeAcquired, t.acquired
	switch {
	case r.err == nil && req.op == opShards && r.outcome != nil:
		outcome = outcomeMove
	case r.err == nil:
	case errors.Is(r.err, ErrNotAcquired) && !errors.Is(r.err, ErrDeadlock):
		outcome, metricOpts = outcomeNotAcquired, t.notAcquired
	default:
		outcome = outcomeError
		metricOpts = markFailed(span, waitErrorType(r.err), r.err.Error(), attribute.String("lockd.outcome", outcome))
	}
	if outcome != outcomeMove && t.wait.Enabled(ctx) {
		t.wait.Record(ctx, (req.session.c.clock.Monotonic() - start).Seconds(), metricOpts...)
	}
	if !span.IsRecording() {
		return
	}
	// One call sets all attributes, because each call makes the SDK grow its list.
	attrs := append(requestAttributes(req, 4), attribute.String("lockd.outcome", outcome))
	if r.err == nil {
		token, previous := r.grant()
		attrs = append(attrs, attribute.Int64("lockd.token", int64(token)))
		if outcome == outcomeAcquired {
			attrs = append(attrs, req.session.idAttribute(), attribute.String("lockd.previous", previous.How.String()))
		}
	}
	span.SetAttributes(attrs...)
}

// markFailed gives span an error status and an error.type. It returns the options that add the
// error.type and labels to the corresponding measurement.
func markFailed(span trace.Span, errorType, message string, labels ...attribute.KeyValue) []metric.RecordOption {
	label := attribute.String("error.type", errorType)
	span.SetAttributes(label)
	span.SetStatus(codes.Error, message)
	return []metric.RecordOption{metric.WithAttributes(append(labels, label)...)}
}

// waitErrorType returns the class of a request's error. Only the caller's cancellation has none.
func waitErrorType(err error) string {
	switch {
	case errors.Is(err, ErrNotAcquired):
		return "busy"
	case errors.Is(err, ErrLockLost):
		return "lost"
	case errors.Is(err, ErrUnavailable):
		return "unavailable"
	case errors.Is(err, ErrInvalid):
		return "invalid"
	}
	return "canceled"
}

// describeQueue adds the position of a queued request to its span, and links that to the holds for
// which the request waited. The node lists them with the final outcome. Without that list, for
// example after a cancellation, the links point to the requests of the holders at the start of the
// wait.
func describeQueue(span trace.Span, blockers []wire.Blocker, o *queueObserver) {
	if !span.IsRecording() {
		return
	}
	if position := o.position.Load(); position > 0 {
		span.SetAttributes(attribute.Int64("lockd.queue.ahead", int64(position-1)))
	}
	hasShares := len(blockers) > 0 // a share is zero if cluster time did not advance
	if !hasShares {
		for i := range o.holders {
			h := &o.holders[i]
			blockers = append(blockers, wire.Blocker{Token: h.Token, Trace: wire.MetadataTrace(h.Metadata)})
		}
	}
	for _, b := range blockers {
		link := trace.Link{SpanContext: decodeTrace(b.Trace), Attributes: []attribute.KeyValue{
			attribute.String("lockd.link", "blocked_by"), attribute.Int64("lockd.token", int64(b.Token)),
		}}
		if hasShares {
			link.Attributes = append(link.Attributes, attribute.Float64("lockd.blocked_seconds", b.Blocked.Seconds()))
		}
		if link.SpanContext.IsValid() {
			span.AddLink(link)
		}
	}
}

// requestAttributes returns the attributes that identify the locks of a request, with capacity for
// extra more.
func requestAttributes(req *acquireRequest, extra int) []attribute.KeyValue {
	names := req.msg.Names
	attrs := append(make([]attribute.KeyValue, 0, 2+extra), attribute.String("lockd.lock.name", names[0]))
	if len(names) > 1 {
		attrs = append(attrs, attribute.StringSlice("lockd.lock.names", names))
	}
	return append(attrs, attribute.String("lockd.lock.mode", req.msg.Mode.String()))
}

// idAttribute returns the attribute with the text of [Session.ID].
func (s *Session) idAttribute() attribute.KeyValue {
	if inst := s.currentInstance(); isClosed(inst.opened) {
		return attribute.String("lockd.session.id", inst.idText)
	}
	return attribute.String("lockd.session.id", SessionID{}.String())
}

// A holdSpan is the span that lasts from a grant until the end of the hold.
type holdSpan struct {
	trace.Span
	encoded wire.TraceContext // nil unless the span is recorded
	parent  wire.TraceContext
	// isParent reports whether the work under the lock joins the trace. A leader's work does not,
	// unless the caller has started that trace, because it can last for days.
	isParent bool
}

// startHold starts the span of l unless it has started, and returns it. It returns nil if the hold
// is not traced. The span's parent is the caller's span, or the wait span if the caller has none.
func (t *telemetry) startHold(l *Lock) *holdSpan {
	if l.req.msg.Trace == nil {
		return nil
	}
	l.startSpan.Do(func() {
		ctx := l.req.callerCtx
		parent := encodeTrace(ctx)
		hasCallerSpan := parent != nil
		if !hasCallerSpan {
			parent = l.req.msg.Trace
			ctx = trace.ContextWithSpanContext(ctx, decodeTrace(parent).WithRemote(false))
		}
		ctx, span := t.tracer.Start(ctx, "lockd.lock.hold", trace.WithTimestamp(l.grantedAt))
		isLeader := l.req.isStandingRole()
		started := &holdSpan{Span: span, parent: parent, isParent: hasCallerSpan || !isLeader}
		if span.IsRecording() {
			started.encoded = encodeTrace(ctx)
			span.SetAttributes(append(requestAttributes(l.req, 2),
				attribute.Int64("lockd.token", int64(l.token)), l.session.idAttribute())...)
		}
		l.span.Store(started)
	})
	return l.span.Load()
}

// releaseTrace returns the trace context for the release of the hold that an acquire call has
// produced. It is the parent of the hold's span, or the wait span if that span has not started.
func (c *pendingCall) releaseTrace() wire.TraceContext {
	if l := c.result.lock; l != nil {
		if span := l.span.Load(); span != nil {
			return span.parent
		}
	}
	return c.acquire.msg.Trace
}

// isRecorded reports whether the end of l produces a span or a metric. If tracing is enabled, even
// an unsampled wait span has an ID.
func (l *Lock) isRecorded() bool { return l.req.metered || l.req.msg.Trace != nil }

// queueHold records a hold that has just ended, without blocking.
func (t *telemetry) queueHold(l *Lock, cause error) {
	if l.isRecorded() {
		now := time.Now()
		t.queue.post(func() { t.recordHold(l, cause, now) })
	}
}

// recordHold records a hold that ended at now.
func (t *telemetry) recordHold(l *Lock, cause error, now time.Time) {
	span := noSpan
	if started := t.startHold(l); started != nil {
		span = started
	}
	var metricOpts []metric.RecordOption
	outcome := l.releaseOptions().Result.Outcome
	switch b := l.pendingBreak.Load(); {
	case !errors.Is(cause, ErrReleased):
		outcome = OutcomeInterrupted
		metricOpts = markFailed(span, "lost", cause.Error())
	case b != nil: // released within the grace period of a break
		metricOpts = markFailed(span, "lost", b.cause.Error())
	case outcome.Unfinished():
		metricOpts = markFailed(span, outcome.String(), outcome.String())
	}
	if l.req.metered {
		t.hold.Record(l.req.callerCtx, now.Sub(l.grantedAt).Seconds(), metricOpts...)
	}
	if outcome != OutcomeUnknown && span.IsRecording() {
		span.SetAttributes(attribute.String("lockd.outcome", outcome.String()))
	}
	span.End(trace.WithTimestamp(now))
}

func (t *telemetry) recordLost(ctx context.Context, n int) {
	if n > 0 {
		t.queue.post(func() { t.losses.Add(ctx, int64(n)) })
	}
}

// encodeTrace returns the trace ID, span ID and flags of ctx in wire format, or nil if ctx has no
// span.
func encodeTrace(ctx context.Context) wire.TraceContext {
	s := trace.SpanContextFromContext(ctx)
	if !s.IsValid() {
		return nil
	}
	traceID, spanID := s.TraceID(), s.SpanID()
	b := make(wire.TraceContext, 0, len(traceID)+len(spanID)+1)
	b = append(append(b, traceID[:]...), spanID[:]...)
	return append(b, byte(s.TraceFlags()))
}

// decodeTrace is the inverse of encodeTrace.
func decodeTrace(b wire.TraceContext) trace.SpanContext {
	var traceID trace.TraceID
	var spanID trace.SpanID
	if len(b) != len(traceID)+len(spanID)+1 {
		return trace.SpanContext{}
	}
	copy(traceID[:], b)
	copy(spanID[:], b[len(traceID):])
	return trace.NewSpanContext(trace.SpanContextConfig{
		TraceID: traceID, SpanID: spanID, TraceFlags: trace.TraceFlags(b[len(b)-1]), Remote: true,
	})
}
