package gateway

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric"
	metricnoop "go.opentelemetry.io/otel/metric/noop"
	"go.opentelemetry.io/otel/trace"
	tracenoop "go.opentelemetry.io/otel/trace/noop"

	client "github.com/lockd/lockd/client/go"
)

const instrumentationName = "github.com/lockd/lockd/internal/gateway"

// telemetry holds the instruments of a gateway.
type telemetry struct {
	tracer      trace.Tracer
	duration    metric.Float64Histogram
	connections metric.Int64UpDownCounter
	ready       metric.Int64Gauge
	attributes  sync.Map // requestLabels to metric.MeasurementOption
}

// requestLabels are the attributes of the duration histogram.
type requestLabels struct {
	protocol          Protocol
	operation, result string
}

// newTelemetry creates the instruments. A nil provider disables its signal.
func newTelemetry(tracers trace.TracerProvider, meters metric.MeterProvider) (*telemetry, error) {
	if tracers == nil {
		tracers = tracenoop.NewTracerProvider()
	}
	if meters == nil {
		meters = metricnoop.NewMeterProvider()
	}
	meter := meters.Meter(instrumentationName)
	duration, durationErr := meter.Float64Histogram("lockd.gateway.request.duration", metric.WithUnit("s"),
		metric.WithDescription("Duration of Redis commands and Kubernetes requests."),
		metric.WithExplicitBucketBoundaries(.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5))
	connections, connectionsErr := meter.Int64UpDownCounter("lockd.gateway.connections",
		metric.WithUnit("{connection}"), metric.WithDescription("Open client connections."))
	ready, readyErr := meter.Int64Gauge("lockd.gateway.ready",
		metric.WithDescription("1 if the cluster has a leader and supports keys, otherwise 0."))
	return &telemetry{
		tracer: tracers.Tracer(instrumentationName), duration: duration, connections: connections, ready: ready,
	}, errors.Join(durationErr, connectionsErr, readyErr)
}

// StartRequest starts the span of a command or an HTTP request. The function end ends the span and
// records the request's duration. The operation is a metric label, so it must come from a fixed
// set.
func (g *Gateway) StartRequest(
	ctx context.Context, p Protocol, operation string,
) (_ context.Context, end func(err error)) {
	t, start := g.telemetry, time.Now()
	//nolint:spancheck // the caller ends the span through end
	ctx, span := t.tracer.Start(ctx, string(p)+" "+operation, trace.WithSpanKind(trace.SpanKindServer))
	return ctx, func(err error) { //nolint:spancheck // see above
		labels := requestLabels{p, operation, resultLabel(err)}
		if err != nil {
			span.SetStatus(codes.Error, labels.result) // the error text may quote a lock's value
		}
		span.End()
		t.duration.Record(ctx, time.Since(start).Seconds(), t.attributesOf(labels))
	}
}

// attributesOf returns a cached attribute set, because building one allocates and sorts.
func (t *telemetry) attributesOf(labels requestLabels) metric.MeasurementOption {
	cached, _ := t.attributes.Load(labels)
	option, ok := cached.(metric.MeasurementOption)
	if !ok {
		option = metric.WithAttributes(attribute.String("protocol", string(labels.protocol)),
			attribute.String("operation", labels.operation), attribute.String("result", labels.result))
		t.attributes.Store(labels, option)
	}
	return option
}

// resultLabel classifies the error of a request.
func resultLabel(err error) string {
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, ErrUnauthenticated), errors.Is(err, client.ErrForbidden):
		return "denied"
	case errors.Is(err, ErrOutcomeUnknown), errors.Is(err, client.ErrUnavailable), errors.Is(err, client.ErrVersion),
		errors.Is(err, client.ErrOverloaded), errors.Is(err, client.ErrStateFull), errors.Is(err, client.ErrDiskFull),
		errors.Is(err, context.DeadlineExceeded):
		return "unavailable"
	}
	return "rejected"
}

// TrackConnection counts a client connection as open until done is called.
func (g *Gateway) TrackConnection(ctx context.Context, p Protocol) (done func()) {
	protocol := metric.WithAttributes(attribute.String("protocol", string(p)))
	g.telemetry.connections.Add(ctx, 1, protocol)
	return func() { g.telemetry.connections.Add(ctx, -1, protocol) }
}
