package lockhistory

import (
	"math"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/history"
)

// maxForecastEntries is the number of holders, and of waiters, that Forecast examines.
const maxForecastEntries = 100

// Forecast estimates how long a request with the mode and slot limit in req would wait. For a
// shared request it returns only the queue position, because shared holds overlap and the number of
// future holders is unknown. The caller is the resolved session of req.
func (s *Service) Forecast(t *locktable.Table, req *wire.Get, caller wire.Ref) (f wire.Forecast) {
	ahead := t.Ahead(req.Name, caller)
	f.WaitersAhead = uint64(ahead)
	v, _ := t.LockHolders(req.Name, 1)
	s.mu.Lock()
	defer s.mu.Unlock()
	endedHolds, _ := s.log.Holds(req.Name)
	// A run that could not start is a hold without a duration, which predicts nothing.
	endedHolds = slices.DeleteFunc(endedHolds, func(h history.Hold) bool { return h.EndedAt == h.Since })
	f.TypicalHold, f.TypicalHoldSamples = s.typicalHoldLocked(req.Name, endedHolds)
	if req.Mode == locktable.Shared || (v.Limit == 0) != (req.Limit == 0) || !s.log.Started() {
		return f
	}
	now := time.Now()
	var recentDurations, holdAges []time.Duration
	var longestWork time.Duration
	for _, h := range endedHolds {
		if h.Mode == req.Mode {
			recentDurations = append(recentDurations, h.EndedAt-h.Since)
			longestWork = max(longestWork, h.StoppedAt()-h.Since)
		}
	}
	if len(recentDurations) < history.MinSamples || v.Held > maxForecastEntries {
		return f
	}
	if v.Held > len(v.Holders) {
		v, _ = t.LockHolders(req.Name, v.Held)
	}
	for _, h := range v.Holders {
		if h.Mode != req.Mode || h.Ended != locktable.NotEnded {
			return f
		}
		age := s.ageLocked(now, h.Since)
		if h.Retained == locktable.NotEnded && age > longestWork {
			// The recent holds predict nothing about this one, however long they were retained.
			age = math.MaxInt64
		}
		for range max(len(h.Slots), 1) {
			holdAges = append(holdAges, age)
		}
	}
	remaining := min(ahead, maxForecastEntries)
	for mode := range t.QueuedModes(req.Name) {
		if remaining == 0 {
			break
		}
		if mode != req.Mode {
			return f
		}
		remaining--
	}
	if slots := max(int(v.Limit), 1); len(holdAges) == slots {
		f.Wait, _ = history.EstimateWait(recentDurations, holdAges, slots, ahead)
		f.Samples = uint64(len(recentDurations))
	}
	return f
}

// typicalHoldLocked returns the median duration of the recent holds of a lock, and their number.
// A duration excludes the time for which the hold was retained.
// The durable history is used while the in-memory log has few holds, as it does after a restart.
func (s *Service) typicalHoldLocked(name string, endedHolds []history.Hold) (time.Duration, uint64) {
	var durations []time.Duration
	if s.opts.Store != nil && len(endedHolds) < history.MaxHolds {
		durations = s.opts.Store.RecentDurations(name)
	}
	if len(durations) < len(endedHolds) {
		durations = durations[:0]
		now := time.Now()
		for _, h := range endedHolds {
			held := s.ageLocked(now, h.Since) - s.ageLocked(now, h.StoppedAt())
			durations = append(durations, max(held, h.StoppedAt()-h.Since))
		}
	}
	n := len(durations)
	if n == 0 {
		return 0, 0
	}
	slices.Sort(durations)
	return (durations[(n-1)/2] + durations[n/2]) / 2, uint64(n)
}
