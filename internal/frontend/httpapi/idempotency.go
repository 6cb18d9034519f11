package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/security/impersonate"
	"github.com/lockd/lockd/session"
)

// leasePollInterval is how often a waiting request checks whether the lock was granted to a
// duplicate of the request.
const leasePollInterval = time.Second

// minRetryBackoff and maxRetryBackoff bound the delay between the attempts of an idempotent
// request. The first retry has no delay, because it normally finds the lease of a duplicate.
const (
	minRetryBackoff = 25 * time.Millisecond
	maxRetryBackoff = time.Second
)

// codeIDMismatch is the problem code for an idempotency key that belongs to a different request.
const codeIDMismatch = "id-mismatch"

// Lease describes an existing lease, for comparison with a request that has the same ID.
type Lease struct {
	Token uint64
	Names []string
	Mode  client.Mode
	Limit int // number of slots of the lock; 0 for a read-write lock
	// AnyLimit is true if an operator has overridden the number of slots. A request then matches
	// the lease even if it specifies a different number.
	AnyLimit          bool
	SlotCount         int              // number of slots held; 1 in the other modes
	Slots             []uint32         // zero-based numbers of the slots held
	PreviousEndReason client.EndReason // end reason of the lock's most recently ended hold
	PreviousResult    client.Result    // result of the work under that hold
	PoolCount         int              // count of the pool that has granted the lease, or 0
}

// acquireIdempotent acquires a lease whose ID is the caller's idempotency key. Duplicates of the
// request may have been sent to any node, and may still be waiting. The rules are:
//
//   - Each duplicate looks up the lease before it requests the lock, and periodically while it
//     waits. If the lease exists, it is renewed and returned. If the lease belongs to a different
//     request, the result is an error.
//   - The first lookup needs the leader, so a node that is cut off sends no request. Such a request
//     could arrive after the caller has finished its work through another node.
//   - This function never releases a lease, because another duplicate may have returned it. If the
//     caller disconnects, the request closes its session. That ends the wait but does not end a
//     lease.
//   - The lock table rejects a second grant with the same ID, and the rejected request repeats the
//     lookup.
//   - A duplicate that arrives after the lease was released acquires the lock again.
func (a *API) acquireIdempotent(ctx context.Context, req *request, params *acquireParams) (*grant, error) {
	// Check the access rules here, because findLease bypasses the client port.
	for _, name := range params.Names {
		if err := req.authorize(access.Hold, name); err != nil {
			return nil, err
		}
	}
	attempt, start := *params, time.Now()
	var backoff time.Duration
	for {
		// A duplicate has all of the names, but a different request with this ID may have any.
		for _, name := range params.Names {
			if g, err := a.findLease(ctx, req, params, name); g != nil || err != nil {
				return g, err
			}
		}
		g, err := a.acquireInSession(ctx, req, &attempt)
		if !errors.Is(err, client.ErrSessionExpired) && !errors.Is(err, client.ErrAlreadyHeld) {
			return g, err
		}
		select {
		case <-time.After(backoff):
		case <-ctx.Done():
		}
		if ctx.Err() != nil { // the lease may exist, so the outcome is unknown
			return nil, fmt.Errorf("%w: %w", client.ErrUnavailable, ctx.Err())
		}
		backoff = min(max(2*backoff, minRetryBackoff), maxRetryBackoff)
		attempt.Wait = max(params.Wait-duration(time.Since(start)), 0)
	}
}

// acquireInSession requests the lease in a session of its own. If the request may still be pending
// afterward, it closes the session, even if ctx is done.
func (a *API) acquireInSession(ctx context.Context, req *request, params *acquireParams) (*grant, error) {
	s, err := req.client.sessions.get(ctx, req.client.Client)
	if err != nil {
		return nil, err
	}
	g, isSettled, err := a.acquireOrFind(ctx, req, params, s)
	if isSettled && mayKeepSessions(req.identity) {
		req.client.sessions.put(ctx, s)
	} else {
		closeSession(ctx, s)
	}
	return g, err
}

// acquireOrFind requests the lease in a session. While it waits, it polls for a lease that was
// granted to a duplicate request. If isSettled is true, the cluster has granted or refused the
// request.
func (a *API) acquireOrFind(
	ctx context.Context,
	req *request,
	params *acquireParams,
	s *client.Session,
) (_ *grant, isSettled bool, _ error) {
	type result struct {
		lease *grant
		err   error
	}
	acquireCtx, cancel := context.WithCancel(ctx)
	results := make(chan result, 1)
	go func() {
		g, err := req.acquireNew(acquireCtx, params, client.InSession(s))
		results <- result{g, err}
	}()
	defer func() {
		cancel()
		<-results
	}()
	ticker := time.NewTicker(leasePollInterval)
	defer ticker.Stop()
	for {
		select {
		case r := <-results:
			results <- r // put the result back for the deferred receive
			isRefused := errors.Is(r.err, client.ErrNotAcquired)
			isSettled = r.err == nil || (isRefused && ctx.Err() == nil)
			// Each of these errors can occur because a duplicate request already holds the lease.
			// For example, ErrForbidden is returned if that lease has used up the caller's quota.
			if isRefused || errors.Is(r.err, client.ErrWrongKind) || errors.Is(r.err, client.ErrForbidden) {
				if g, err := a.findLease(ctx, req, params, req.name); g != nil || err != nil {
					return g, isSettled, err
				}
			}
			return r.lease, isSettled, r.err
		case <-ticker.C:
			pollCtx, cancel := context.WithTimeout(ctx, leasePollInterval)
			g, err := a.findLease(pollCtx, req, params, req.name)
			cancel()
			// Ignore errors other than an ID mismatch. The next tick retries the lookup.
			if g != nil || (err != nil && toProblem(err).Code == codeIDMismatch) {
				return g, false, err
			}
		}
	}
}

