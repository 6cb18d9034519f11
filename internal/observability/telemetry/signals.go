package telemetry

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/contrib/bridges/otelslog"
	"go.opentelemetry.io/contrib/exporters/autoexport"
	"go.opentelemetry.io/otel/exporters/otlp/otlplog/otlploggrpc"
	otelprometheus "go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/exporters/stdout/stdoutmetric"
	sdklog "go.opentelemetry.io/otel/sdk/log"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/resource"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// scope is the instrumentation scope of exported logs and process spans.
const scope = "github.com/lockd/lockd"

// maxSeries limits the series of each metric. It allows for a full job table and the SDK's overflow
// series.
const maxSeries = locktypes.MaxJobs + locktypes.MaxPrefixJobs + 1

// setMetrics creates a meter provider with a reader for the Prometheus handler, and with
// pushReaders.
func (t *Telemetry) setMetrics(res *resource.Resource, r *prometheus.Registry, pushReaders []sdkmetric.Reader) error {
	reader, err := otelprometheus.New(otelprometheus.WithRegisterer(r), otelprometheus.WithoutScopeInfo())
	if err != nil {
		return fmt.Errorf("create Prometheus exporter: %w", err)
	}
	options := []sdkmetric.Option{sdkmetric.WithResource(res), sdkmetric.WithReader(reader)}
	if os.Getenv("OTEL_GO_X_CARDINALITY_LIMIT") == "" { // the option would override this variable
		options = append(options, sdkmetric.WithCardinalityLimit(maxSeries))
	}
	for _, pushReader := range pushReaders {
		options = append(options, sdkmetric.WithReader(pushReader))
	}
	provider := sdkmetric.NewMeterProvider(options...)
	t.MeterProvider = provider
	t.shutdownFuncs = append(t.shutdownFuncs, provider.Shutdown)
	return nil
}

// newPushReaders returns a reader for each configured metrics exporter. If o.Command is set, the
// console exporter writes to standard error, and the prometheus exporter is disabled.
func (t *Telemetry) newPushReaders(ctx context.Context, o Options) []sdkmetric.Reader {
	names := exporters(metricsExporter)
	if o.Command {
		names = slices.DeleteFunc(names, func(name string) bool { return name == "prometheus" })
	}
	return newExporters(t, "METRICS", names, func(name string) (sdkmetric.Reader, error) {
		if name != "console" || !o.Command {
			return autoexport.NewMetricReader(ctx)
		}
		exporter, err := stdoutmetric.New(stdoutmetric.WithWriter(os.Stderr))
		if err != nil {
			return nil, err
		}
		return sdkmetric.NewPeriodicReader(exporter), nil
	})
}

// setLogs makes the logger also write to the log exporters, if any are configured.
func (t *Telemetry) setLogs(ctx context.Context, res *resource.Resource, o Options) {
	logExporters := newExporters(t, "LOGS", exporters(logsExporter), func(name string) (sdklog.Exporter, error) {
		return newLogExporter(ctx, name)
	})
	if len(logExporters) == 0 {
		return
	}
	options := []sdklog.LoggerProviderOption{sdklog.WithResource(res)}
	for _, exporter := range logExporters {
		options = append(options, sdklog.WithProcessor(sdklog.NewBatchProcessor(exporter)))
	}
	provider := sdklog.NewLoggerProvider(options...)
	bridge := otelslog.NewHandler(scope, otelslog.WithLoggerProvider(provider), otelslog.WithVersion(o.Version))
	local := LogHandler(o.logHandler())
	t.Logger = slog.New(slog.NewMultiHandler(local, levelFilter{bridge, local}))
	t.shutdownFuncs = append(t.shutdownFuncs, provider.Shutdown)
}

// newLogExporter creates the exporter otlp or console.
func newLogExporter(ctx context.Context, name string) (sdklog.Exporter, error) {
	_, protocol := otlpSetting("LOGS", "PROTOCOL")
	_, target := otlpSetting("LOGS", "ENDPOINT")
	if name != "otlp" || protocol != "grpc" || target == "" || isHTTPURL(target) {
		return autoexport.NewLogExporter(ctx)
	}
	// Unlike the other gRPC exporters, this one would use only the host of the variable's URL, and
	// would turn off TLS for every scheme but https.
	defer overrideEnv(otlpPrefix+"ENDPOINT", "")()
	defer overrideEnv(otlpPrefix+"LOGS_ENDPOINT", "")()
	return otlploggrpc.New(ctx, otlploggrpc.WithEndpoint(target))
}

// newExporters creates the named exporters of the signal METRICS or LOGS, and reports failures in
// t.Err. During each call of create, the environment selects only that exporter, as package
// autoexport requires.
func newExporters[T any](t *Telemetry, signal string, names []string, create func(name string) (T, error)) []T {
	variable, protocol := otlpSetting(signal, "PROTOCOL")
	if protocol == "http/json" && slices.Contains(names, "otlp") {
		// The SDK encodes only traces as JSON. A collector accepts both encodings at the same URL.
		defer overrideEnv(otlpPrefix+signal+"_PROTOCOL", "http/protobuf")()
		t.addError(fmt.Errorf("%s is http/json, but %s are sent as http/protobuf", variable, strings.ToLower(signal)),
			false)
	}
	names, restoreEndpoint := t.useEndpoint(signal, names, false)
	defer restoreEndpoint()
	selector := "OTEL_" + signal + "_EXPORTER"
	var created []T
	for _, name := range names {
		restore := overrideEnv(selector, name)
		exporter, err := create(name)
		restore()
		if err != nil {
			t.addError(fmt.Errorf("create the exporter %s of %s: %w", name, selector, err), false)
			continue
		}
		created = append(created, exporter)
	}
	return created
}
