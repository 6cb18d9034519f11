package server

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/history"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
)

// lockHistory holds the recent holds and wait statistics of locks. Methods with a lock table
// parameter must be called within State.View, so the mutex of State.View is acquired before mu.
type lockHistory struct {
	store      *historystore.Store // nil if the durable history is turned off
	startTerm  atomic.Uint64       // first term in which this node saw a leader; 0 until then
	leaderTerm atomic.Uint64       // current term if this node is the leader, and 0 otherwise

	mu  sync.Mutex // guards log
	log history.Log
}

// start begins recording at the given term, unless recording has already started. Entries of
// earlier terms predate the start of this node, so their wall-clock times are unknown.
func (lh *lockHistory) start(term raft.Term) { lh.startTerm.CompareAndSwap(0, uint64(term)) }

// record adds the events of an applied entry.
func (lh *lockHistory) record(a replica.Applied) {
	if lh.store != nil {
		lh.store.Apply(historyPosition(a.Table), a.Events, a.Time, uint64(a.Term) == lh.leaderTerm.Load())
	}
	if startTerm := lh.startTerm.Load(); startTerm == 0 || uint64(a.Term) < startTerm {
		return
	}
	lh.mu.Lock()
	defer lh.mu.Unlock()
	lh.log.Count(a.Table, a.Events)
	if lh.log.ShouldApply(a.Events) {
		lh.log.Apply(a.Time, a.Table, a.Events)
	}
}

// reset discards the history after a snapshot has skipped entries.
func (lh *lockHistory) reset() {
	lh.mu.Lock()
	defer lh.mu.Unlock()
	lh.log = history.Log{}
}

// ageLocked returns the wall-clock time that has elapsed since the given cluster time, or 0 if it
// is unknown.
func (lh *lockHistory) ageLocked(now time.Time, clusterTime time.Duration) time.Duration {
	if lh.store != nil {
		if at, ok := lh.store.TimeOf(clusterTime); ok {
			return max(now.Sub(at), 0)
		}
	}
	if !lh.log.Started() {
		return 0
	}
	return max(now.Sub(lh.log.TimeOf(clusterTime)), 0)
}

// holds returns the recent and current holds of a lock.
func (lh *lockHistory) holds(t *locktable.Table, req *wire.History) *wire.HistoryReply {
	lh.mu.Lock()
	defer lh.mu.Unlock()
	now := time.Now()
	r := &wire.HistoryReply{ID: req.ID}
	r.Index, _ = t.Index()
	if !lh.log.Started() {
		return r
	}
	endedHolds, completeSince := lh.log.Holds(req.Name)
	r.Window = max(now.Sub(lh.log.TimeOf(completeSince)), 0)
	for _, h := range endedHolds {
		hold := wire.HoldRecord{
			Token:      h.Token,
			Session:    h.Session.PublicRef(),
			Mode:       h.Mode,
			StartedAgo: lh.ageLocked(now, h.Since),
			EndedAgo:   lh.ageLocked(now, h.EndedAt),
			EndReason:  h.EndReason,
			Metadata:   h.Metadata,
		}
		setWorkEnd(&hold, h.Since, h.Retained, h.WorkEnd)
		r.Holds = append(r.Holds, hold)
	}
	budget := sizeBudget(maxResponseBytes - history.MaxHolds*(structOverhead+wire.MaxMetadata+locktypes.MaxMessageLen))
	v, _ := t.Lock(req.Name, wire.MaxEntries-history.MaxHolds)
	for _, h := range v.Holders {
		if h.Ended == locktable.NotEnded && budget.reserve(len(h.Metadata), len(h.WorkEnd.OrZero().Result.Message)) {
			r.Holds = append(r.Holds, currentHold(&h, lh.ageLocked(now, h.Since), t.Clock()))
		}
	}
	return r
}

// currentHold returns the record of a hold that has not ended at the cluster time clock.
func currentHold(h *locktable.Holder, age, clock time.Duration) wire.HoldRecord {
	hold := wire.HoldRecord{
		Token: h.Token, Session: h.Session.PublicRef(), Mode: h.Mode, StartedAgo: age, Metadata: h.Metadata,
	}
	setWorkEnd(&hold, h.Since, h.Retained != locktable.NotEnded, h.WorkEnd)
	if hold.Retained {
		hold.Result, hold.FreeIn = hold.Result.After(h.Retained), max(h.Until-clock, 1)
	}
	return hold
}

// setWorkEnd adds the details of how the work ended to the record of a hold that started at the
// cluster time since.
func setWorkEnd(hold *wire.HoldRecord, since time.Duration, isRetained bool, e *locktable.WorkEnd) {
	hold.Retained = isRetained
	if e == nil {
		return
	}
	hold.Result, hold.Liveness = e.Result, e.Liveness
	if isRetained {
		hold.Worked = max(e.At-since, 1)
	}
}

