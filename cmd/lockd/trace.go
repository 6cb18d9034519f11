package main

import (
	"context"
	"os"
	"time"

	"go.opentelemetry.io/otel/propagation"

	"github.com/lockd/lockd/internal/observability/telemetry"
)

// traceParentVariable carries the context of a trace from a program to those it starts.
const traceParentVariable = "TRACEPARENT"

// tracing is the telemetry of one command.
type tracing struct{ *telemetry.Telemetry }

// telemetry sets up what the OTEL_* variables ask for, and returns a context within the trace that this program was started in. The
// variables may be meant for the command that is run: what lockd cannot do with them is told, and stops nothing.
func (c *call) telemetry(ctx context.Context) (*tracing, context.Context) {
	t := telemetry.Setup(ctx, telemetry.Options{Service: "lockd-command", Version: version(), Command: true})
	if t.Problem != nil {
		c.say("telemetry that the environment asks for is left out: %v", t.Problem)
	}
	carrier := propagation.MapCarrier{"traceparent": os.Getenv(traceParentVariable)}
	return &tracing{t}, propagation.TraceContext{}.Extract(ctx, carrier)
}

// sendingMax is how long the end of a command waits for a collector that does not answer.
const sendingMax = time.Second

// stop sends what was recorded. That it did not arrive does not change how the command ended.
func (t *tracing) stop(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), sendingMax)
	defer cancel()
	_ = t.Shutdown(ctx)
}

// traceParent returns what a child is told of the trace it runs in, empty if there is none.
func traceParent(ctx context.Context) string {
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	return carrier["traceparent"]
}
