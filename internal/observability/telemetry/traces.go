package telemetry

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	"go.opentelemetry.io/contrib/exporters/autoexport"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/exporters/stdout/stdouttrace"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
)

// Default fractions of root spans that are sampled. A node starts a root span for every request
// that has no trace, whereas a CLI command starts only one.
const (
	serviceSampleRatio = 0.01
	commandSampleRatio = 1.0
)

// setTraces creates a tracer provider if an exporter or an OTLP endpoint is configured.
func (t *Telemetry) setTraces(ctx context.Context, res *resource.Resource, o Options) error {
	exporter, err := newSpanExporter(ctx, o)
	if err != nil || exporter == nil || autoexport.IsNoneSpanExporter(exporter) {
		return err
	}
	ratio := serviceSampleRatio
	if o.Command {
		ratio = commandSampleRatio
	}
	sampler, err := defaultSampler(ratio)
	stopped, stop := context.WithCancel(context.WithoutCancel(ctx))
	exporter = &stoppableExporter{SpanExporter: exporter, stopped: stopped, handleError: t.handleError}
	options := []sdktrace.TracerProviderOption{sdktrace.WithResource(res), sdktrace.WithBatcher(exporter)}
	if sampler != nil {
		options = append(options, sdktrace.WithSampler(sampler))
	}
	provider := sdktrace.NewTracerProvider(options...)
	t.TracerProvider = provider
	t.shutdownFuncs = append(t.shutdownFuncs, func(ctx context.Context) error {
		defer stop()
		return provider.Shutdown(ctx)
	})
	return err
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

// newSpanExporter creates the exporter that the environment selects, or returns nil if it selects
// none. An OTLP endpoint selects the OTLP exporter unless another exporter is named.
func newSpanExporter(ctx context.Context, o Options) (sdktrace.SpanExporter, error) {
	switch os.Getenv(tracesExporter) {
	case "":
		variable, endpoint := otlpSetting("TRACES", "ENDPOINT")
		if endpoint == "" {
			return noExporter[sdktrace.SpanExporter](ctx)
		}
		// The SDK would replace a malformed endpoint with its default.
		if u, err := url.Parse(endpoint); err != nil || !slices.Contains([]string{"http", "https", "unix"}, u.Scheme) {
			return nil, fmt.Errorf("invalid %s %q (use a URL such as http://127.0.0.1:4318)", variable, endpoint)
		}
		return newOTLPSpanExporter(ctx, o)
	case "otlp":
		return newOTLPSpanExporter(ctx, o)
	}
	return newExporter(ctx, o, tracesExporter,
		func(ctx context.Context) (sdktrace.SpanExporter, error) { return autoexport.NewSpanExporter(ctx) },
		func() (sdktrace.SpanExporter, error) { return stdouttrace.New(stdouttrace.WithWriter(os.Stderr)) })
}

// newOTLPSpanExporter creates an OTLP exporter. The exporter of a CLI command does not retry,
// because the first retry comes after several seconds and would only delay the exit.
func newOTLPSpanExporter(ctx context.Context, o Options) (sdktrace.SpanExporter, error) {
	if err := checkProtocol(tracesExporter); err != nil {
		return nil, err
	}
	var grpcOptions []otlptracegrpc.Option
	var httpOptions []otlptracehttp.Option
	if o.Command {
		grpcOptions = append(grpcOptions, otlptracegrpc.WithRetry(otlptracegrpc.RetryConfig{Enabled: false}))
		httpOptions = append(httpOptions, otlptracehttp.WithRetry(otlptracehttp.RetryConfig{Enabled: false}))
	}
	if _, protocol := otlpSetting("TRACES", "PROTOCOL"); protocol == "grpc" {
		return otlptracegrpc.New(ctx, grpcOptions...)
	}
	return otlptracehttp.New(ctx, httpOptions...)
}

// defaultSampler returns this package's sampler, or nil if the environment selects a valid sampler,
// which the SDK then creates itself. If a setting is invalid, it returns this package's sampler and
// an error, because the SDK would fall back to sampling every trace.
func defaultSampler(defaultRatio float64) (sdktrace.Sampler, error) {
	const name, argument = "OTEL_TRACES_SAMPLER", "OTEL_TRACES_SAMPLER_ARG"
	ratioSampler := func(ratio float64) sdktrace.Sampler {
		return sdktrace.ParentBased(sdktrace.TraceIDRatioBased(ratio))
	}
	kind := strings.ToLower(strings.TrimSpace(os.Getenv(name)))
	valid := []string{
		"always_on",
		"always_off",
		"traceidratio",
		"parentbased_always_on",
		"parentbased_always_off",
		"parentbased_traceidratio",
	}
	if kind != "" && !slices.Contains(valid, kind) {
		return ratioSampler(defaultRatio), fmt.Errorf("invalid %s %q (use one of %s)",
			name, kind, strings.Join(valid, ", "))
	}
	ratio := defaultRatio
	if value := strings.TrimSpace(os.Getenv(argument)); value != "" &&
		(kind == "" || strings.HasSuffix(kind, "traceidratio")) {
		var err error
		if ratio, err = strconv.ParseFloat(value, 64); err != nil || !(ratio >= 0 && ratio <= 1) {
			return ratioSampler(defaultRatio), fmt.Errorf("invalid %s %q (use a number from 0 to 1)", argument, value)
		}
	}
	if kind != "" {
		return nil, nil //nolint:nilnil // the SDK reads the sampler from the environment
	}
	return ratioSampler(ratio), nil
}
