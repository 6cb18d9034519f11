package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// AcquireLease acquires the named lock as a [Lease], blocking until it is granted or ctx is
// canceled. The TTL must be between 1 millisecond and 30 days. The context, options and errors are
// the same as for [Client.Lock].
//
// The cluster keeps a lease with a TTL below one second for up to 100 ms longer than its TTL. The
// TTL counts from the time the request is sent, so a very short lease may have expired by the time
// it is returned. Check [Lease.Err].
//
// If the lease is granted after ctx is canceled, the client releases it in the background.
// [Client.Close] waits for that release.
func (c *Client) AcquireLease(ctx context.Context, name string, ttl time.Duration, opts ...Option) (*Lease, error) {
	return c.acquireLease(ctx, []string{name}, ttl, wire.Forever, opts)
}

// TryLease is like [Client.AcquireLease] but does not wait.
func (c *Client) TryLease(ctx context.Context, name string, ttl time.Duration, opts ...Option) (*Lease, error) {
	return c.acquireLease(ctx, []string{name}, ttl, 0, opts)
}

// AcquireLeaseAll is like [Client.AcquireLease] but acquires up to 64 distinct names atomically, as
// [Client.LockAll] does. The lease's reference contains the first name.
func (c *Client) AcquireLeaseAll(
	ctx context.Context, names []string, ttl time.Duration, opts ...Option,
) (*Lease, error) {
	return c.acquireLease(ctx, slices.Clone(names), ttl, wire.Forever, opts)
}

// TryLeaseAll is like [Client.AcquireLeaseAll] but does not wait.
func (c *Client) TryLeaseAll(ctx context.Context, names []string, ttl time.Duration, opts ...Option) (*Lease, error) {
	return c.acquireLease(ctx, slices.Clone(names), ttl, 0, opts)
}

func (c *Client) acquireLease(
	ctx context.Context,
	names []string,
	ttl, wait time.Duration,
	opts []Option,
) (*Lease, error) {
	req, err := newAcquireRequest(c, opLease, names, wait, opts)
	if err != nil {
		return nil, err
	}
	name := names[0]
	if ttl <= 0 {
		return nil, &Error{
			Code:  uint16(wire.Invalid),
			Op:    opLease,
			Name:  name,
			Known: true,
			Err:   fmt.Errorf("%w: TTL %v is not positive", ErrInvalid, ttl),
		}
	}
	ctx, cancel := req.withTimeout(ctx)
	defer cancel()
	lease, err := c.requestLease(ctx, req, ttl)
	if err != nil {
		return nil, err
	}
	if !c.unclaimedLeases.remove(lease.ref.ID) {
		return nil, &Error{Op: opLease, Name: name, Err: ErrClosed}
	}
	return lease, nil
}

// requestLease acquires a lease, and retries in the next session if the current one is lost. On
// success, the caller must remove the lease from c.unclaimedLeases.
func (c *Client) requestLease(ctx context.Context, req *acquireRequest, ttl time.Duration) (_ *Lease, err error) {
	name, id := req.msg.Names[0], newLeaseID(ctx)
	defer func() {
		if err != nil {
			err = c.unclaimedLeases.fail(id, req.op, name, err)
		}
	}()
	defer c.leases.expectGrant()()
	req.msg.Lease, req.msg.LeaseTTL = wire.ID(id), ttl
	start, maxWait := time.Now(), req.msg.Wait
	for {
		if maxWait != wire.Forever { // a retry uses the remainder of MaxWait
			req.msg.Wait = max(maxWait-time.Since(start), 0)
		}
		r := c.acquire(ctx, new(*req))
		switch {
		case r.err == nil:
			return c.leaseFor(ctx, req, r.outcome.Token, *r)
		case !errors.Is(r.err, ErrSessionExpired) || ctx.Err() != nil || hasExternalLeaseID(ctx):
			if r.lostSession != (wire.Ref{}) { // the lease may have been granted in a lost session
				c.releaseAbandoned(LeaseRef{Name: name, ID: id}, r.lostSession, ttl)
			}
			return nil, r.err
		}
		if r.lostSession == (wire.Ref{}) { // the request was not sent
			continue
		}
		ref := LeaseRef{Name: name, ID: id}
		out, err := c.findOrphanedLease(ctx, r.lostSession, &ref)
		if ref.Token != 0 {
			err = c.readPrevious(ctx, req.withItem(&out).msg.Names, &out)
		}
		if err != nil {
			c.releaseAbandoned(ref, r.lostSession, ttl)
			return nil, err
		}
		if ref.Token != 0 {
			return c.leaseFor(ctx, req, ref.Token, result{outcome: &out, wasQueued: true})
		}
	}
}

// leaseFor returns the Lease for the grant of req.
func (c *Client) leaseFor(ctx context.Context, req *acquireRequest, token uint64, r result) (*Lease, error) {
	if req.pool != nil && r.outcome.Item == "" {
		r.wasQueued = true // the lease has ended, which the renewal reports
	}
	req = req.withItem(r.outcome)
	ref := LeaseRef{Name: req.msg.Names[0], ID: LeaseID(req.msg.Lease), Token: token}
	l, err := c.newGrantedLease(ctx, ref, req.msg.LeaseTTL, r)
	if err != nil {
		return nil, err
	}
	l.names, l.req = req.msg.Names, req
	return l, nil
}

// newGrantedLease returns the Lease for a grant. If the request was queued, the time of the grant
// is unknown, so the lease is renewed to establish its validity deadline.
func (c *Client) newGrantedLease(ctx context.Context, ref LeaseRef, ttl time.Duration, r result) (*Lease, error) {
	l := c.newLease(ctx, ref, Previous(r.outcome.PreviousHold), r.outcome.Floor)
	l.slot, l.previousResult = int(r.outcome.Slot)-1, r.outcome.PreviousResult
	c.leases.applyEarlyRevocation(l)
	if !r.wasQueued {
		l.extend(r.firstSent, ttl)
		return l, nil
	}
	if err := l.Renew(ctx, ttl); err != nil {
		if !hasExternalLeaseID(ctx) {
			c.releaseAbandoned(ref, wire.Ref{}, ttl)
		}
		return nil, err
	}
	return l, nil
}
