package guard

import (
	"context"
	"net/http"
)

// Holders protects a resource under a semaphore by verifying tokens with the cluster. A floor does
// not work for semaphores, because the holder that lost its slot need not be the oldest one.
//
// Holders verifies every request with a query that starts after the request has arrived. A cached
// result would admit a stale token after another process has served the next holder. Concurrent
// requests share a query.
//
// Holders is safe for concurrent use, and must not be copied after its first use.
type Holders struct {
	// Lock is the name of the semaphore.
	Lock string

	// Valid returns the subset of tokens that currently hold the lock. It is typically the
	// ValidTokens method of a client.Client. Its context has the deadline and the trace span of one
	// caller, but no other values.
	Valid func(ctx context.Context, lock string, tokens []uint64) ([]uint64, error)

	verifier verifier
}

// Admit checks whether the token currently holds the lock. The error wraps [ErrStale] if it does
// not, or the error from Valid if the query fails or takes more than 10 seconds.
//
// An admitted operation must finish before another holder is admitted. Use the resource's own mutex
// to ensure that.
func (h *Holders) Admit(ctx context.Context, token uint64) error {
	return h.verifier.verify(ctx, h.Valid, h.Lock, token)
}

// Middleware returns a handler that calls next only for requests whose token [Holders.Admit]
// accepts. It rejects other requests like [Gate.Middleware].
func (h *Holders) Middleware(next http.Handler) http.Handler {
	return middleware(next, func(r *http.Request, _, token uint64) error { return h.Admit(r.Context(), token) })
}
