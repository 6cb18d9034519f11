package client

import (
	"context"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
)

// A countingTracer counts the spans that it is asked for, and records none.
type countingTracer struct {
	noop.Tracer
	spans int
}

func (t *countingTracer) Start(
	ctx context.Context, name string, opts ...trace.SpanStartOption,
) (context.Context, trace.Span) {
	t.spans++
	return t.Tracer.Start(ctx, name, opts...)
}

func TestSpansAreSkippedOnlyWhileTracingIsOff(t *testing.T) {
	telemetry, err := newTelemetry(&Config{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	tracer := new(countingTracer)
	telemetry.tracer = tracer
	check := func(ctx context.Context, situation string, now time.Duration, want bool) {
		before := tracer.spans
		telemetry.startWait(ctx, now)
		if got := tracer.spans > before; got != want {
			t.Errorf("%s: started a span = %v, want %v", situation, got, want)
		}
	}
	parent := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{1}})
	check(t.Context(), "first request", 0, true)
	check(t.Context(), "second request", 1, false)
	check(trace.ContextWithSpanContext(t.Context(), parent), "request with a span", 2, true)
	check(t.Context(), "later request", untracedPeriod, true)
	telemetry.global = noop.NewTracerProvider()
	check(t.Context(), "request after a change of the provider", untracedPeriod+1, true)
}
