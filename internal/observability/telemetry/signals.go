package telemetry

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/contrib/bridges/otelslog"
	"go.opentelemetry.io/contrib/exporters/autoexport"
	otelprometheus "go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/exporters/stdout/stdoutmetric"
	"go.opentelemetry.io/otel/exporters/stdout/stdouttrace"
	sdklog "go.opentelemetry.io/otel/sdk/log"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
)

// sampleRatio is the part of the traces that begin here which are kept, if the environment does not say.
const sampleRatio = 0.01

// scope names what records logs through the bridge.
const scope = "github.com/lockd/lockd"

// The variables that name the exporters.
const (
	tracesExporter  = "OTEL_TRACES_EXPORTER"
	metricsExporter = "OTEL_METRICS_EXPORTER"
	logsExporter    = "OTEL_LOGS_EXPORTER"
)

func (t *Telemetry) setTraces(ctx context.Context, res *resource.Resource, o Options) error {
	exporter, err := choose(ctx, o, tracesExporter, func(ctx context.Context) (sdktrace.SpanExporter, error) {
		return autoexport.NewSpanExporter(ctx, autoexport.WithFallbackSpanExporter(none[sdktrace.SpanExporter]))
	}, func() (sdktrace.SpanExporter, error) { return stdouttrace.New(stdouttrace.WithWriter(os.Stderr)) })
	if err != nil || exporter == nil || autoexport.IsNoneSpanExporter(exporter) {
		return err
	}
	sampler, err := sampler()
	options := []sdktrace.TracerProviderOption{sdktrace.WithResource(res), sdktrace.WithBatcher(exporter)}
	if sampler != nil {
		options = append(options, sdktrace.WithSampler(sampler))
	}
	provider := sdktrace.NewTracerProvider(options...)
	t.TracerProvider = provider
	t.stop = append(t.stop, provider.Shutdown)
	return err
}

// setMetrics makes one provider with two readers: the page's, and the exporter's if there is one.
func (t *Telemetry) setMetrics(ctx context.Context, res *resource.Resource, o Options, registry *prometheus.Registry) error {
	reader, err := otelprometheus.New(otelprometheus.WithRegisterer(registry), otelprometheus.WithoutScopeInfo())
	if err != nil {
		return fmt.Errorf("set up the page for Prometheus: %w", err)
	}
	options := []sdkmetric.Option{sdkmetric.WithResource(res), sdkmetric.WithReader(reader)}
	pushed, err := choose(ctx, o, metricsExporter, func(ctx context.Context) (sdkmetric.Reader, error) {
		return autoexport.NewMetricReader(ctx, autoexport.WithFallbackMetricReader(none[sdkmetric.Reader]))
	}, func() (sdkmetric.Reader, error) {
		exporter, err := stdoutmetric.New(stdoutmetric.WithWriter(os.Stderr))
		return sdkmetric.NewPeriodicReader(exporter), err
	})
	if err == nil && pushed != nil && !autoexport.IsNoneMetricReader(pushed) {
		options = append(options, sdkmetric.WithReader(pushed))
	}
	provider := sdkmetric.NewMeterProvider(options...)
	t.MeterProvider = provider
	t.stop = append(t.stop, provider.Shutdown)
	return err
}

// setLogs lets the logger write to the exporter too, if there is one.
func (t *Telemetry) setLogs(ctx context.Context, res *resource.Resource, o Options) error {
	exporter, err := choose(ctx, o, logsExporter, func(ctx context.Context) (sdklog.Exporter, error) {
		return autoexport.NewLogExporter(ctx, autoexport.WithFallbackLogExporter(none[sdklog.Exporter]))
	}, nil)
	if err != nil || exporter == nil || autoexport.IsNoneLogExporter(exporter) {
		return err
	}
	provider := sdklog.NewLoggerProvider(sdklog.WithResource(res), sdklog.WithProcessor(sdklog.NewBatchProcessor(exporter)))
	bridge := otelslog.NewHandler(scope, otelslog.WithLoggerProvider(provider), otelslog.WithVersion(o.Version))
	local := LogHandler(o.logs())
	t.Logger = slog.New(slog.NewMultiHandler(local, atLevelOf{bridge, local}))
	t.stop = append(t.stop, provider.Shutdown)
	return nil
}

// choose makes the exporter that a variable names. A command writes to standard error what others write to standard output, and has no
// page of its own.
func choose[T any](ctx context.Context, o Options, variable string, named func(context.Context) (T, error), console func() (T, error)) (T, error) {
	var nothing T
	switch value := os.Getenv(variable); {
	case o.Command && value == "prometheus":
		return nothing, nil
	case o.Command && value == "console":
		return console()
	case value == "otlp":
		if err := checkProtocol(variable); err != nil {
			return nothing, err
		}
	}
	exporter, err := named(ctx)
	if err != nil {
		return nothing, fmt.Errorf("%s=%q: %w", variable, os.Getenv(variable), err)
	}
	return exporter, nil
}

// checkProtocol names the variable with a protocol that cannot be spoken, which the error of the exporter does not.
func checkProtocol(exporter string) error {
	signal := strings.TrimSuffix(strings.TrimPrefix(exporter, "OTEL_"), "_EXPORTER")
	for _, variable := range []string{"OTEL_EXPORTER_OTLP_" + signal + "_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL"} {
		switch value := os.Getenv(variable); value {
		case "":
			continue
		case "grpc", "http/protobuf":
			return nil
		default:
			return fmt.Errorf("%s is %q; known are grpc and http/protobuf", variable, value)
		}
	}
	return nil
}

// none is the exporter when the environment names none.
func none[T any](context.Context) (T, error) {
	var nothing T
	return nothing, nil
}

// sampler returns the sampler of this package if the environment names none, and nil if it names one, which the SDK then takes. The
// SDK answers a mistake there by keeping every trace; here the sampler of this package stays, and the error tells it.
func sampler() (sdktrace.Sampler, error) {
	const name, argument = "OTEL_TRACES_SAMPLER", "OTEL_TRACES_SAMPLER_ARG"
	own := func(ratio float64) sdktrace.Sampler { return sdktrace.ParentBased(sdktrace.TraceIDRatioBased(ratio)) }
	kind := strings.ToLower(strings.TrimSpace(os.Getenv(name)))
	known := []string{"always_on", "always_off", "traceidratio", "parentbased_always_on", "parentbased_always_off", "parentbased_traceidratio"}
	if kind != "" && !slices.Contains(known, kind) {
		return own(sampleRatio), fmt.Errorf("%s is %q; known are %s", name, kind, strings.Join(known, ", "))
	}
	ratio := sampleRatio
	if value := strings.TrimSpace(os.Getenv(argument)); value != "" && (kind == "" || strings.HasSuffix(kind, "traceidratio")) {
		var err error
		if ratio, err = strconv.ParseFloat(value, 64); err != nil || !(ratio >= 0 && ratio <= 1) {
			return own(sampleRatio), fmt.Errorf("%s is %q; it must be a number from 0 to 1", argument, value)
		}
	}
	if kind != "" {
		return nil, nil //nolint:nilnil // no sampler, no mistake: the SDK reads the environment itself
	}
	return own(ratio), nil
}
