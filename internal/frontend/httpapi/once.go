package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/session"
)

// lookEvery is how often a waiting request checks whether a copy of it was granted the lock.
const lookEvery = time.Second

// codeIDMismatch is the problem code for an idempotency key that belongs to a different request.
const codeIDMismatch = "id-mismatch"

// Lease describes an existing lease, for comparison with a request that has the same ID.
type Lease struct {
	Token    uint64
	Names    []string
	Mode     client.Mode
	Limit    int        // number of slots of the lock; 0 for a read-write lock
	AnyLimit bool       // an operator has set Limit, so requests may specify any number of slots
	Count    int        // number of slots held; 1 in the other modes
	Slots    []uint32   // numbers of those slots, from 0
	Previous client.How // how the most recently ended hold on the lock ended
}

// acquireOnce acquires a lease whose ID is the caller's idempotency key. Other copies of the
// request may have been sent to any node, and may still be waiting. The rules are:
//
//   - Each copy looks for the lease first, and periodically while it waits. It responds with the
//     lease that it finds, renewed, or with an error if that lease's request was different.
//   - No lease is ever released here, because another copy may have returned it. A copy whose
//     caller is gone closes its session, which ends the wait but not a lease.
//   - The lock table rejects a second grant with the same ID, and that copy looks again. Below
//     cluster version 5, concurrent copies for a shared lock or a slot can each be granted a lease.
//     A lease that the caller does not use then expires.
//   - A copy that arrives after the lease was released acquires the lock again.
func (a *API) acquireOnce(ctx context.Context, q *request, d *demand) (*granted, error) {
	if err := q.may(access.Hold, q.name); err != nil { // the lookup bypasses the client port
		return nil, err
	}
	attempt, began := *d, time.Now()
	for {
		if g, err := a.findLease(ctx, q, d); g != nil || err != nil {
			return g, err
		}
		g, err := a.acquireInSession(ctx, q, &attempt)
		if !errors.Is(err, client.ErrSessionExpired) && !errors.Is(err, client.ErrAlreadyHeld) {
			return g, err
		}
		if ctx.Err() != nil { // the lease may exist, so the outcome is unknown
			return nil, fmt.Errorf("%w: %w", client.ErrUnavailable, ctx.Err())
		}
		attempt.Wait = max(d.Wait-span(time.Since(began)), 0)
	}
}

// acquireInSession requests the lease in a new session, and closes the session even if ctx has
// ended.
func (a *API) acquireInSession(ctx context.Context, q *request, d *demand) (*granted, error) {
	s, err := q.gateway.NewSession(ctx, client.SessionConfig{})
	if err != nil {
		return nil, err
	}
	g, err := a.acquireOrFind(ctx, q, d, s)
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), answerMost)
	defer cancel()
	_ = s.Close(cleanup) // otherwise it expires
	return g, err
}

// acquireOrFind requests the lease in a session, and checks for another copy's lease while it
// waits.
func (a *API) acquireOrFind(ctx context.Context, q *request, d *demand, s *client.Session) (*granted, error) {
	type result struct {
		lease *granted
		err   error
	}
	asking, cancel := context.WithCancel(ctx)
	asked := make(chan result, 1)
	go func() {
		g, err := q.acquireNew(asking, d, client.InSession(s))
		asked <- result{g, err}
	}()
	defer func() {
		cancel()
		<-asked
	}()
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for {
		select {
		case r := <-asked:
			asked <- r // for the deferred receive
			// Another copy's lease can cause each of these errors. ErrForbidden reports a full quota.
			if errors.Is(r.err, client.ErrNotAcquired) || errors.Is(r.err, client.ErrWrongKind) ||
				errors.Is(r.err, client.ErrForbidden) {
				if g, err := a.findLease(ctx, q, d); g != nil || err != nil {
					return g, err
				}
			}
			return r.lease, r.err
		case <-look.C:
			asking, cancel := context.WithTimeout(ctx, lookEvery)
			g, err := a.findLease(asking, q, d)
			cancel()
			if g != nil || err != nil && problemOf(err).Code == codeIDMismatch { // other errors are retried
				return g, err
			}
		}
	}
}

// findLease renews and returns the oldest lease with the request's ID, or nil if there is none.
func (a *API) findLease(ctx context.Context, q *request, d *demand) (*granted, error) {
	leases, err := a.o.Leases(ctx, q.name, session.ID(d.id))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", client.ErrUnavailable, err)
	}
	for _, found := range leases {
		if difference := d.differsFrom(&found); difference != "" {
			return nil, &problem{
				Status: http.StatusUnprocessableEntity, Code: codeIDMismatch, Exit: apitypes.ExitUsage,
				Detail: fmt.Sprintf("the id belongs to a different request for %q: %s", q.name, difference),
				Hint:   "generate a new id for each request",
			}
		}
		l := q.gateway.Lease(client.LeaseRef{Name: q.name, ID: d.id, Token: found.Token})
		if err := l.Renew(ctx, time.Duration(d.TTL)); errors.Is(err, client.ErrNotHeld) {
			continue // it has just ended
		} else if err != nil {
			return nil, err
		}
		g := &granted{Lease: l, previous: found.Previous, slot: -1}
		if len(found.Slots) > 0 {
			g.slot = int(slices.Min(found.Slots))
		}
		return g, nil
	}
	return nil, nil //nolint:nilnil // a missing lease is not an error
}

// differsFrom describes how a lease differs from the request. It returns "" if they match.
func (d *demand) differsFrom(l *Lease) string {
	mode := client.ModeExclusive
	if d.Shared {
		mode = client.ModeShared
	} else if d.Slots != 0 {
		mode = client.ModeSlot
	}
	switch {
	case len(l.Names) != 1:
		return "its lease includes other locks"
	case l.Mode != mode:
		return fmt.Sprintf("its mode is %v, not %v", l.Mode, mode)
	case l.Limit != d.Slots && !l.AnyLimit:
		return fmt.Sprintf("its slots value is %d, not %d", l.Limit, d.Slots)
	case l.Count != max(d.Count, 1):
		return fmt.Sprintf("its count is %d, not %d", l.Count, max(d.Count, 1))
	}
	return ""
}
