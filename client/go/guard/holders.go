package guard

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
)

// Holders protects a resource under a semaphore by verifying tokens with the cluster. A floor does
// not work for semaphores, because the holder that lost its slot need not be the oldest one.
//
// Holders queries the cluster once for each new token and caches the result in memory. It is safe
// for concurrent use.
type Holders struct {
	// Lock is the name of the semaphore.
	Lock string

	// Valid returns the subset of tokens that currently hold the lock. It is typically the
	// ValidTokens method of a client.Client.
	Valid func(ctx context.Context, lock string, tokens []uint64) ([]uint64, error)

	mu         sync.Mutex // guards the fields below
	cached     []uint64   // tokens that were valid at the last query
	generation int        // incremented whenever cached is replaced
}

// Admit checks whether a request with the given token may access the resource. Once it has admitted
// a new holder, it rejects the holder that previously had that slot. The error wraps [ErrStale] if
// the token is rejected, or the error from Valid if the query fails.
//
// An admitted operation must finish before another holder is admitted. Use the resource's own mutex
// to ensure that.
func (h *Holders) Admit(ctx context.Context, token uint64) error {
	for {
		h.mu.Lock()
		cached, generation := h.cached, h.generation
		h.mu.Unlock()
		if slices.Contains(cached, token) {
			return nil
		}
		// The new token comes first. If Valid sends several requests, the token that it replaced is
		// then checked after it.
		valid, err := h.Valid(ctx, h.Lock, append([]uint64{token}, cached...))
		if err != nil {
			return fmt.Errorf("guard: check holders of %q: %w", h.Lock, err)
		}
		if !slices.Contains(valid, token) {
			return fmt.Errorf("%w: %d no longer holds %q", ErrStale, token, h.Lock)
		}
		if h.updateCache(valid, generation) {
			return nil
		}
		// A concurrent call admitted a new holder, which may have replaced this one. Check again.
	}
}

// updateCache replaces the cached tokens. It returns false without doing so if the cache has
// changed since generation.
func (h *Holders) updateCache(valid []uint64, generation int) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.generation != generation {
		return false
	}
	h.cached, h.generation = slices.Clone(valid), generation+1
	return true
}

// Middleware returns a handler that calls next only for requests whose token [Holders.Admit]
// accepts. It rejects other requests like [Gate.Middleware], and responds with 503 Service
// Unavailable if the cluster query fails.
func (h *Holders) Middleware(next http.Handler) http.Handler {
	return middleware(next, func(r *http.Request, _, token uint64) error { return h.Admit(r.Context(), token) })
}
