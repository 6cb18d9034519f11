package lockcmd

import (
	"context"
	"os"
	"slices"
	"strings"

	"go.opentelemetry.io/otel/propagation"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
	"github.com/lockd/lockd/internal/observability/telemetry"
)

// traceStateVariable passes the W3C trace state to child processes.
const traceStateVariable = "TRACESTATE"

// tracing is the telemetry of one lockd process.
type tracing struct {
	*telemetry.Telemetry
	endSpan func(exitCode int, cause error)
}

// startTracing sets up the exporters that the OTEL_* variables configure, and starts the span of
// this process as a child of the inherited trace context. The caller must call stopTracing.
//
// Invalid variables cause a warning and not an error, because they may be intended for the child
// command.
func (c *runner) startTracing(ctx context.Context, req *lockRequest) context.Context {
	t := telemetry.Setup(ctx, telemetry.Options{Service: "lockd-command", Version: c.Version, Command: true})
	if t.Err != nil {
		report := c.Infof
		if t.ErrIsMinor {
			report = c.Noticef
		}
		report("warning: telemetry configuration: %v", t.Err)
	}
	inherited := os.Getenv(supervise.TraceParentVariable)
	parent := propagation.TraceContext{}.Extract(ctx,
		propagation.MapCarrier{"traceparent": inherited, "tracestate": os.Getenv(traceStateVariable)})
	ctx, endSpan := t.StartProcessSpan(parent, "lockd."+strings.Join(c.Path(), "."), "", req.names)
	if inherited != "" && traceParent(parent) == "" && traceParent(ctx) != "" {
		c.Noticef("ignoring invalid %s %q; starting a new trace", supervise.TraceParentVariable, inherited)
	}
	c.tracing = tracing{t, endSpan}
	return ctx
}

// stopTracing ends the span of this process with the given result, and flushes the exporters. A
// failed export does not affect the exit code.
func (c *runner) stopTracing(ctx context.Context, result error) {
	code, _ := exit.Status(result)
	c.tracing.endSpan(code, result)
	if err := c.tracing.Shutdown(context.WithoutCancel(ctx)); err != nil {
		c.Noticef("traces were not exported: %v", err)
	}
}

// traceParent returns the value of TRACEPARENT for a child process, or "" if ctx has no trace.
func traceParent(ctx context.Context) string { return traceHeaders(ctx)["traceparent"] }

// withTraceState replaces the TRACESTATE in env with that of ctx. An inherited value belongs to the
// inherited TRACEPARENT, so it is dropped if that trace is not continued.
func withTraceState(ctx context.Context, env []string) []string {
	env = slices.DeleteFunc(env, func(v string) bool { return strings.HasPrefix(v, traceStateVariable+"=") })
	if state := traceHeaders(ctx)["tracestate"]; state != "" {
		env = append(env, traceStateVariable+"="+state)
	}
	return env
}

func traceHeaders(ctx context.Context) propagation.MapCarrier {
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	return carrier
}
