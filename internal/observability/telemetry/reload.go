package telemetry

import (
	"context"
	"fmt"

	"go.opentelemetry.io/otel/metric"
)

// ObserveReload registers the gauge lockd.reload.failed of a node or gateway. reloadError returns
// the error of the last reload, and must not block.
func ObserveReload(provider metric.MeterProvider, reloadError func() error) error {
	_, err := provider.Meter(scope).Int64ObservableGauge("lockd.reload.failed",
		metric.WithDescription("1 if the last reload of certificates, access rules or settings failed, otherwise 0."),
		metric.WithInt64Callback(func(_ context.Context, o metric.Int64Observer) error {
			var failed int64
			if reloadError() != nil {
				failed = 1
			}
			o.Observe(failed)
			return nil
		}))
	if err != nil {
		return fmt.Errorf("register reload gauge: %w", err)
	}
	return nil
}
