package telemetry

import (
	"context"
	"os"
	"slices"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/exporters/stdout/stdouttrace"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
)

// setTraces creates a tracer provider if an exporter or an OTLP endpoint is configured.
func (t *Telemetry) setTraces(ctx context.Context, s *signal, res *resource.Resource, o Options) {
	defer t.enter(s)()
	// The OTLP exporter can use up the time for the shutdown, so it comes last.
	slices.Sort(s.exporters)
	_, protocol := s.otlpSetting("PROTOCOL")
	spanExporters := newExporters(t, s, func(name string) (sdktrace.SpanExporter, error) {
		return newSpanExporter(ctx, name, protocol, o)
	})
	if len(spanExporters) == 0 {
		return
	}
	options := []sdktrace.TracerProviderOption{sdktrace.WithResource(res)}
	stopped, stop := context.WithCancel(context.WithoutCancel(ctx))
	for _, exporter := range spanExporters {
		exporter = &stoppableExporter{SpanExporter: exporter, stopped: stopped, handleError: t.sdkErrors.Handle}
		options = append(options, sdktrace.WithBatcher(exporter))
	}
	provider := sdktrace.NewTracerProvider(options...)
	t.TracerProvider = provider
	t.shutdownFuncs = append(t.shutdownFuncs, func(ctx context.Context) error {
		defer stop()
		return provider.Shutdown(ctx)
	})
}

// A stoppableExporter ties a span exporter to one Telemetry. Without it, the SDK would continue to
// export after a shutdown has timed out, and would pass the errors to the process-wide handler.
type stoppableExporter struct {
	sdktrace.SpanExporter
	stopped     context.Context //nolint:containedctx // the SDK passes no context that Shutdown cancels
	handleError func(error)
}

// ExportSpans implements sdktrace.SpanExporter. It always returns nil.
func (e *stoppableExporter) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	if e.isStopped() {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.stopped, cancel)()
	err := e.SpanExporter.ExportSpans(ctx, spans)
	if err != nil && !e.isStopped() {
		e.handleError(err)
	}
	return nil
}

func (e *stoppableExporter) isStopped() bool { return e.stopped.Err() != nil }

// newSpanExporter creates the exporter otlp or console.
func newSpanExporter(ctx context.Context, name, protocol string, o Options) (sdktrace.SpanExporter, error) {
	switch {
	case name == "otlp":
		return newOTLPSpanExporter(ctx, protocol, o)
	case o.Command:
		return stdouttrace.New(stdouttrace.WithWriter(os.Stderr))
	default:
		return stdouttrace.New(stdouttrace.WithWriter(os.Stdout))
	}
}

// newOTLPSpanExporter creates an OTLP exporter. The exporter of a CLI command does not retry,
// because the first retry comes after several seconds and would only delay the exit.
func newOTLPSpanExporter(ctx context.Context, protocol string, o Options) (sdktrace.SpanExporter, error) {
	var grpcOptions []otlptracegrpc.Option
	var httpOptions []otlptracehttp.Option
	if o.Command {
		grpcOptions = append(grpcOptions, otlptracegrpc.WithRetry(otlptracegrpc.RetryConfig{Enabled: false}))
		httpOptions = append(httpOptions, otlptracehttp.WithRetry(otlptracehttp.RetryConfig{Enabled: false}))
	}
	if protocol == "grpc" {
		return otlptracegrpc.New(ctx, grpcOptions...)
	}
	return otlptracehttp.New(ctx, httpOptions...)
}
