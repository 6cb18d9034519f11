package guard

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// ErrStale indicates that a token was rejected because its hold has been superseded. Use
// [errors.Is] to test for it.
var ErrStale = errors.New("guard: stale token")

func staleError(resource string, token, fence uint64) error {
	return fmt.Errorf("%w: %d is below the fence of %q (%d)", ErrStale, token, resource, fence)
}

// A Gate protects resources under exclusive and shared locks. For each resource, it records the
// highest floor that it has seen and rejects tokens below it. A floor is the lowest token that is
// still valid; see the package documentation. For semaphores, use [Holders].
//
// A Gate keeps one number per resource in memory. If the check must survive a restart, store the
// floor with the data instead.
//
// The zero value is ready to use. A Gate is safe for concurrent use.
type Gate struct {
	mu     sync.Mutex
	floors map[string]uint64
	// busy has a channel for each resource that a call to Do is using. The channel is closed when
	// that call returns.
	busy map[string]chan struct{}
}

// Admit checks whether a request with the given token may access resource, and raises the
// resource's floor if so. It returns an error that wraps [ErrStale] if the token is too old.
//
// The floor argument is the result of Lock.Floor. If it is 0, Admit uses the token as the floor,
// which is correct only for exclusive holds.
//
// An admitted operation must finish before an operation with a higher floor starts. Use [Gate.Do]
// or the resource's own mutex to ensure that.
func (g *Gate) Admit(resource string, floor, token uint64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if highestFloor := g.floors[resource]; token < highestFloor {
		return staleError(resource, token, highestFloor)
	}
	if g.floors == nil {
		g.floors = make(map[string]uint64)
	}
	if floor == 0 {
		floor = token
	}
	g.floors[resource] = max(g.floors[resource], floor)
	return nil
}

// Do calls fn and returns its error if [Gate.Admit] accepts the token. Calls for the same resource
// are serialized, so a slow write by the previous holder cannot complete after the next holder has
// read. Do returns an error if ctx is canceled while it waits for another call.
func (g *Gate) Do(ctx context.Context, resource string, floor, token uint64, fn func() error) error {
	done := make(chan struct{})
	for other := g.tryAcquire(resource, done); other != nil; other = g.tryAcquire(resource, done) {
		select {
		case <-other:
		case <-ctx.Done():
			return fmt.Errorf("guard: wait for %q: %w", resource, context.Cause(ctx))
		}
	}
	defer close(done)
	defer g.release(resource)
	if err := g.Admit(resource, floor, token); err != nil {
		return err
	}
	return fn()
}

// tryAcquire marks resource as busy and returns nil. If it is already busy, tryAcquire returns the
// channel of the call that is using it.
func (g *Gate) tryAcquire(resource string, done chan struct{}) <-chan struct{} {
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

func (g *Gate) release(resource string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.busy, resource)
}

// Forget discards the floor of a resource. Call it after the resource has been deleted.
func (g *Gate) Forget(resource string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.floors, resource)
}