// findLease renews and returns the oldest lease on name that has the request's ID. It returns nil
// if there is none.
func (a *API) findLease(ctx context.Context, req *request, params *acquireParams, name string) (*grant, error) {
	leases, err := a.opts.Leases(ctx, name, session.ID(params.id))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", client.ErrUnavailable, err)
	}
	for _, found := range leases {
		if difference := params.differsFrom(&found); difference != "" {
			return nil, &problem{
				Status: http.StatusUnprocessableEntity, Code: codeIDMismatch, ExitCode: apitypes.ExitUsage,
				Detail: fmt.Sprintf("the id belongs to a different request for %q: %s", name, difference),
				Hint:   "generate a new id for each request",
			}
		}
		if err := a.mergePrevious(ctx, params, &found); err != nil {
			return nil, err
		}
		ref := client.LeaseRef{Name: req.name, ID: params.id, Token: found.Token}
		if params.anyItem {
			ref.Name = found.Names[0]
		}
		l := req.client.Lease(ref)
		if err := l.Renew(impersonate.WithoutFloor(ctx), params.TTL.orDefault()); errors.Is(err, client.ErrNotHeld) {
			continue // the lease ended after the lookup
		} else if err != nil {
			return nil, err
		}
		g := &grant{Lease: l, previousEndReason: found.PreviousEndReason, slot: -1}
		g.previousResult = found.PreviousResult.After(found.PreviousEndReason)
		if params.anyItem {
			g.item = grantedItem{strings.TrimPrefix(ref.Name, req.name+"/"), found.PoolCount}
		}
		if len(found.Slots) > 0 {
			g.slot = int(slices.Min(found.Slots))
		}
		return g, nil
	}
	return nil, nil //nolint:nilnil // a missing lease is not an error
}

// endSeverity lists the end reasons from least to most severe, as the lock table ranks them.
var endSeverity = []client.EndReason{
	client.EndUnknown, client.EndReleased, client.EndHandedOver, client.EndClosed, client.EndBroken,
	client.EndExpired, client.EndForgotten,
}

// mergePrevious sets the previous end reason and result of l to the most severe among its locks,
// like the response to the original request.
func (a *API) mergePrevious(ctx context.Context, params *acquireParams, l *Lease) error {
	if len(l.Names) == 1 {
		return nil
	}
	for _, name := range l.Names {
		leases, err := a.opts.Leases(ctx, name, session.ID(params.id))
		if err != nil {
			return fmt.Errorf("%w: %w", client.ErrUnavailable, err)
		}
		for _, other := range leases {
			if slices.Index(endSeverity, other.PreviousEndReason) > slices.Index(endSeverity, l.PreviousEndReason) {
				l.PreviousEndReason = other.PreviousEndReason
			}
			if other.PreviousResult.Outcome.MoreSevere(l.PreviousResult.Outcome) {
				l.PreviousResult = other.PreviousResult
			}
		}
	}
	return nil
}

// differsFrom describes how a lease differs from the request. It returns "" if they match.
func (params *acquireParams) differsFrom(l *Lease) string {
	mode := client.ModeExclusive
	if params.Shared {
		mode = client.ModeShared
	} else if params.Slots != 0 {
		mode = client.ModeSlot
	}
	switch {
	case params.anyItem && slices.Contains(l.Names, params.Names[0]):
		return "its lease is on a lock, not on an item of a pool"
	case params.anyItem: // An item is always exclusive, and has a name of its own.
	case !slices.Equal(slices.Sorted(slices.Values(l.Names)), slices.Sorted(slices.Values(params.Names))):
		return "its lease includes other locks"
	case l.Mode != mode:
		return fmt.Sprintf("its mode is %v, not %v", l.Mode, mode)
	case l.Limit != params.Slots && !l.AnyLimit:
		return fmt.Sprintf("its slots value is %d, not %d", l.Limit, params.Slots)
	case l.SlotCount != max(params.SlotCount, 1):
		return fmt.Sprintf("its count is %d, not %d", l.SlotCount, max(params.SlotCount, 1))
	}
	return ""
}
