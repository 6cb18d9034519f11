package cluster

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/raft"
)

// A State is a node's published view of its cluster.
type State struct {
	raft.SoftState
	// Members is the latest Raft configuration. It is published shortly after the SoftState, so a
	// decision that needs both, or the result of a preceding read, must use the Raft status.
	Members raft.Config
	Version uint64 // applied cluster version
}

// IsLeader reports whether this node is the leader.
func (s State) IsLeader() bool { return s.Role == raft.Leader }

// HasLeader reports whether this node knows a leader, which may be this node.
func (s State) HasLeader() bool { return !s.Leader.IsZero() }

func (s State) isLeaderless() bool { return !s.HasLeader() }

// A Tracker publishes a node's [State], so that tasks can wait for a change instead of polling. It
// is safe for concurrent use, and its readers acquire no mutex.
type Tracker struct {
	mu      sync.Mutex // serializes updates
	current atomic.Pointer[publication]
}

// A publication is immutable.
type publication struct {
	state    State
	replaced chan struct{} // closed when the next state is published
}

// NewTracker returns a Tracker with the zero State.
func NewTracker() *Tracker {
	t := &Tracker{}
	t.current.Store(&publication{replaced: make(chan struct{})})
	return t
}

// SetSoftState publishes the role, the term and the leader.
func (t *Tracker) SetSoftState(soft raft.SoftState) { t.update(func(s *State) { s.SoftState = soft }) }

// SetMembers publishes the Raft configuration.
func (t *Tracker) SetMembers(c raft.Config) { t.update(func(s *State) { s.Members = c }) }

// SetVersion publishes the cluster version if it has changed. It is cheap enough to call for every
// applied entry.
func (t *Tracker) SetVersion(version uint64) {
	if t.current.Load().state.Version != version {
		t.update(func(s *State) { s.Version = version })
	}
}

func (t *Tracker) update(change func(*State)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := &publication{state: t.Current(), replaced: make(chan struct{})}
	change(&next.state)
	close(t.current.Swap(next).replaced)
}

// Get returns the current state and a channel that is closed on the next change.
func (t *Tracker) Get() (state State, changed <-chan struct{}) {
	p := t.current.Load()
	return p.state, p.replaced
}

// Current returns the current state.
func (t *Tracker) Current() State { return t.current.Load().state }

// Wait blocks until the state satisfies cond. If ctx is done first, it returns the context's cause.
func (t *Tracker) Wait(ctx context.Context, cond func(State) bool) error {
	for {
		state, changed := t.Get()
		if cond(state) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// WaitTimeout is like Wait, with a timeout.
func (t *Tracker) WaitTimeout(ctx context.Context, timeout time.Duration, cond func(State) bool) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return t.Wait(ctx, cond)
}

// lasts waits for d, and reports whether cond was true all that time. It returns false as soon as
// cond is false or ctx is done.
func (t *Tracker) lasts(ctx context.Context, d time.Duration, cond func(State) bool) bool {
	err := t.WaitTimeout(ctx, d, func(s State) bool { return !cond(s) })
	return err != nil && ctx.Err() == nil
}

// whenever calls f while cond is true, and otherwise waits for it. It returns when ctx is done.
func (t *Tracker) whenever(ctx context.Context, cond func(State) bool, f func()) {
	for ctx.Err() == nil && t.Wait(ctx, cond) == nil {
		f()
	}
}
