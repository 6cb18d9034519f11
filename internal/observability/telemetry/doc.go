// Package telemetry sets up the OpenTelemetry SDK for traces, metrics and logs. All other packages
// use only the OpenTelemetry API and receive their providers through their configuration.
//
//	t := telemetry.Setup(ctx, telemetry.Options{Service: "lockd", Version: version, Logs: handler})
//	defer t.Shutdown(context.WithoutCancel(ctx))
//
// Telemetry errors are never fatal. Invalid settings are ignored and reported in Telemetry.Err.
//
// # Configuration
//
// The package is configured by the standard environment variables:
//
//   - OTEL_TRACES_EXPORTER, OTEL_METRICS_EXPORTER and OTEL_LOGS_EXPORTER: none, or a list of otlp
//     and console. Metrics also support prometheus, which listens on a separate port.
//   - OTEL_EXPORTER_OTLP_*: endpoint, protocol, headers, certificate and timeout.
//   - OTEL_TRACES_SAMPLER and OTEL_TRACES_SAMPLER_ARG.
//   - OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES.
//   - OTEL_BSP_* and OTEL_METRIC_EXPORT_INTERVAL.
//   - OTEL_SDK_DISABLED=true, which disables all exporters.
//
// Keywords are case-insensitive. An empty or invalid value counts as unset.
//
// The default exporter is none, except that an OTLP endpoint selects otlp for traces. No error or
// log record contains a secret from these variables.
//
// The Prometheus handler is always available, in addition to any exporter. It serves application,
// Go runtime and process metrics. It includes exemplars if the scraper requests the OpenMetrics
// format.
//
// # Concurrency
//
// All functions and providers are safe for concurrent use. An unresponsive collector never blocks
// instrumented code: data that does not fit in the queue is dropped, and Shutdown waits for at most
// ShutdownTimeout.
package telemetry
