package client

import (
	"context"
	"crypto/rand"
	"os"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/impersonate"
)

// metadata says who asks.
func (c *Client) metadata(identity string, trace wire.TraceContext) []byte {
	return encoded(&wire.Metadata{Identity: identity, Host: c.host, PID: uint64(os.Getpid()), Trace: trace})
}

// metadataIn is metadata, unless ctx says that somebody else asks by way of this client.
func (c *Client) metadataIn(ctx context.Context, identity string, trace wire.TraceContext) []byte {
	if a, other := impersonate.Of(ctx); other {
		return encoded(&wire.Metadata{Identity: a.Identity, Host: a.Host, Trace: trace})
	}
	return c.metadata(identity, trace)
}

func encoded(m *wire.Metadata) []byte {
	b, err := m.Encode()
	if err != nil {
		return nil // it is for people only, and its parts are within their bounds
	}
	return b
}

// shares reports whether others may know of the lease that is asked for in ctx. See behalf.Asker.
func shares(ctx context.Context) bool {
	a, _ := impersonate.Of(ctx)
	return a.Lease != (LeaseID{})
}

// abandon ends a call whose caller has its result: what is over by now needs no end.
func (d *driver) abandon(now time.Duration, q *call) {
	if q.values != nil && shares(q.values) {
		d.close(now) // a cancel would take back the grant that it comes too late for
		return
	}
	_ = d.core.Abandon(now, q.id)
}

// newLeaseID draws the id of a lease, unless whoever asks by way of this client has done so.
func newLeaseID(ctx context.Context) LeaseID {
	if a, _ := impersonate.Of(ctx); a.Lease != (LeaseID{}) {
		return a.Lease
	}
	var id LeaseID
	_, _ = rand.Read(id[:]) // it does not fail
	return id
}
