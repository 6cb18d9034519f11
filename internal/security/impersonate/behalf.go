package impersonate

import "context"

// Asker is whom a hold is asked for.
type Asker struct {
	Identity string // for people
	Host     string // from which the request came

	// Lease is the id for the lease that is asked for; zero: one is drawn. Others may ask for a lease with the same id, and may have told somebody of it. So it is
	// never given back: a request for it that is given up ends with its session, which must have been opened for it alone.
	Lease [16]byte
}

type key struct{}

// With returns a context in which holds are asked for on behalf of a, and leases with its id unless that is zero.
func With(ctx context.Context, a Asker) context.Context { return context.WithValue(ctx, key{}, a) }

// Of returns on whose behalf a hold is asked for, if it is somebody else than the client.
func Of(ctx context.Context) (a Asker, ok bool) {
	a, ok = ctx.Value(key{}).(Asker)
	return a, ok
}
