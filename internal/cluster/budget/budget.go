package budget

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/host"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/lockd/nodetypes"
)

const (
	// defaultStatePercent is the default share of memory for the replicated state. It is below half
	// because the garbage collector can double the memory usage, and because at startup the
	// checkpoint is in memory alongside the state that is built from it.
	defaultStatePercent = 40
	// minDefaultLimit keeps a node usable if almost no memory is detected.
	minDefaultLimit = 16 << 20

	checkInterval = time.Second // between usage checks
	warnPercent   = 80          // usage at which the node logs a warning
	resetPercent  = 70          // usage below which the warning is reset
)

// State limits the memory used by the replicated state. When the budget is exhausted, the leader
// rejects commands that add state. Releases, renewals, reads and expirations continue.
//
// The limit is not checked when an entry is applied, because it would then have to be identical on
// every node and be recorded in the log.
type State struct {
	view      func(func(*locktable.Table))
	limit     uint64
	used      atomic.Uint64
	consumers consumerScanner
}

// NewState returns a budget of limit bytes for the lock table that view exposes. A limit of 0
// selects a share of the available memory.
func NewState(limit uint64, view func(func(*locktable.Table))) *State {
	if limit == 0 {
		limit = defaultLimit()
	}
	s := &State{
		view:      view,
		limit:     limit,
		consumers: consumerScanner{sem: make(chan struct{}, 1)},
	}
	s.Refresh()
	return s
}

// DefaultFor returns the default state budget of a node with the given volume size and minimum free
// space, both in bytes. A volume size of 0 means that it is unknown.
//
// The budget normally depends only on the available memory. The volume size limits it too if
// minFree has its default value and the volume is so small that earlier lockd versions could not
// accept any lock on it. Larger volumes are exempt, because an earlier version may already have
// stored more state on them than the limit allows. The node would then reject all new locks after
// an upgrade.
func DefaultFor(volume, minFree uint64) uint64 {
	limits := checkpoint.LimitsForSize(volume)
	if volume == 0 || volume > checkpoint.LimitsForSize(checkpoint.LargeVolume).MinFree || minFree != limits.MinFree {
		return defaultLimit()
	}
	return min(defaultLimit(), limits.MaxState)
}

// defaultLimit returns the state budget to use if none is configured.
func defaultLimit() uint64 { return max(host.MemoryLimit()/100*defaultStatePercent, minDefaultLimit) }

// Limit returns the maximum size of the state in bytes.
func (s *State) Limit() uint64 { return s.limit }

// SetUsed records the size of the state after an entry has been applied.
func (s *State) SetUsed(size uint64) { s.used.Store(size) }

// Refresh reads the current size of the state from the lock table.
func (s *State) Refresh() { s.view(func(t *locktable.Table) { s.SetUsed(uint64(t.Size())) }) }

// Budget returns the current size of the state and its limit.
func (s *State) Budget() nodetypes.Budget {
	return nodetypes.Budget{Name: "state", Used: s.used.Load(), Limit: s.limit}
}

// Watch calls budgets periodically, and logs a warning when a budget becomes nearly full. It runs
// until ctx is done.
func Watch(ctx context.Context, budgets func() []nodetypes.Budget, log *slog.Logger) error {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	warned := make(map[string]bool)
	for {
		warnNearlyFull(log, budgets(), warned)
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

// warnNearlyFull logs a warning for each budget that reaches warnPercent, and repeats it only after
// usage has dropped below resetPercent. The warned map carries that state between calls.
func warnNearlyFull(log *slog.Logger, budgets []nodetypes.Budget, warned map[string]bool) {
	for _, b := range budgets {
		switch percent := b.Percent(); {
		case percent >= warnPercent && !warned[b.Name]:
			warned[b.Name] = true
			log.Warn("budget is nearly full; run \"lockd status NODE\" to see the top consumers",
				slog.String("budget", b.Name), slog.Uint64("used", b.Used), slog.Uint64("limit", b.Limit),
				slog.Uint64("percent", percent))
		case percent < resetPercent:
			warned[b.Name] = false
		}
	}
}
