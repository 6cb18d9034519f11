package client

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// findOrphanedLease looks up a lease that was requested in a lost session. If the lease exists, it
// completes ref and returns the floor, the first slot and the item of a pool. It first waits until
// the cluster has ended the session, because no grant can occur after that.
func (c *Client) findOrphanedLease(ctx context.Context, sessionRef wire.Ref, ref *LeaseRef) (wire.Outcome, error) {
	var out wire.Outcome
	if err := c.awaitSessionEnd(ctx, sessionRef, ref.Name); err != nil {
		return out, err
	}
	info, err := c.Get(ctx, ref.Name, Limit(1), func(r *readOptions) { r.lease = ref.ID })
	if err != nil && !errors.Is(err, ErrNotFound) {
		return out, err
	}
	if len(info.Holders) > 0 {
		h := info.Holders[0]
		ref.Token, out.Floor = h.Token, info.Floor
		if info.Pool != nil {
			out.Item, out.PoolCount = strings.TrimPrefix(h.Names[0], ref.Name+"/"), uint32(h.PoolCount)
			ref.Name, out.Floor = h.Names[0], h.Token
		}
		if len(h.Slots) > 0 {
			out.Slot = uint32(h.Slots[0] + 1)
		}
	}
	return out, nil
}

// readPrevious sets the previous hold of a lease whose grant was lost. Among the holds that ended
// last on its locks, it selects the one with the most severe result.
func (c *Client) readPrevious(ctx context.Context, names []string, out *wire.Outcome) error {
	for i, name := range names {
		info, err := c.Get(ctx, name, Limit(1))
		if err != nil && !errors.Is(err, ErrNotFound) {
			return err
		}
		if i == 0 || info.LastResult.Outcome.MoreSevere(out.PreviousResult.Outcome) {
			out.PreviousHold, out.PreviousResult = locktypes.HoldEnd(info.Last), info.LastResult
		}
	}
	return nil
}

// matches reports whether reported, a lease ID returned by a read, refers to id. A node with access
// rules returns only the ID's fingerprint.
func (id LeaseID) matches(reported LeaseID) bool {
	return reported == id || reported == LeaseID(wire.ID(id).Fingerprint())
}

// awaitSessionEnd blocks until the cluster has ended a session that this client has lost.
func (c *Client) awaitSessionEnd(ctx context.Context, sessionRef wire.Ref, name string) error {
	for attempt := 0; ; attempt++ {
		_, err := c.SessionInfo(ctx, publicID(sessionRef))
		if errors.Is(err, ErrForbidden) { // reading sessions requires permission to see all locks
			err = c.probeSession(ctx, sessionRef, name)
		}
		switch {
		case errors.Is(err, ErrNotFound):
			return nil
		case err != nil:
			return err
		}
		backoff(ctx, attempt, retryBackoff, maxRetryBackoff)
	}
}

// probeSession returns ErrNotFound if a session has ended. It sends a command that is far beyond
// the session's request window, and therefore has no effect. A Close would free the session's
// locks before their holders have had time to stop.
func (c *Client) probeSession(ctx context.Context, sessionRef wire.Ref, name string) error {
	header := wire.Request{Session: sessionRef, Seq: math.MaxInt64}
	request := func(id uint64) wire.Message { return &wire.Release{ID: id, Request: header, Name: name, Token: 1} }
	m, err := c.invoke(ctx, &rpc{op: opLease, name: name, freesResources: true, request: request})
	if reply, ok := m.(*wire.Reply); ok && reply.Outcome.Code == wire.SessionUnknown {
		return ErrNotFound
	}
	return err
}

// An unclaimedLease is a lease that may have been granted but has not been returned to a caller.
// Its fields are the arguments for releaseAbandoned.
type unclaimedLease struct {
	ref        LeaseRef
	sessionRef wire.Ref
	ttl        time.Duration
}

// unclaimedLeases is the set of leases that Client.Close must release. A session adds each lease to
// the set before it finishes the lease request, so the set is complete once all sessions are
// closed.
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

// remove deletes a lease from the set. It returns false if the set was closed, in which case the
// lease must not be used.
func (u *unclaimedLeases) remove(id LeaseID) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.byID, id)
	return !u.closed
}

// fail removes the lease of a request that failed with err, and returns the error for the caller.
// It returns ErrClosed if the first renewal of the lease failed because Client.Close had already
// released the lease.
func (u *unclaimedLeases) fail(id LeaseID, op, name string, err error) error {
	if !u.remove(id) && errors.Is(err, ErrNotHeld) {
		return &Error{Op: op, Name: name, Known: true, Err: ErrClosed}
	}
	return err
}

// close empties the set and calls release for each lease. If close is called concurrently, the
// second call blocks until the first has finished.
func (u *unclaimedLeases) close(release func(LeaseRef, wire.Ref, time.Duration)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, lease := range u.byID {
		release(lease.ref, lease.sessionRef, lease.ttl)
	}
	u.byID, u.closed = nil, true
}

// cleanupTimeout limits the retries of a cleanup if the lease's TTL is unknown.
const cleanupTimeout = time.Minute

// releaseAbandoned releases an abandoned lease, retrying for up to ttl. A zero token means that
// the lease was requested in the given lost session and must be looked up first.
func (c *Client) releaseAbandoned(ref LeaseRef, sessionRef wire.Ref, ttl time.Duration) {
	c.startCleanup(ttl, func(ctx context.Context) {
		if ref.Token == 0 {
			_, _ = c.findOrphanedLease(ctx, sessionRef, &ref)
		}
		if ref.Token != 0 {
			c.sendRelease(ctx, ref, 0)
		}
	})
}

// startCleanup runs f in the background for at most timeout, and makes Close wait for it. The
// returned channel is closed when f has returned.
func (c *Client) startCleanup(timeout time.Duration, f func(context.Context)) <-chan struct{} {
	done := make(chan struct{})
	c.mu.Lock()
	c.cleanups[done] = struct{}{}
	c.mu.Unlock()
	finish := func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.cleanups, done)
		close(done)
	}
	started := c.spawn(func(ctx context.Context) {
		defer finish()
		ctx, cancel := context.WithTimeout(asCleanup(ctx), timeout)
		defer cancel()
		f(ctx)
	})
	if !started {
		finish()
	}
	return done
}
