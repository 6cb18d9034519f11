package telemetry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	noopmetric "go.opentelemetry.io/otel/metric/noop"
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
	// exporter writes to standard error. Every root span is sampled by default, trace exports are
	// not retried, and Shutdown has a shorter timeout.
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
	// programs: an OTEL_SDK_DISABLED such as 0 or 1, or settings of a signal for which no
	// exporter is named.
	ErrIsMinor bool

	shutdownFuncs []func(context.Context) error
	flushTimeout  time.Duration
	handleError   func(error)
	exportErr     atomic.Pointer[error] // the latest SDK error of a CLI command
}

// Setup creates the providers that the environment configures. It does not connect to a collector
// yet and never fails; see Telemetry.Err.
//
// Setup also replaces the SDK's process-wide error handler, in order to log errors such as a failed
// export of metrics. It changes OTEL_ variables while it runs, so it must not run concurrently with
// another Setup or with the start of a child process.
func Setup(ctx context.Context, o Options) *Telemetry {
	t := &Telemetry{
		TracerProvider: nooptrace.NewTracerProvider(),
		MeterProvider:  noopmetric.NewMeterProvider(),
		Logger:         slog.New(LogHandler(o.logHandler())),
		flushTimeout:   ShutdownTimeout,
	}
	registry := newRegistry()
	t.Metrics = newMetricsHandler(registry)
	disabled := t.isSDKDisabled()
	if disabled && o.Command {
		return t
	}
	res, err := o.resource(ctx)
	if disabled {
		// The variable is often set for a whole host, and the alerts depend on /metrics.
		t.addError(t.setMetrics(res, registry, nil), false)
		return t
	}
	t.addError(err, false)
	restoreEnv := t.normalizeEnv(o)
	defer restoreEnv()
	// Call this before setLogs, so that export errors are logged only locally.
	t.handleSDKErrors(o)
	if o.Command {
		t.flushTimeout = commandFlushTimeout()
	} else {
		t.setLogs(ctx, res, o)
	}
	t.setTraces(ctx, res, o)
	t.addError(t.setMetrics(res, registry, t.newPushReaders(ctx, o)), false)
	return t
}

// addError appends err to t.Err, unless it is nil.
func (t *Telemetry) addError(err error, isMinor bool) {
	if err == nil {
		return
	}
	t.ErrIsMinor = isMinor && (t.Err == nil || t.ErrIsMinor)
	t.Err = errors.Join(t.Err, err)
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
		wg.Go(func() { errs[i] = withProtocolHint(shutdown(ctx)) })
	}
	wg.Wait()
	t.shutdownFuncs = nil
	err := errors.Join(errs...)
	if exportErr := t.exportErr.Swap(nil); exportErr != nil {
		return errors.Join(*exportErr, err)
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
	res, err := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithHost(), resource.WithProcessPID(),
		resource.WithAttributes(attributes...), resource.WithFromEnv())
	if err != nil {
		err = fmt.Errorf("OTEL_RESOURCE_ATTRIBUTES: %w", err)
	}
	return res, err
}

// commandFlushTimeout returns the time for which a CLI command waits for the collector at exit.
func commandFlushTimeout() time.Duration {
	_, value := otlpSetting("TRACES", "TIMEOUT")
	millis, err := strconv.ParseInt(value, 10, 64)
	if err != nil { // unset
		return defaultCommandFlushTimeout
	}
	return time.Duration(min(millis, ShutdownTimeout.Milliseconds())) * time.Millisecond
}

// handleSDKErrors logs the SDK's internal errors. For a CLI command, which has no log, it also
// saves the latest one for Shutdown.
func (t *Telemetry) handleSDKErrors(o Options) {
	logger := t.Logger
	t.handleError = func(err error) {
		err = withProtocolHint(err)
		logger.Warn("telemetry failed", "error", err)
		if o.Command {
			t.exportErr.Store(&err)
		}
	}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(t.handleError))
}