// top returns the locks with the highest total wait time.
func (lh *lockHistory) top(t *locktable.Table, req *wire.Top) *wire.TopReply {
	lh.mu.Lock()
	defer lh.mu.Unlock()
	now := time.Now()
	r := &wire.TopReply{ID: req.ID}
	r.Index, _ = t.Index()
	if !lh.log.Started() {
		return r
	}
	top, window := lh.log.Top(now, pageLimit(req.Limit))
	r.Window = window
	budget := sizeBudget(maxResponseBytes)
	for _, w := range top {
		c := wire.Contention{Name: w.Name, TotalWait: w.Waited, LongestWait: w.Longest, GrantCount: uint64(w.Granted)}
		v, _ := t.Lock(w.Name, 1)
		c.WaiterCount, c.HolderCount = uint64(v.Queue), uint64(v.Held)
		if len(v.Waiters) > 0 {
			c.LongestWait = max(c.LongestWait, lh.ageLocked(now, v.Waiters[0].Since))
		}
		if len(v.Holders) > 0 && v.Holders[0].Ended == locktable.NotEnded {
			c.HeldFor, c.Metadata = lh.ageLocked(now, v.Holders[0].Since), v.Holders[0].Metadata
		}
		if !budget.reserve(len(c.Name), len(c.Metadata)) {
			break
		}
		r.Locks = append(r.Locks, c)
	}
	return r
}

// Timeline returns per-minute statistics for up to the last hour, as observed by this node. An
// empty name selects all locks. It also returns the elapsed part of the current minute.
func (s *Server) Timeline(name string) (minutes []history.Minute, elapsed time.Duration) {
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
		s.history.mu.Lock()
		defer s.history.mu.Unlock()
		if s.history.log.Started() {
			minutes, elapsed = s.history.log.Timeline(time.Now(), name, holdStarts)
		}
	})
	return minutes, elapsed
}

// maxForecastHolders is the number of holders that forecast examines.
const maxForecastHolders = 100

// forecast estimates how long a request with the mode and slot limit in req would wait. For a
// shared request it returns only the queue position, because shared holds overlap and the number of
// future holders is unknown.
func (lh *lockHistory) forecast(t *locktable.Table, req *wire.Get) (f wire.Forecast) {
	ahead := t.Ahead(req.Name, resolveSession(t, req.Session))
	f.WaitersAhead = uint64(ahead)
	v, _ := t.Lock(req.Name, maxForecastHolders)
	lh.mu.Lock()
	defer lh.mu.Unlock()
	endedHolds, _ := lh.log.Holds(req.Name)
	f.TypicalHold, f.TypicalHoldSamples = lh.typicalHoldLocked(req.Name, endedHolds)
	if req.Mode == locktable.Shared || (v.Limit == 0) != (req.Limit == 0) || !lh.log.Started() {
		return f
	}
	now := time.Now()
	var recentDurations, holdAges []time.Duration
	for _, h := range endedHolds {
		if h.Mode == req.Mode {
			recentDurations = append(recentDurations, h.EndedAt-h.Since)
		}
	}
	for _, h := range v.Holders {
		if h.Mode != req.Mode || h.Ended != locktable.NotEnded {
			return f
		}
		for range max(len(h.Slots), 1) {
			holdAges = append(holdAges, lh.ageLocked(now, h.Since))
		}
	}
	for _, w := range v.Waiters[:min(len(v.Waiters), ahead)] {
		if w.Mode != req.Mode {
			return f
		}
	}
	if slots := max(int(v.Limit), 1); len(recentDurations) >= history.MinSamples && len(holdAges) == slots {
		f.Wait, _ = history.EstimateWait(recentDurations, holdAges, slots, ahead)
		f.Samples = uint64(len(recentDurations))
	}
	return f
}

// typicalHoldLocked returns the median duration of the recent holds of a lock, and their number.
// The durable history is used while the in-memory log has few holds, as it does after a restart.
func (lh *lockHistory) typicalHoldLocked(name string, endedHolds []history.Hold) (time.Duration, uint64) {
	var durations []time.Duration
	if lh.store != nil && len(endedHolds) < history.MaxHolds {
		durations = lh.store.RecentDurations(name)
	}
	if len(durations) < len(endedHolds) {
		durations = durations[:0]
		now := time.Now()
		for _, h := range endedHolds {
			held := lh.ageLocked(now, h.Since) - lh.ageLocked(now, h.EndedAt)
			durations = append(durations, max(held, h.EndedAt-h.Since))
		}
	}
	n := len(durations)
	if n == 0 {
		return 0, 0
	}
	slices.Sort(durations)
	return (durations[(n-1)/2] + durations[n/2]) / 2, uint64(n)
}
