package server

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

// encodeTrace encodes a span context. It returns nil if sc is invalid.
func encodeTrace(sc trace.SpanContext) wire.TraceContext {
	if !sc.IsValid() {
		return nil
	}
	id, span := sc.TraceID(), sc.SpanID()
	t := make(wire.TraceContext, 0, traceBytes)
	t = append(append(t, id[:]...), span[:]...)
	return append(t, byte(sc.TraceFlags()))
}

// startSpan starts the span of a request as a child of the client's span. It returns nil if tracing
// is off.
func (s *Server) startSpan(ctx context.Context, kind wire.Type, parent wire.TraceContext, name string) trace.Span {
	if s.opts.Tracer == nil {
		return nil
	}
	ctx = trace.ContextWithRemoteSpanContext(ctx, decodeTrace(parent))
	_, span := s.opts.Tracer.Start(ctx, MethodName(kind), trace.WithSpanKind(trace.SpanKindServer))
	if span.IsRecording() {
		span.SetAttributes(attribute.Int64("lockd.node", int64(s.opts.PeerID.Node)))
		if name != "" {
			span.SetAttributes(attribute.String("lockd.lock.name", name))
		}
	}
	return span
}

// startCommandSpan starts the span of a command, and makes it the parent of the leader's spans.
func (s *Server) startCommandSpan(ctx context.Context, cmd *command) {
	cmd.span = s.startSpan(ctx, cmd.kind, cmd.info.trace, cmd.info.name)
	if cmd.span != nil {
		if encoded := encodeTrace(cmd.span.SpanContext()); encoded != nil {
			cmd.info.trace = encoded
		}
	}
}

// StatusName returns the name of a code as an RPC status and as an error.type, such as NO_LEADER.
func StatusName(code wire.Code) string {
	return strings.ToUpper(strings.ReplaceAll(code.String(), " ", "_"))
}

// endSpan records the result of a request and ends its span.
func endSpan(span trace.Span, res *result) {
	if span == nil {
		return
	}
	if span.IsRecording() {
		code := res.outcome.Code
		span.SetAttributes(attribute.String("lockd.outcome", code.String()))
		if res.index != 0 {
			span.SetAttributes(attribute.Int64("lockd.index", int64(res.index)))
		}
		if code == wire.Granted {
			span.SetAttributes(attribute.Int64("lockd.token", int64(res.outcome.Token)))
		}
		if code.IsFailure() {
			span.SetAttributes(attribute.String("error.type", StatusName(code)))
			span.SetStatus(codes.Error, res.text)
		}
	}
	span.End()
}

// traceResult records the leader's spans for replicating and applying a command.
func (s *Server) traceResult(ctx context.Context, cmd *command, r leader.Result) {
	if s.opts.Tracer == nil || len(cmd.info.trace) == 0 {
		return
	}
	ctx = trace.ContextWithRemoteSpanContext(ctx, decodeTrace(cmd.info.trace))
	ctx, propose := s.opts.Tracer.Start(ctx, "raft.propose", trace.WithTimestamp(cmd.proposal.Stamped))
	defer propose.End()
	if !propose.IsRecording() {
		return
	}
	propose.SetAttributes(attribute.Int64("raft.index", int64(r.At.Index)),
		attribute.Int64("raft.term", int64(r.At.Term)), attribute.Int64("lockd.node", int64(s.opts.PeerID.Node)))
	addSpan := func(name string, from, to time.Time) {
		_, span := s.opts.Tracer.Start(ctx, name, trace.WithTimestamp(from))
		span.End(trace.WithTimestamp(to))
	}
	addSpan("raft.replicate", cmd.proposal.Stamped, r.Outcome.Started)
	addSpan("fsm.apply", r.Outcome.Started, r.Outcome.Ended)
}
