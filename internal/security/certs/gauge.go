package certs

import (
	"context"
	"fmt"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
)

// RegisterMetrics registers the gauge lockd.tls.cert.expiry, which reports the seconds until the
// certificate of each port expires, and likewise for each client certificate that is due for
// renewal. The gauge remains registered until the provider is shut down. Stores that are nil or
// have no certificate are skipped.
func RegisterMetrics(provider metric.MeterProvider, ports map[string]*Store) error {
	attrs := make(map[string]metric.ObserveOption, len(ports))
	for port := range ports {
		attrs[port] = metric.WithAttributeSet(attribute.NewSet(attribute.String("lockd.port", port)))
	}
	// The meter name differs from this package's import path. Exported metrics carry the name, so
	// it must not change.
	_, err := provider.Meter("github.com/lockd/lockd/internal/certs").Float64ObservableGauge("lockd.tls.cert.expiry",
		metric.WithUnit("s"),
		metric.WithDescription("Time until the certificate of a port or client expires; negative if it has expired."),
		metric.WithFloat64Callback(func(_ context.Context, o metric.Float64Observer) error {
			for port, s := range ports {
				if s == nil || s.NotAfter().IsZero() {
					continue
				}
				o.Observe(time.Until(s.NotAfter()).Seconds(), attrs[port])
				for name, notAfter := range s.clients.expiring(time.Now()) {
					o.Observe(time.Until(notAfter).Seconds(), metric.WithAttributes(
						attribute.String("lockd.port", port), attribute.String("lockd.certificate", name)))
				}
			}
			return nil
		}))
	if err != nil {
		return fmt.Errorf("register certificate expiry gauge: %w", err)
	}
	return nil
}
