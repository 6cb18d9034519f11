package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/lockd/lockd/raft"
)

// A RoleTracker holds the node's current Raft state, and lets goroutines wait for it to change. It
// is safe for concurrent use.
type RoleTracker struct {
	mu      sync.Mutex // guards the fields below
	state   raft.SoftState
	changed chan struct{} // closed and replaced by Set
}

// NewRoleTracker returns a RoleTracker for a node that has no leader yet.
func NewRoleTracker() *RoleTracker { return &RoleTracker{changed: make(chan struct{})} }

// Set stores a new state and wakes all waiters.
func (r *RoleTracker) Set(state raft.SoftState) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.state = state
	close(r.changed)
	r.changed = make(chan struct{})
}

// Get returns the current state and a channel that is closed on the next change.
func (r *RoleTracker) Get() (state raft.SoftState, changed <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state, r.changed
}

// Current returns the current state.
func (r *RoleTracker) Current() raft.SoftState {
	state, _ := r.Get()
	return state
}

// Wait blocks until the state satisfies cond. If ctx is done first, it returns the context's cause.
func (r *RoleTracker) Wait(ctx context.Context, cond func(raft.SoftState) bool) error {
	for {
		state, changed := r.Get()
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
func (r *RoleTracker) WaitTimeout(ctx context.Context, timeout time.Duration, cond func(raft.SoftState) bool) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return r.Wait(ctx, cond)
}
