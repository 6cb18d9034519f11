package gateway

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	metricnoop "go.opentelemetry.io/otel/metric/noop"
	"go.opentelemetry.io/otel/trace"
	tracenoop "go.opentelemetry.io/otel/trace/noop"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/buildinfo"
)

const instrumentationName = "github.com/lockd/lockd/internal/gateway"

// telemetry holds the instruments of a gateway.
type telemetry struct {
	tracer      trace.Tracer // nil if tracing is off
	duration    metric.Float64Histogram
	connections metric.Int64UpDownCounter
	ready       metric.Int64Gauge
	attributes  sync.Map // requestLabels to metric.MeasurementOption
}

// requestLabels are the attributes of the duration histogram.
type requestLabels struct {
	protocol  Protocol
	operation string
	result    string
	errorType string // empty unless the request counts as a failure of the server
}

// newTelemetry creates the instruments. A nil provider disables its signal.
func newTelemetry(tracers trace.TracerProvider, meters metric.MeterProvider) (*telemetry, error) {
	version := buildinfo.Read().Version
	var tracer trace.Tracer
	if _, isOff := tracers.(tracenoop.TracerProvider); tracers != nil && !isOff {
		tracer = tracers.Tracer(instrumentationName, trace.WithInstrumentationVersion(version))
	}
	if meters == nil {
		meters = metricnoop.NewMeterProvider()
	}
	meter := meters.Meter(instrumentationName, metric.WithInstrumentationVersion(version))
	duration, durationErr := meter.Float64Histogram("lockd.gateway.request.duration", metric.WithUnit("s"),
		metric.WithDescription("Duration of Redis commands and Kubernetes requests."),
		metric.WithExplicitBucketBoundaries( // the same as for the requests of a node
			.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10))
	connections, connectionsErr := meter.Int64UpDownCounter("lockd.gateway.connections",
		metric.WithUnit("{connection}"), metric.WithDescription("Open client connections."))
	ready, readyErr := meter.Int64Gauge("lockd.gateway.ready",
		metric.WithDescription("1 if the gateway can serve callers, otherwise 0."))
	return &telemetry{
		tracer: tracer, duration: duration, connections: connections, ready: ready,
	}, errors.Join(durationErr, connectionsErr, readyErr)
}

// StartRequest starts the span of a command or an HTTP request. The function end ends the span and
// records the request's duration. The operation is a metric label, so it must come from a fixed
// set.
func (g *Gateway) StartRequest(
	ctx context.Context, p Protocol, operation string,
) (_ context.Context, end func(err error)) {
	t, start := g.telemetry, time.Now()
	spanCtx := t.startSpan(ctx, p, operation)
	return spanCtx, func(err error) {
		labels := newRequestLabels(p, operation, err)
		if t.tracer != nil {
			endSpan(trace.SpanFromContext(spanCtx), labels)
		}
		t.duration.Record(spanCtx, time.Since(start).Seconds(), t.attributesOf(labels))
	}
}

// attributesOf returns a cached attribute set, because building one allocates and sorts.
func (t *telemetry) attributesOf(labels requestLabels) metric.MeasurementOption {
	cached, _ := t.attributes.Load(labels)
	option, ok := cached.(metric.MeasurementOption)
	if !ok {
		attributes := []attribute.KeyValue{
			attribute.String("protocol", string(labels.protocol)),
			attribute.String("operation", labels.operation), attribute.String("result", labels.result),
		}
		if labels.errorType != "" {
			attributes = append(attributes, attribute.String("error.type", labels.errorType))
		}
		option = metric.WithAttributes(attributes...)
		t.attributes.Store(labels, option)
	}
	return option
}

// failures classifies the errors that a node also counts as failures. The first match applies.
var failures = []struct {
	err               error
	result, errorType string
	isHTTPClientError bool // the status is 4xx, which OpenTelemetry does not count against a server
}{
	{ErrUnauthenticated, "denied", "UNAUTHENTICATED", true},
	{client.ErrForbidden, "denied", "FORBIDDEN", true},
	{ErrOutcomeUnknown, "unavailable", "UNCERTAIN", false},
	{client.ErrOverloaded, "unavailable", "OVERLOADED", true},
	{client.ErrStateFull, "unavailable", "STATE_FULL", false},
	{client.ErrDiskFull, "unavailable", "DISK_FULL", false},
	{client.ErrVersion, "unavailable", "UNSUPPORTED", false},
	{client.ErrClosed, "unavailable", "SHUTTING_DOWN", false},
	{client.ErrUnavailable, "unavailable", "UNAVAILABLE", false},
	{context.DeadlineExceeded, "unavailable", "UNAVAILABLE", false},
}

// newRequestLabels classifies the error of a request. Invalid input and conflicts are not failures:
// libraries routinely cause NOSCRIPT, for example.
func newRequestLabels(p Protocol, operation string, err error) requestLabels {
	if err == nil {
		return requestLabels{p, operation, "ok", ""}
	}
	for _, f := range failures {
		switch {
		case !errors.Is(err, f.err):
		case p == Kubernetes && f.isHTTPClientError:
			return requestLabels{p, operation, f.result, ""}
		default:
			return requestLabels{p, operation, f.result, f.errorType}
		}
	}
	return requestLabels{p, operation, "rejected", ""}
}

// TrackConnection counts a client connection as open until done is called.
func (g *Gateway) TrackConnection(ctx context.Context, p Protocol) (done func()) {
	protocol := metric.WithAttributes(attribute.String("protocol", string(p)))
	g.telemetry.connections.Add(ctx, 1, protocol)
	return func() { g.telemetry.connections.Add(ctx, -1, protocol) }
}
