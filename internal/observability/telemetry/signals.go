package telemetry

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/contrib/bridges/otelslog"
	"go.opentelemetry.io/contrib/exporters/autoexport"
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
func (t *Telemetry) newPushReaders(ctx context.Context, s *signal, o Options) []sdkmetric.Reader {
	defer t.enter(s)()
	if o.Command {
		s.exporters = slices.DeleteFunc(s.exporters, func(name string) bool { return name == "prometheus" })
	}
	return newExporters(t, s, func(name string) (sdkmetric.Reader, error) {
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
func (t *Telemetry) setLogs(ctx context.Context, s *signal, res *resource.Resource, o Options) {
	defer t.enter(s)()
	logExporters := newExporters(t, s, func(string) (sdklog.Exporter, error) { return autoexport.NewLogExporter(ctx) })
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

// enter prepares the environment for the SDK to read the settings of s. The function leave restores
// the environment, and attributes the SDK's errors in the meantime to s.
func (t *Telemetry) enter(s *signal) (leave func()) {
	restore := s.apply()
	collected := t.sdkErrors.collect()
	return func() {
		restore()
		for _, err := range collected() {
			s.report(err)
		}
	}
}

// newExporters creates the exporters of s, and reports failures. During each call of create, the
// environment selects only that exporter, as package autoexport requires.
func newExporters[T any](t *Telemetry, s *signal, create func(name string) (T, error)) []T {
	var created []T
	for _, name := range s.exporters {
		restore := overrideEnv(s.selector(), name)
		exporter, err := create(name)
		restore()
		if err != nil {
			t.sdkErrors.Handle(fmt.Errorf("create the exporter %s of %s: %w", name, s.selector(), err))
			continue
		}
		created = append(created, exporter)
	}
	return created
}
