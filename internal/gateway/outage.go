package gateway

import (
	"context"
	"errors"
	"sync"
	"time"
)

// minOutage is the time for which readiness checks must fail to count as an outage. It exceeds an
// ordinary leader election, which would otherwise fail the health checks of all gateways at once.
const minOutage = 5 * time.Second

// An outage tracks consecutive failures of [Gateway.Ready]. It is safe for concurrent use.
type outage struct {
	mu    sync.Mutex // guards the fields below
	since time.Time  // start of the first failed check; zero after a success
	err   error      // the latest failure, once failures have lasted for minOutage
}

// record adds the result of a check that began at start.
func (o *outage) record(start time.Time, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case err == nil:
		o.since, o.err = time.Time{}, nil
	case errors.Is(err, context.Canceled): // the check has no result
	case o.since.IsZero():
		o.since = start
	case time.Since(o.since) >= minOutage:
		o.err = err
	}
}

// Outage returns the cause of a lasting failure to serve callers with the given credential, or nil.
// It does not block, and depends on periodic calls of [Gateway.Ready].
func (g *Gateway) Outage(credential string) error {
	g.outage.mu.Lock()
	defer g.outage.mu.Unlock()
	if credential != "" && errors.Is(g.outage.err, ErrUnauthenticated) {
		return nil // the cluster rejects only the gateway's own credential
	}
	return g.outage.err
}
