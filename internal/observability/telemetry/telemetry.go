package telemetry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"strconv"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	noopmetric "go.opentelemetry.io/otel/metric/noop"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/resource"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"
	nooptrace "go.opentelemetry.io/otel/trace/noop"
)

// ShutdownTimeout is the maximum duration of Shutdown.
const ShutdownTimeout = 3 * time.Second

// defaultCommandFlushTimeout limits how long an unresponsive collector delays the exit of a CLI
// command. It allows for the TCP and TLS handshakes and one request at a round-trip time of 150 ms.
const defaultCommandFlushTimeout = 500 * time.Millisecond

// Options configures Setup.
type Options struct {
	Service  string       // service.name, unless the environment overrides it
	Version  string       // service.version
	Instance string       // service.instance.id, such as the node name; optional
	Logs     slog.Handler // log destination and level; nil disables logging
	// Command indicates a short-lived CLI process, whose environment may be intended for its child
	// processes. In that case, no Prometheus port is opened, no logs are exported, and the console
	// exporter writes to standard error. Trace exports are not retried, and Shutdown has a shorter
	// timeout.
	Command bool
}

// Telemetry holds the providers that Setup created. Only Err may be nil.
type Telemetry struct {
	TracerProvider trace.TracerProvider // a no-op if no exporter is configured
	MeterProvider  metric.MeterProvider
	Metrics        http.Handler // serves metrics to Prometheus
	Logger         *slog.Logger // writes to Options.Logs, with span IDs, and to the log exporter

	// Err describes the settings in the environment that were invalid or could not be applied. The
	// process should report it once and continue.
	Err error
	// ErrIsMinor reports that Err concerns only settings that are commonly intended for other
	// programs: an OTEL_SDK_DISABLED such as 0 or 1, or settings of traces for which no exporter
	// is named.
	ErrIsMinor bool

	shutdownFuncs []func(context.Context) error
	flushTimeout  time.Duration
	sdkErrors     *errorHandler
}

// Setup creates the providers that the environment configures. It does not connect to a collector
// yet and never fails; see Telemetry.Err.
//
// Setup also replaces the SDK's process-wide error handler and logger, in order to log errors such
// as a failed export of metrics. It changes OTEL_ variables while it runs, so it must not run
// concurrently with another Setup or with the start of a child process.
func Setup(ctx context.Context, o Options) *Telemetry {
	t := &Telemetry{
		TracerProvider: nooptrace.NewTracerProvider(),
		MeterProvider:  noopmetric.NewMeterProvider(),
		Logger:         slog.New(LogHandler(o.logHandler())),
		flushTimeout:   ShutdownTimeout,
	}
	// This logger has no exporter, so that a failed export of logs does not cause further exports.
	t.sdkErrors = installErrorHandler(t.Logger, o.Command)
	env := &environment{getenv: os.Getenv}
	t.setProviders(ctx, env, o)
	for _, p := range env.problems {
		t.ErrIsMinor = p.isMinor && (t.Err == nil || t.ErrIsMinor)
		t.Err = errors.Join(t.Err, p.err)
	}
	return t
}

// setProviders creates the providers, and adds its problems to env.
func (t *Telemetry) setProviders(ctx context.Context, env *environment, o Options) {
	registry := newRegistry()
	t.Metrics = newMetricsHandler(registry)
	isDisabled := env.isSDKDisabled()
	if isDisabled && o.Command {
		return
	}
	collected := t.sdkErrors.collect()
	res, err := o.resource(ctx)
	t.sdkErrors.Handle(err)
	resourceErrs := collected()
	defer overrideEnv(resourceVariable, "")() // each provider would report the same errors again
	var pushReaders []sdkmetric.Reader
	// OTEL_SDK_DISABLED is often set for a whole host, and the alerts depend on /metrics.
	if !isDisabled {
		for _, err := range resourceErrs {
			env.add(fmt.Errorf("%s: %w", resourceVariable, err), false)
		}
		traces := env.traces()
		if o.Command {
			t.flushTimeout = commandFlushTimeout(traces)
		} else {
			t.setLogs(ctx, env.logs(), res, o)
		}
		t.setTraces(ctx, traces, res, o)
		pushReaders = t.newPushReaders(ctx, env.metrics(), o)
	}
	if err := t.setMetrics(res, registry, pushReaders); err != nil {
		env.add(err, false)
	}
}

// Shutdown flushes queued data and stops the exporters. It gives up after at most ShutdownTimeout
// or when ctx is done, so do not pass a context that is already canceled. Data that was not sent by
// then is lost, and the error reports the cause. For a CLI command, the error also reports an
// earlier export that failed.
func (t *Telemetry) Shutdown(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, t.flushTimeout)
	defer cancel()
	errs := make([]error, len(t.shutdownFuncs))
	var wg sync.WaitGroup
	for i, shutdown := range t.shutdownFuncs {
		wg.Go(func() { errs[i] = t.sdkErrors.describe(shutdown(ctx)) })
	}
	wg.Wait()
	t.shutdownFuncs = nil
	err := errors.Join(errs...)
	if exportErr := t.sdkErrors.takeLatest(); exportErr != nil {
		return errors.Join(exportErr, err)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("no response from the collector within %v: %w", t.flushTimeout, err)
	}
	return err
}

func (o *Options) logHandler() slog.Handler {
	if o.Logs == nil {
		return slog.DiscardHandler
	}
	return o.Logs
}

// resource returns the resource that describes the process. The environment takes precedence over
// o. On error, the resource contains the attributes that could be parsed.
func (o *Options) resource(ctx context.Context) (*resource.Resource, error) {
	attributes := []attribute.KeyValue{semconv.ServiceName(o.Service), semconv.ServiceVersion(o.Version)}
	if o.Instance != "" {
		attributes = append(attributes, semconv.ServiceInstanceID(o.Instance))
	}
	return resource.New(ctx, resource.WithTelemetrySDK(), resource.WithHost(), resource.WithProcessPID(),
		resource.WithAttributes(attributes...), resource.WithFromEnv())
}

// commandFlushTimeout returns the time for which a CLI command waits for the collector at exit.
func commandFlushTimeout(traces *signal) time.Duration {
	for _, variable := range traces.otlpVariables("TIMEOUT") {
		millis, err := strconv.ParseInt(traces.get(variable), 10, 64)
		switch {
		case err != nil || millis < 0:
		case millis == 0 || millis > ShutdownTimeout.Milliseconds(): // 0 means no limit
			return ShutdownTimeout
		default:
			return time.Duration(millis) * time.Millisecond
		}
	}
	return defaultCommandFlushTimeout
}
