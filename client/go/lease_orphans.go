package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// leftBehind looks for a lease that was requested in a lost session. If there is one, it sets the
// token in ref and returns the floor and slot. It first waits until the cluster has ended the
// session, because no grant can follow after that.
func (c *Client) leftBehind(ctx context.Context, life wire.Life, ref *LeaseRef) (out wire.Outcome, err error) {
	if err := c.awaitSessionEnd(ctx, life, ref.Name); err != nil {
		return out, err
	}
	// Older nodes ignore the lease ID and return all holders.
	info, err := c.Get(ctx, ref.Name, Most(wire.MostMax), func(r *reading) { r.lease = ref.ID })
	if err != nil && !errors.Is(err, ErrNotFound) {
		return out, err
	}
	for _, h := range info.Holders {
		if ref.ID.shownAs(h.Lease) {
			ref.Token, out.Floor = h.Token, info.Floor
			if len(h.Slots) > 0 {
				out.Slot = uint32(h.Slots[0] + 1)
			}
		}
	}
	return out, nil
}

// shownAs reports whether a read that returned shown refers to id. A node with access rules returns
// only the fingerprint.
func (id LeaseID) shownAs(shown LeaseID) bool {
	return shown == id || shown == LeaseID(wire.ID(id).Fingerprint())
}

// awaitSessionEnd returns when the cluster has ended a session that this client has lost.
func (c *Client) awaitSessionEnd(ctx context.Context, life wire.Life, name string) error {
	for attempt := 0; ; attempt++ {
		_, err := c.SessionInfo(ctx, publicID(life))
		switch {
		case errors.Is(err, ErrNotFound):
			return nil
		case errors.Is(err, ErrForbidden):
			// Reading sessions requires permission to see all locks. Closing one requires only its
			// secret ID, and any reply means that the session has ended.
			request := func(id uint64) wire.Message { return &wire.Close{ID: id, Life: life} }
			_, err = c.ask(ctx, &query{op: opLease, name: name, changes: true, frees: true, request: request})
			return err
		case err != nil:
			return err
		}
		pause(ctx, attempt, retryPause, retryPauseMax)
	}
}

// unclaimedLease is a lease that was or may have been granted, and that no caller has received yet.
// The fields are the arguments of giveBack.
type unclaimedLease struct {
	ref  LeaseRef
	life wire.Life
	ttl  time.Duration
}

// unclaimedLeases is the set of leases that Client.Close must release. A session adds a lease before
// it completes the request, so the set is complete once all sessions are closed.
type unclaimedLeases struct {
	mu     sync.Mutex // guards the fields below
	byID   map[LeaseID]unclaimedLease
	closed bool
}

func (u *unclaimedLeases) add(lease unclaimedLease) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.byID == nil {
		u.byID = make(map[LeaseID]unclaimedLease)
	}
	u.byID[lease.ref.ID] = lease
}

// remove reports false if the set was closed, in which case the lease must not be used.
func (u *unclaimedLeases) remove(id LeaseID) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.byID, id)
	return !u.closed
}

// fail removes the lease of a request that failed with err, and returns the error for the caller.
// That is ErrClosed if a renewal failed because Close had released the lease.
func (u *unclaimedLeases) fail(id LeaseID, op, name string, err error) error {
	if !u.remove(id) && errors.Is(err, ErrNotHeld) {
		return &Error{Op: op, Name: name, Known: true, Err: ErrClosed}
	}
	return err
}

// close empties the set and calls release for each lease. A concurrent call waits for those calls.
func (u *unclaimedLeases) close(release func(LeaseRef, wire.Life, time.Duration)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, lease := range u.byID {
		release(lease.ref, lease.life, lease.ttl)
	}
	u.byID, u.closed = nil, true
}

// leaseGiveBack is how long the background release of a lease with an unknown TTL is retried.
const leaseGiveBack = time.Minute

// giveBack releases an abandoned lease in the background. A zero token means that the lease was
// requested in a lost session and may not have been granted. Retries stop when ttl has passed.
func (c *Client) giveBack(ref LeaseRef, life wire.Life, ttl time.Duration) {
	c.undo(ttl, func(ctx context.Context) {
		if ref.Token == 0 {
			_, _ = c.leftBehind(ctx, life, &ref)
		}
		if ref.Token != 0 {
			defer c.leases.release(ref)()
			_, _ = c.ask(ctx, releaseLease(ref))
		}
	})
}

// undo runs f in the background for at most timeout, and makes Close wait for it. The returned
// channel is closed when f has returned.
func (c *Client) undo(timeout time.Duration, f func(context.Context)) <-chan struct{} {
	done := make(chan struct{})
	c.mu.Lock()
	c.undoing[done] = struct{}{}
	c.mu.Unlock()
	end := func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.undoing, done)
		close(done)
	}
	started := c.start(func(ctx context.Context) {
		defer end()
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		f(ctx)
	})
	if !started {
		end()
	}
	return done
}
