package guard

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes" //nolint:depguard // the client links it too
)

// queryTimeout limits a query, because the context of an HTTP request usually has no deadline.
const queryTimeout = 10 * time.Second

var errInvalidName = errors.New("guard: invalid lock name")

// Holders protects a resource under a semaphore by verifying tokens with the cluster. A floor does
// not work for semaphores, because the holder that lost its slot need not be the oldest one.
//
// Holders queries the cluster for every request. A cached result would admit a stale token after
// another process has served the next holder. Holders is safe for concurrent use.
type Holders struct {
	// Lock is the name of the semaphore.
	Lock string

	// Valid returns the subset of tokens that currently hold the lock. It is typically the
	// ValidTokens method of a client.Client.
	Valid func(ctx context.Context, lock string, tokens []uint64) ([]uint64, error)
}

// Admit checks whether the token currently holds the lock. The error wraps [ErrStale] if it does
// not, or the error from Valid if the query fails or takes more than 10 seconds.
//
// An admitted operation must finish before another holder is admitted. Use the resource's own mutex
// to ensure that.
func (h *Holders) Admit(ctx context.Context, token uint64) error {
	if err := locktypes.ValidateName(h.Lock); err != nil {
		return fmt.Errorf("%w: %w", errInvalidName, err)
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	valid, err := h.Valid(ctx, h.Lock, []uint64{token})
	if err != nil {
		return fmt.Errorf("guard: check holders of %q: %w", h.Lock, err)
	}
	if !slices.Contains(valid, token) {
		return fmt.Errorf("%w: %d does not hold the lock %q", ErrStale, token, h.Lock)
	}
	return nil
}

// Middleware returns a handler that calls next only for requests whose token [Holders.Admit]
// accepts. It rejects other requests like [Gate.Middleware].
func (h *Holders) Middleware(next http.Handler) http.Handler {
	return middleware(next, func(r *http.Request, _, token uint64) error { return h.Admit(r.Context(), token) })
}
