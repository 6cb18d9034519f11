package budget

import (
	"context"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	// MaxConsumers is the number of top consumers of each kind (session, host and name prefix) that
	// are reported for a budget.
	MaxConsumers = 3
	// scanBatch is the number of records read at a time. Applying entries is blocked during a
	// batch, for a fraction of a millisecond.
	scanBatch = 1000
	// scanTimeout limits the scan time for one request. The next request resumes the scan.
	scanTimeout = time.Second
	// scanIdleFactor is the pause between two scans, as a multiple of the duration of the last one.
	scanIdleFactor = 20
)

// TopConsumers returns the largest sessions, then hosts, then name prefixes, as of the last
// complete scan of the state. It blocks for at most one second.
func (s *State) TopConsumers(ctx context.Context) []wire.BudgetConsumer {
	return s.consumers.top(ctx, s.view)
}

// consumerScanner finds the top consumers of the state. Scanning a large state takes a fraction of
// a second, so the scan runs in small batches that do not delay the log. It uses at most one
// twentieth of a CPU.
type consumerScanner struct {
	sem chan struct{} // semaphore that guards the fields below

	usage        *locktable.Usage // unfinished scan, or nil
	elapsed      time.Duration    // time spent on the scan so far
	cachedResult []wire.BudgetConsumer
	expires      time.Time // the time at which the cached result becomes stale
}

// top continues the scan for at most scanTimeout, unless the cached result is still fresh. It
// returns the result of the last complete scan.
func (c *consumerScanner) top(ctx context.Context, view func(func(*locktable.Table))) []wire.BudgetConsumer {
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	select {
	case c.sem <- struct{}{}:
		defer func() { <-c.sem }()
	case <-ctx.Done():
		return nil
	}
	start := time.Now()
	if start.Before(c.expires) {
		return c.cachedResult
	}
	if c.usage == nil {
		c.usage, c.elapsed = locktable.NewUsage(hostOf), 0
	}
	for more := true; more; {
		if ctx.Err() != nil {
			c.elapsed += time.Since(start)
			return c.cachedResult
		}
		view(func(t *locktable.Table) { more = c.usage.Read(t, scanBatch) })
	}
	c.cachedResult = topConsumers(view, c.usage)
	c.elapsed += time.Since(start)
	c.usage, c.expires = nil, time.Now().Add(scanIdleFactor*c.elapsed)
	return c.cachedResult
}

// hostOf returns the host name in a client's metadata.
func hostOf(metadata []byte) string {
	m, err := wire.DecodeMetadata(metadata)
	if err != nil {
		return "" // a client may use its own metadata format
	}
	return m.Host
}

// topConsumers returns the top consumers found by a scan. The totals per host reveal clients with
// many small sessions, and leases whose sessions have ended.
func topConsumers(view func(func(*locktable.Table)), u *locktable.Usage) (consumers []wire.BudgetConsumer) {
	refs, bytes := u.Sessions(10 * MaxConsumers) // some sessions may have ended since the scan
	view(func(t *locktable.Table) {
		for i, ref := range refs {
			if _, metadata, ok := t.Session(ref); ok && len(consumers) < MaxConsumers {
				consumer := wire.BudgetConsumer{Used: uint64(bytes[i]), Session: ref.PublicRef(), Metadata: metadata}
				consumers = append(consumers, consumer)
			}
		}
	})
	hosts, bytes := u.Hosts(MaxConsumers)
	for i, host := range hosts {
		consumers = append(consumers, wire.BudgetConsumer{Used: uint64(bytes[i]), Host: host})
	}
	prefixes, bytes := u.Prefixes(MaxConsumers)
	for i, prefix := range prefixes {
		consumers = append(consumers, wire.BudgetConsumer{Used: uint64(bytes[i]), Prefix: prefix})
	}
	return consumers
}
