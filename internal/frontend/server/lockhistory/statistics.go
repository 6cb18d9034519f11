package lockhistory

import (
	"time"

	"github.com/lockd/lockd/internal/frontend/server/page"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/history"
)

// Top returns the locks with the highest total wait time.
func (s *Service) Top(t *locktable.Table, req *wire.Top) *wire.TopReply {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	r := &wire.TopReply{ID: req.ID}
	r.Index, _ = t.Index()
	if !s.log.Started() {
		return r
	}
	top, window := s.log.Top(now, page.Limit(req.Limit))
	r.Window = window
	budget := page.Budget(page.MaxBytes)
	for _, w := range top {
		c := wire.Contention{Name: w.Name, TotalWait: w.Waited, LongestWait: w.Longest, GrantCount: uint64(w.Granted)}
		v, _ := t.Lock(w.Name, 1)
		c.WaiterCount, c.HolderCount = uint64(v.Queue), uint64(v.Held)
		if len(v.Waiters) > 0 {
			c.LongestWait = max(c.LongestWait, s.ageLocked(now, v.Waiters[0].Since))
		}
		if len(v.Holders) > 0 && v.Holders[0].Ended == locktable.NotEnded {
			c.HeldFor, c.Metadata = s.ageLocked(now, v.Holders[0].Since), v.Holders[0].Metadata
		}
		if !budget.Reserve(len(c.Name), len(c.Metadata)) {
			break
		}
		r.Locks = append(r.Locks, c)
	}
	return r
}

// Timeline returns per-minute statistics for up to the last hour, as observed by this node. An
// empty name selects all locks. It also returns the elapsed part of the current minute.
func (s *Service) Timeline(name string) (minutes []history.Minute, elapsed time.Duration) {
	const maxHolders = 100
	s.opts.State.View(func(t *locktable.Table) {
		var holdStarts []time.Duration
		if name != "" {
			v, _ := t.Lock(name, maxHolders)
			for _, h := range v.Holders {
				if h.Ended == locktable.NotEnded {
					holdStarts = append(holdStarts, h.Since)
				}
			}
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.log.Started() {
			minutes, elapsed = s.log.Timeline(time.Now(), name, holdStarts)
		}
	})
	return minutes, elapsed
}
