package request

import (
	"context"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/leader"
)

// An encoded trace context consists of the trace ID, the span ID and one byte of flags.
const (
	traceIDBytes = 16
	spanIDBytes  = 8
	traceBytes   = traceIDBytes + spanIDBytes + 1
)

// decodeTrace decodes a trace context. The result is invalid if t has the wrong length.
func decodeTrace(t wire.TraceContext) trace.SpanContext {
	if len(t) != traceBytes {
		return trace.SpanContext{}
	}
	return trace.NewSpanContext(trace.SpanContextConfig{
		TraceID: trace.TraceID(t[:traceIDBytes]), SpanID: trace.SpanID(t[traceIDBytes : traceIDBytes+spanIDBytes]),
		TraceFlags: trace.TraceFlags(t[traceBytes-1]), Remote: true,
	})
}

// EncodeTrace encodes a span context. It returns nil if sc is invalid.
func EncodeTrace(sc trace.SpanContext) wire.TraceContext {
	if !sc.IsValid() {
		return nil
	}
	id, span := sc.TraceID(), sc.SpanID()
	t := make(wire.TraceContext, 0, traceBytes)
	t = append(append(t, id[:]...), span[:]...)
	return append(t, byte(sc.TraceFlags()))
}

// A Tracer records the spans of a node's requests. The zero value records none.
type Tracer struct {
	tracer trace.Tracer
	node   uint64
}

// NewTracer returns a tracer for the node with the given ID. If tracer is nil, tracing is off.
func NewTracer(tracer trace.Tracer, node uint64) Tracer { return Tracer{tracer, node} }

// IsOn reports whether tracing is on.
func (t Tracer) IsOn() bool { return t.tracer != nil }

// StartSpan starts the span of a request as a child of the client's span. It returns nil if tracing
// is off.
func (t Tracer) StartSpan(ctx context.Context, kind wire.Type, parent wire.TraceContext, name string) trace.Span {
	if t.tracer == nil {
		return nil
	}
	ctx = trace.ContextWithRemoteSpanContext(ctx, decodeTrace(parent))
	_, span := t.tracer.Start(ctx, MethodName(kind), trace.WithSpanKind(trace.SpanKindServer))
	if span.IsRecording() {
		span.SetAttributes(attribute.Int64("lockd.node", int64(t.node)))
		if name != "" {
			span.SetAttributes(attribute.String("lockd.lock.name", name))
		}
	}
	return span
}

// StatusName returns the name of a code as an RPC status and as an error.type, such as NO_LEADER.
func StatusName(code wire.Code) string {
	return strings.ToUpper(strings.ReplaceAll(code.String(), " ", "_"))
}

// EndSpan records the result of a request and ends its span.
func EndSpan(span trace.Span, res *Result) {
	if span == nil {
		return
	}
	if span.IsRecording() {
		code := res.Outcome.Code
		span.SetAttributes(attribute.String("lockd.outcome", code.String()))
		if res.Index != 0 {
			span.SetAttributes(attribute.Int64("lockd.index", int64(res.Index)))
		}
		if code == wire.Granted {
			span.SetAttributes(attribute.Int64("lockd.token", int64(res.Outcome.Token)))
		}
		if code.IsFailure() {
			span.SetAttributes(attribute.String("error.type", StatusName(code)))
			span.SetStatus(codes.Error, res.Text)
		}
	}
	span.End()
}

// RecordProposal records the leader's spans for replicating and applying a command.
func (t Tracer) RecordProposal(ctx context.Context, parent wire.TraceContext, proposedAt time.Time, r leader.Result) {
	if t.tracer == nil || len(parent) == 0 {
		return
	}
	ctx = trace.ContextWithRemoteSpanContext(ctx, decodeTrace(parent))
	ctx, propose := t.tracer.Start(ctx, "raft.propose", trace.WithTimestamp(proposedAt))
	defer propose.End()
	if !propose.IsRecording() {
		return
	}
	propose.SetAttributes(attribute.Int64("raft.index", int64(r.At.Index)),
		attribute.Int64("raft.term", int64(r.At.Term)), attribute.Int64("lockd.node", int64(t.node)))
	addSpan := func(name string, from, to time.Time) {
		_, span := t.tracer.Start(ctx, name, trace.WithTimestamp(from))
		span.End(trace.WithTimestamp(to))
	}
	addSpan("raft.replicate", proposedAt, r.Outcome.Started)
	addSpan("fsm.apply", r.Outcome.Started, r.Outcome.Ended)
}
