package telemetry

import (
	"context"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"

	"github.com/lockd/lockd/internal/frontend/apitypes"
)

// StartProcessSpan starts a span for one run of a program under the given locks. The program name
// may be empty. The returned function ends the span; a nonzero exit code marks the span as failed,
// with cause as the message and its code as error.type.
func (t *Telemetry) StartProcessSpan(
	ctx context.Context,
	name, program string,
	locks []string,
) (_ context.Context, end func(exitCode int, cause error)) {
	ctx, span := t.TracerProvider.Tracer(scope).Start(ctx, name)
	// OTLP cannot encode invalid UTF-8, and one such string would fail the whole batch.
	clean := func(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
	names := make([]string, len(locks))
	for i := range locks {
		names[i] = clean(locks[i])
	}
	if len(names) > 0 {
		span.SetAttributes(attribute.String("lockd.lock.name", names[0]))
	}
	if len(names) > 1 {
		span.SetAttributes(attribute.StringSlice("lockd.lock.names", names))
	}
	if program != "" {
		span.SetAttributes(semconv.ProcessExecutableName(clean(program)))
	}
	return ctx, func(exitCode int, cause error) {
		span.SetAttributes(semconv.ProcessExitCode(exitCode))
		if exitCode != 0 {
			span.SetAttributes(semconv.ErrorTypeKey.String(apitypes.LookupError(cause).Code))
			span.SetStatus(codes.Error, clean(cause.Error()))
		}
		span.End()
	}
}
