package lockhistory

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/history"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/raft"
)

// State is this node's replica of the lock table.
type State interface {
	// View calls f with the table. No entry is applied during the call.
	View(f func(t *locktable.Table))
	// Wait blocks until the entry is applied and [Service.Record] has been called for it.
	Wait(ctx context.Context, index raft.Index) error
	AppliedIndex() raft.Index
}

// Options configures a [Service].
type Options struct {
	Node  uint64              // ID of this node
	Store *historystore.Store // nil if the durable history is turned off
	State State
	// ReadIndex returns the index that a linearizable read must wait for.
	ReadIndex func(ctx context.Context) (raft.Index, error)
	// Clock returns the current cluster time. It is called within State.View.
	Clock func(t *locktable.Table) time.Duration
}

// Service records and reports the history of one node. Methods with a lock table parameter must be
// called within State.View, so the mutex of State.View is acquired before mu.
type Service struct {
	opts       Options
	startTerm  atomic.Uint64 // first term in which this node saw a leader; 0 until then
	leaderTerm atomic.Uint64 // current term if this node is the leader, and 0 otherwise
	hasLeader  atomic.Bool
	relays     atomic.Int32 // requests from other nodes that are in flight

	mu  sync.Mutex // guards log
	log history.Log
}

// New returns a service whose history continues at the current state.
func New(opts Options) *Service {
	s := &Service{opts: opts}
	s.skipEntries()
	return s
}

// SetSoftState notifies the service of the current Raft role and leader. Recording in memory starts
// with the first term that has a leader. Entries of earlier terms predate the start of this node,
// so their wall-clock times are unknown.
func (s *Service) SetSoftState(state raft.SoftState) {
	isLeader := state.Role == raft.Leader
	hasLeader := isLeader || !state.Leader.IsZero()
	s.hasLeader.Store(hasLeader)
	if hasLeader {
		s.startTerm.CompareAndSwap(0, uint64(state.Term))
	}
	if isLeader {
		s.leaderTerm.Store(uint64(state.Term))
	} else {
		s.leaderTerm.Store(0)
	}
}

// Record adds the events of an applied entry.
func (s *Service) Record(a replica.Applied) {
	if s.opts.Store != nil {
		s.opts.Store.Apply(positionOf(a.Table), a.Events, a.Time, uint64(a.Term) == s.leaderTerm.Load())
	}
	if startTerm := s.startTerm.Load(); startTerm == 0 || uint64(a.Term) < startTerm {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.log.Count(a.Table, a.Events)
	if s.log.ShouldApply(a.Events) {
		s.log.Apply(a.Time, a.Table, a.Events)
	}
}

// Reset discards the history in memory after a snapshot has skipped entries, and continues the
// durable history after a gap.
func (s *Service) Reset() {
	s.mu.Lock()
	s.log = history.Log{}
	s.mu.Unlock()
	s.skipEntries()
}

// Age returns the wall-clock time from the given cluster time until now, or 0 if it is unknown.
func (s *Service) Age(now time.Time, clusterTime time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ageLocked(now, clusterTime)
}

func (s *Service) ageLocked(now time.Time, clusterTime time.Duration) time.Duration {
	if s.opts.Store != nil {
		if at, ok := s.opts.Store.TimeOf(clusterTime); ok {
			return max(now.Sub(at), 0)
		}
	}
	if !s.log.Started() {
		return 0
	}
	return max(now.Sub(s.log.TimeOf(clusterTime)), 0)
}
