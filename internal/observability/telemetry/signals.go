package telemetry

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/contrib/bridges/otelslog"
	"go.opentelemetry.io/contrib/exporters/autoexport"
	otelprometheus "go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/exporters/stdout/stdoutmetric"
	sdklog "go.opentelemetry.io/otel/sdk/log"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/resource"
)

// scope is the instrumentation scope of exported logs and process spans.
const scope = "github.com/lockd/lockd"

// Environment variables that select the exporters.
const (
	tracesExporter  = "OTEL_TRACES_EXPORTER"
	metricsExporter = "OTEL_METRICS_EXPORTER"
	logsExporter    = "OTEL_LOGS_EXPORTER"
)

// setMetrics creates a meter provider with a reader for the Prometheus handler, and with pushReader
// unless it is nil.
func (t *Telemetry) setMetrics(res *resource.Resource, r *prometheus.Registry, pushReader sdkmetric.Reader) error {
	reader, err := otelprometheus.New(otelprometheus.WithRegisterer(r), otelprometheus.WithoutScopeInfo())
	if err != nil {
		return fmt.Errorf("create Prometheus exporter: %w", err)
	}
	options := []sdkmetric.Option{sdkmetric.WithResource(res), sdkmetric.WithReader(reader)}
	if pushReader != nil {
		options = append(options, sdkmetric.WithReader(pushReader))
	}
	provider := sdkmetric.NewMeterProvider(options...)
	t.MeterProvider = provider
	t.shutdownFuncs = append(t.shutdownFuncs, provider.Shutdown)
	return nil
}

// newPushReader returns the reader of the configured metrics exporter, or nil if there is none.
func newPushReader(ctx context.Context, o Options) (sdkmetric.Reader, error) {
	reader, err := newExporter(ctx, o, metricsExporter, func(ctx context.Context) (sdkmetric.Reader, error) {
		return autoexport.NewMetricReader(ctx, autoexport.WithFallbackMetricReader(noExporter[sdkmetric.Reader]))
	}, func() (sdkmetric.Reader, error) {
		exporter, err := stdoutmetric.New(stdoutmetric.WithWriter(os.Stderr))
		return sdkmetric.NewPeriodicReader(exporter), err
	})
	if err != nil || autoexport.IsNoneMetricReader(reader) {
		return nil, err
	}
	return reader, nil
}

// setLogs makes the logger also write to the log exporter, if one is configured.
func (t *Telemetry) setLogs(ctx context.Context, res *resource.Resource, o Options) error {
	exporter, err := newExporter(ctx, o, logsExporter, func(ctx context.Context) (sdklog.Exporter, error) {
		return autoexport.NewLogExporter(ctx, autoexport.WithFallbackLogExporter(noExporter[sdklog.Exporter]))
	}, nil)
	if err != nil || exporter == nil || autoexport.IsNoneLogExporter(exporter) {
		return err
	}
	provider := sdklog.NewLoggerProvider(sdklog.WithResource(res),
		sdklog.WithProcessor(sdklog.NewBatchProcessor(exporter)))
	bridge := otelslog.NewHandler(scope, otelslog.WithLoggerProvider(provider), otelslog.WithVersion(o.Version))
	local := LogHandler(o.logHandler())
	t.Logger = slog.New(slog.NewMultiHandler(local, levelFilter{bridge, local}))
	t.shutdownFuncs = append(t.shutdownFuncs, provider.Shutdown)
	return nil
}

// newExporter creates the exporter that an environment variable selects. If o.Command is set, the
// console exporter writes to standard error instead of standard output, and the prometheus exporter
// is disabled.
func newExporter[T any](
	ctx context.Context,
	o Options,
	variable string,
	fromEnv func(context.Context) (T, error),
	console func() (T, error),
) (T, error) {
	var zero T
	switch value := os.Getenv(variable); {
	case o.Command && value == "prometheus":
		return zero, nil
	case o.Command && value == "console":
		return console()
	case value == "otlp":
		if err := checkProtocol(variable); err != nil {
			return zero, err
		}
	}
	exporter, err := fromEnv(ctx)
	if err != nil {
		return zero, fmt.Errorf("%s=%q: %w", variable, os.Getenv(variable), err)
	}
	return exporter, nil
}

// checkProtocol validates the OTLP protocol setting for traces, metrics or logs. The argument is
// the name of the variable that selects the exporter. Unlike the SDK's error, the returned error
// names the invalid variable.
func checkProtocol(exporter string) error {
	signal := strings.TrimSuffix(strings.TrimPrefix(exporter, "OTEL_"), "_EXPORTER")
	switch variable, value := otlpSetting(signal, "PROTOCOL"); value {
	case "", "grpc", "http/protobuf":
		return nil
	default:
		return fmt.Errorf("invalid %s %q (use grpc or http/protobuf)", variable, value)
	}
}

// otlpSetting returns the variable that determines an OTLP setting such as ENDPOINT for a signal
// such as TRACES, and its value. The signal's own variable takes precedence over the general one.
func otlpSetting(signal, setting string) (variable, value string) {
	variable = "OTEL_EXPORTER_OTLP_" + signal + "_" + setting
	if os.Getenv(variable) == "" {
		variable = "OTEL_EXPORTER_OTLP_" + setting
	}
	return variable, strings.TrimSpace(os.Getenv(variable))
}

// noExporter is the fallback if the environment selects no exporter.
func noExporter[T any](context.Context) (T, error) {
	var zero T
	return zero, nil
}
