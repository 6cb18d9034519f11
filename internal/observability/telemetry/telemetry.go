package telemetry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"strconv"
	"strings"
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

const sdkDisabledVariable = "OTEL_SDK_DISABLED"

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
	// programs: an OTEL_SDK_DISABLED such as 0 or 1, or trace settings without
	// OTEL_TRACES_EXPORTER.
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
// export of metrics.
func Setup(ctx context.Context, o Options) *Telemetry {
	t := &Telemetry{
		TracerProvider: nooptrace.NewTracerProvider(),
		MeterProvider:  noopmetric.NewMeterProvider(),
		Logger:         slog.New(LogHandler(o.logHandler())),
		flushTimeout:   ShutdownTimeout,
	}
	if o.Command {
		t.flushTimeout = commandFlushTimeout()
	}
	registry := newRegistry()
	t.Metrics = newMetricsHandler(registry)
	disabled, err := sdkDisabled()
	_, notBoolean := strconv.ParseBool(strings.TrimSpace(os.Getenv(sdkDisabledVariable)))
	t.addError(err, notBoolean == nil)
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
	// Call this before setLogs, so that export errors are logged only locally.
	t.handleSDKErrors(o)
	if !o.Command {
		t.addError(t.setLogs(ctx, res, o), false)
	}
	t.addError(t.setTraces(ctx, res, o), os.Getenv(tracesExporter) == "")
	pushReader, err := newPushReader(ctx, o)
	t.addError(err, false)
	t.addError(t.setMetrics(res, registry, pushReader), false)
	return t
}

// addError appends err to t.Err. It skips duplicates, because one invalid setting can affect
// traces, metrics and logs alike.
func (t *Telemetry) addError(err error, isMinor bool) {
	if err == nil {
		return
	}
	t.ErrIsMinor = isMinor && (t.Err == nil || t.ErrIsMinor)
	if t.Err == nil || !strings.Contains(t.Err.Error(), err.Error()) {
		t.Err = errors.Join(t.Err, err)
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
		wg.Go(func() { errs[i] = shutdown(ctx) })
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

// sdkDisabled parses OTEL_SDK_DISABLED. As the specification requires in its section on Boolean
// variables, only the case-insensitive string "true" is true, and an invalid value is reported.
func sdkDisabled() (bool, error) {
	switch value := strings.TrimSpace(os.Getenv(sdkDisabledVariable)); strings.ToLower(value) {
	case "true":
		return true, nil
	case "false", "":
		return false, nil
	default:
		return false, fmt.Errorf("invalid OTEL_SDK_DISABLED %q (use true or false); assuming false", value)
	}
}

// commandFlushTimeout returns the time for which a CLI command waits for the collector at exit.
func commandFlushTimeout() time.Duration {
	_, value := otlpSetting("TRACES", "TIMEOUT")
	millis, err := strconv.ParseInt(value, 10, 64)
	if err != nil || millis <= 0 { // the exporter reports an invalid value
		return defaultCommandFlushTimeout
	}
	return time.Duration(min(millis, ShutdownTimeout.Milliseconds())) * time.Millisecond
}

// handleSDKErrors logs the SDK's internal errors. For a CLI command, which has no log, it also
// saves the latest one for Shutdown.
func (t *Telemetry) handleSDKErrors(o Options) {
	logger := t.Logger
	t.handleError = func(err error) {
		logger.Warn("telemetry failed", "error", err)
		if o.Command {
			t.exportErr.Store(&err)
		}
	}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(t.handleError))
}
