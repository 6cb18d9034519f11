package guard

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// ErrStale is wrapped by every error that refuses a token.
var ErrStale = errors.New("guard: stale token")

func stale(resource string, token, fence uint64) error {
	return fmt.Errorf("%w: %d, but %q has been held exclusively with %d since", ErrStale, token, resource, fence)
}

// Gate admits to each resource only tokens that are not below the highest floor it has seen. The zero Gate is ready. It is safe for
// concurrent use. It remembers one number for each resource, in memory: what must survive a restart belongs beside the data.
type Gate struct {
	mu    sync.Mutex
	floor map[string]uint64
	busy  map[string]chan struct{} // resources in use by Do; closed when that use ends
}

// Admit says whether a write with a token may go to a resource. floor is Lock.Floor of the hold. 0, the floor of a lease that another
// program acquired, counts as the token, which is right if the lease is exclusive. The error is an ErrStale. What is admitted must be done
// before anything with a higher floor is: use Do, or a lock of the resource's own.
//
// A Gate does not protect what is guarded by a lock with slots: use Holders.
func (g *Gate) Admit(resource string, floor, token uint64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if seen := g.floor[resource]; token < seen {
		return stale(resource, token, seen)
	}
	if g.floor == nil {
		g.floor = make(map[string]uint64)
	}
	if floor == 0 {
		floor = token
	}
	g.floor[resource] = max(g.floor[resource], floor)
	return nil
}

// Do runs use if Admit admits the token, and returns its error. Calls for one resource run one at a time, so a slow write of the last
// holder cannot land after the next one has read. Do waits for its turn until ctx ends.
func (g *Gate) Do(ctx context.Context, resource string, floor, token uint64, use func() error) error {
	done := make(chan struct{})
	for other := g.enter(resource, done); other != nil; other = g.enter(resource, done) {
		select {
		case <-other:
		case <-ctx.Done():
			return fmt.Errorf("guard: wait for %q: %w", resource, context.Cause(ctx))
		}
	}
	defer close(done)
	defer g.leave(resource)
	if err := g.Admit(resource, floor, token); err != nil {
		return err
	}
	return use()
}

// enter marks a resource as busy and returns nil, or returns the channel of the call that uses it.
func (g *Gate) enter(resource string, done chan struct{}) <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	if other := g.busy[resource]; other != nil {
		return other
	}
	if g.busy == nil {
		g.busy = make(map[string]chan struct{})
	}
	g.busy[resource] = done
	return nil
}

func (g *Gate) leave(resource string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.busy, resource)
}

// Forget drops what is remembered of a resource that is gone.
func (g *Gate) Forget(resource string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.floor, resource)
}
