package main

import (
	sdktrace "go.opentelemetry.io/otel/sdk/trace"  //nolint:depguard // the SDK is the reference of a comparison
	"go.opentelemetry.io/otel/sdk/trace/tracetest" //nolint:depguard // as above
)

// newTracerProvider returns a provider that batches its spans and then discards them.
func newTracerProvider() *sdktrace.TracerProvider {
	return sdktrace.NewTracerProvider(sdktrace.WithBatcher(tracetest.NewNoopExporter()))
}
