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

// maxFences limits the memory of a Gate, which discards its fences when it has this many.
const maxFences = 100_000

var errNoCluster = errors.New("guard: Gate.Valid is nil: use guard.Gate{Valid: c.ValidTokens}, " +
	"and give each resource the name of its lock")

// A Gate protects resources under exclusive and shared locks. Each resource has the name of its
// lock. For semaphores, use [Holders].
//
// A Gate verifies every token with the cluster, so it also rejects a stale token after a restart,
// or if another process has served the next holder. It also rejects tokens below the highest floor
// that it has seen, called the fence. The fence covers a response that arrives late.
//
// A Gate is safe for concurrent use. Concurrent requests for a resource share a query, as with
// [Holders].
type Gate struct {
	// Valid returns the subset of tokens that currently hold the lock. It is required, and is
	// typically the ValidTokens method of a client.Client. See Holders.Valid for its context.
	Valid func(ctx context.Context, lock string, tokens []uint64) ([]uint64, error)

	verifier verifier

	mu     sync.Mutex
	floors map[string]uint64
	busy   map[string]*turn // the resources that calls to Do use or wait for
}

// A turn serializes the calls to Do for one resource.
type turn struct {
	taken   chan struct{} // semaphore with one slot
	callers int
}

// Admit checks whether a request with the given token may access resource, and raises the
// resource's fence if so. The error wraps [ErrStale] if the token is rejected, or the error from
// Valid if the query fails.
//
// The floor argument is the result of Lock.Floor. If it is 0, Admit uses the token as the floor,
// which is correct only for exclusive holds.
//
// An admitted operation must finish before an operation with a higher floor starts. Use [Gate.Do]
// or the resource's own mutex to ensure that.
func (g *Gate) Admit(ctx context.Context, resource string, floor, token uint64) error {
	if g.Valid == nil {
		return errNoCluster
	}
	if err := g.verifier.verify(ctx, g.Valid, resource, token); err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if highestFloor := g.floors[resource]; token < highestFloor {
		return staleError(resource, token, highestFloor)
	}
	if g.floors == nil || len(g.floors) >= maxFences {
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
	t := g.addCallers(resource, 1)
	defer g.addCallers(resource, -1)
	select {
	case t.taken <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("guard: wait for %q: %w", resource, context.Cause(ctx))
	}
	defer func() { <-t.taken }()
	if err := g.Admit(ctx, resource, floor, token); err != nil {
		return err
	}
	return fn()
}

// addCallers changes the number of calls to Do for resource, and returns their turn.
func (g *Gate) addCallers(resource string, delta int) *turn {
	g.mu.Lock()
	defer g.mu.Unlock()
	t := g.busy[resource]
	if t == nil {
		if g.busy == nil {
			g.busy = make(map[string]*turn)
		}
		t = &turn{taken: make(chan struct{}, 1)}
		g.busy[resource] = t
	}
	t.callers += delta
	if t.callers == 0 {
		delete(g.busy, resource)
	}
	return t
}

// Forget discards the fence of a resource.
func (g *Gate) Forget(resource string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.floors, resource)
}
