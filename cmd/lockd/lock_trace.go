package main

import (
	"context"
	"os"
	"time"

	"go.opentelemetry.io/otel/propagation"

	"github.com/lockd/lockd/internal/observability/telemetry"
)

// traceParentVariable passes the W3C trace context to child processes.
const traceParentVariable = "TRACEPARENT"

// tracing is the telemetry of one command.
type tracing struct{ *telemetry.Telemetry }

// startTracing sets up the exporters that the OTEL_* variables configure, and returns a context
// with the inherited trace parent. Invalid variables cause a warning and not an error, because they
// may be intended for the child command.
func (c *cmdContext) startTracing(ctx context.Context) (*tracing, context.Context) {
	t := telemetry.Setup(ctx, telemetry.Options{Service: "lockd-command", Version: version(), Command: true})
	if t.Err != nil {
		c.Infof("ignoring invalid telemetry configuration: %v", t.Err)
	}
	carrier := propagation.MapCarrier{"traceparent": os.Getenv(traceParentVariable)}
	return &tracing{t}, propagation.TraceContext{}.Extract(ctx, carrier)
}

// traceFlushTimeout limits how long an unresponsive collector can delay the exit.
const traceFlushTimeout = time.Second

// stop flushes the recorded telemetry. Errors are ignored, so that they do not affect the exit
// code.
func (t *tracing) stop(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), traceFlushTimeout)
	defer cancel()
	_ = t.Shutdown(ctx)
}

// traceParent returns the value of TRACEPARENT for a child process, or "" if ctx has no trace.
func traceParent(ctx context.Context) string {
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	return carrier["traceparent"]
}
