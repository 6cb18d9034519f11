package impersonate

import "context"

// Principal is the party on whose behalf a client acquires a lock.
type Principal struct {
	Identity string // display name
	Host     string // host from which the request came
	Program  string // program name that the caller reported; empty if there is none

	// Lease is the ID of the requested lease. If it is zero, the client generates one.
	//
	// If Lease is set, the client does not release the lease when the request is canceled, because
	// another request with the same ID may already have returned that lease to its caller. The only
	// way to end the canceled request is to close its session, so each request that sets Lease
	// needs its own session.
	Lease [16]byte
}

type contextKey struct{}

// NewContext returns a context in which locks are acquired on behalf of p.
func NewContext(ctx context.Context, p Principal) context.Context {
	return context.WithValue(ctx, contextKey{}, p)
}

// FromContext returns the principal stored in ctx, if any.
func FromContext(ctx context.Context) (p Principal, ok bool) {
	p, ok = ctx.Value(contextKey{}).(Principal)
	return p, ok
}
