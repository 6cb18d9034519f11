package main

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	otelprometheus "go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"

	"github.com/lockd/lockd/lockd"
)

// enableMetrics makes the node record its metrics and serve them at /metrics on its HTTP port.
func enableMetrics(config *lockd.Config) error {
	registry := prometheus.NewRegistry()
	exporter, err := otelprometheus.New(otelprometheus.WithRegisterer(registry), otelprometheus.WithoutScopeInfo())
	if err != nil {
		return fmt.Errorf("create Prometheus exporter: %w", err)
	}
	// The default limit of 2,000 series per metric is too low for a full job table.
	config.MeterProvider = metric.NewMeterProvider(metric.WithReader(exporter), metric.WithCardinalityLimit(52_000))
	config.Metrics = promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
	return nil
}
