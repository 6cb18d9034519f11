package client

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/impersonate"
)

// metadata adds the host, PID and program of this client to m, and returns its encoding.
func (c *Client) metadata(m wire.Metadata) []byte {
	m.Host = c.host
	m.PID = c.pid
	m.Program = c.cfg.Program
	return encodeMetadata(&m)
}

// callerMetadata is like metadata, but describes the impersonated caller if ctx carries one.
func (c *Client) callerMetadata(ctx context.Context, m wire.Metadata) []byte {
	if caller, ok := impersonate.FromContext(ctx); ok {
		m.Identity = caller.Identity
		m.Host = caller.Host
		m.Program = caller.Program
		return encodeMetadata(&m)
	}
	return c.metadata(m)
}

func encodeMetadata(m *wire.Metadata) []byte {
	m.Identity = locktypes.FitText(m.Identity, maxIdentityLen)
	m.Program = locktypes.FitText(m.Program, maxProgramLen)
	b, err := m.Encode()
	if err != nil {
		return nil // metadata is informational, and its fields are already validated
	}
	return b
}

// hasExternalLeaseID reports whether ctx supplies the lease ID. Other requests may use the same ID,
// so the client must never release such a lease on its own. See package impersonate.
func hasExternalLeaseID(ctx context.Context) bool {
	caller, _ := impersonate.FromContext(ctx)
	return caller.Lease != (LeaseID{})
}

// abandon cancels a call in the cluster after its caller has already received a result. It does
// nothing if the core has finished the call.
func (d *driver) abandon(now time.Duration, call *pendingCall) {
	if call.acquire != nil && call.acquire.externalLeaseID {
		// Do not send a cancellation. If it arrived after the grant, it would release a lease that
		// other requests may be using. The call has a dedicated session, so close that session to
		// end the wait.
		d.close(now)
		return
	}
	_ = d.core.Abandon(now, call.id)
}

// newLeaseID returns the lease ID supplied in ctx, or a random one if there is none.
func newLeaseID(ctx context.Context) LeaseID {
	if caller, _ := impersonate.FromContext(ctx); caller.Lease != (LeaseID{}) {
		return caller.Lease
	}
	var id LeaseID
	_, _ = rand.Read(id[:]) // never fails
	return id
}
