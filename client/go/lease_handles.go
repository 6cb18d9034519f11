package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"weak"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// leaseHandles tracks the Lease values of a client, so that all handles to one lease end together.
// It does not keep a handle from being garbage collected. It is safe for concurrent use.
type leaseHandles struct {
	mu        sync.Mutex // guards the fields below
	byToken   map[uint64][]weak.Pointer[Lease]
	unswept   []trackedHandle  // the handles in byToken, in the order of their next check
	releasing map[leaseKey]int // number of release and takeover requests in flight

	// unresolved holds the leases whose release or takeover was not answered, and can take effect
	// at any time. The value is the lock name in that request.
	unresolved map[leaseKey]string

	// ended holds the latest revocations that ended a lease while a grant was expected, oldest
	// first. A revocation can arrive between the grant of a lease and the creation of its handle.
	ended          []*wire.Revoked
	expectedGrants int
}

type trackedHandle struct {
	token  uint64
	handle weak.Pointer[Lease]
}

// maxEndedLeases limits leaseHandles.ended.
const maxEndedLeases = 64

// maxUnresolvedLeases limits leaseHandles.unresolved, which outages could otherwise grow forever in
// a node's HTTP API. Beyond it, arbitrary entries are dropped.
const maxUnresolvedLeases = 1 << 16

// leaseKey identifies a lease under any of its names.
type leaseKey struct {
	id    LeaseID
	token uint64
}

func (r LeaseRef) key() leaseKey { return leaseKey{r.ID, r.Token} }

// add registers a new handle. It ends the handle if the lease is being released or taken over.
func (h *leaseHandles) add(l *Lease) {
	p := weak.Make(l)
	h.mu.Lock()
	if h.byToken == nil {
		h.byToken = make(map[uint64][]weak.Pointer[Lease])
	}
	h.byToken[l.ref.Token] = append(h.byToken[l.ref.Token], p)
	h.unswept = append(h.unswept, trackedHandle{l.ref.Token, p})
	h.sweepLocked()
	h.mu.Unlock()
	if h.isUnresolved(l.ref) {
		l.end(ErrReleased)
	}
}

var errUnresolvedLease = fmt.Errorf("%w: an unanswered release or takeover can still take effect", ErrNotHeld)

// isUnresolved reports whether an unanswered request can still end the lease.
func (h *leaseHandles) isUnresolved(ref LeaseRef) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	_, ok := h.unresolved[ref.key()]
	return ok || h.releasing[ref.key()] > 0
}

// expectGrant keeps revocations for applyEarlyRevocation until done is called.
func (h *leaseHandles) expectGrant() (done func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.expectedGrants++
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.expectedGrants--
		if h.expectedGrants == 0 {
			h.ended = nil
		}
	}
}

// applyEarlyRevocation ends the handle of a new lease if its revocation has already arrived.
func (h *leaseHandles) applyEarlyRevocation(l *Lease) {
	var early *wire.Revoked
	h.mu.Lock()
	if i := slices.IndexFunc(h.ended, func(m *wire.Revoked) bool { return m.Token == l.ref.Token }); i >= 0 {
		early = h.ended[i]
	}
	h.mu.Unlock()
	if early != nil {
		l.applyRevocation(early)
	}
}

// sweepLocked checks whether the next two handles were garbage collected, and removes them if so.
// Two checks per new handle keep up with the collector, and cost less than runtime.AddCleanup.
func (h *leaseHandles) sweepLocked() {
	for range min(2, len(h.unswept)) {
		next := h.unswept[0]
		h.unswept = h.unswept[1:]
		if next.handle.Value() != nil {
			h.unswept = append(h.unswept, next)
			continue
		}
		handles := h.byToken[next.token]
		if i := slices.Index(handles, next.handle); len(handles) > 1 {
			h.byToken[next.token] = slices.Delete(handles, i, i+1)
		} else {
			delete(h.byToken, next.token)
		}
	}
}

// withToken returns the handles that have the token.
func (h *leaseHandles) withToken(token uint64) (handles []*Lease) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range h.byToken[token] {
		if l := p.Value(); l != nil {
			handles = append(handles, l)
		}
	}
	return handles
}

// end ends every handle to the lease.
func (h *leaseHandles) end(ref LeaseRef, cause error) {
	for _, l := range h.withToken(ref.Token) {
		if l.ref.ID == ref.ID {
			l.end(cause)
		}
	}
}

// beginRelease ends every handle to the lease, including handles that are created before done is
// called. Call it before sending a request that gives up the lease, because the response may be
// lost.
func (h *leaseHandles) beginRelease(ref LeaseRef) (done func()) {
	key := ref.key()
	h.mu.Lock()
	if h.releasing == nil {
		h.releasing = make(map[leaseKey]int)
	}
	h.releasing[key]++
	h.mu.Unlock()
	h.end(ref, ErrReleased)
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.releasing[key]--
		if h.releasing[key] == 0 {
			delete(h.releasing, key)
		}
	}
}

// giveUpLease sends a release or takeover, and records whether an attempt can still take effect.
// Call it between beginRelease and its done function.
func (c *Client) giveUpLease(ctx context.Context, ref LeaseRef, req *rpc) (wire.Message, error) {
	m, err := c.invoke(ctx, req)
	reply, answered := m.(*wire.Reply)
	h, key := &c.leases, ref.key()
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case answered && (reply.Outcome.Code == wire.OK || reply.Outcome.Code == wire.Granted):
		delete(h.unresolved, key)
	case answered && errors.Is(codeError(reply.Outcome.Code, ""), ErrNotHeld):
		if h.unresolved[key] == ref.Name { // a wrong name has the same result
			delete(h.unresolved, key)
		}
	case req.outcomeUnknown:
		if h.unresolved == nil {
			h.unresolved = make(map[leaseKey]string)
		}
		for other := range h.unresolved {
			if len(h.unresolved) < maxUnresolvedLeases {
				break
			}
			delete(h.unresolved, other)
		}
		h.unresolved[key] = ref.Name
	}
	return m, err
}

// handleRevoked applies a revocation to the handles of a lease. Nodes send lease revocations on a
// best-effort basis.
func (h *leaseHandles) handleRevoked(m *wire.Revoked) {
	if m.Session != (wire.Ref{}) {
		return // the hold belongs to a session
	}
	h.mu.Lock()
	if !m.Pending && h.expectedGrants > 0 {
		if len(h.ended) == maxEndedLeases {
			h.ended = h.ended[1:]
		}
		h.ended = append(h.ended, m)
	}
	h.mu.Unlock()
	for _, l := range h.withToken(m.Token) {
		l.applyRevocation(m)
	}
}

func (l *Lease) applyRevocation(m *wire.Revoked) {
	switch {
	case m.Pending: // the lease stays valid until it expires
		pending := *newBrokenError(m)
		pending.Until = l.c.clock.ToTime(l.c.clock.Now() + m.Grace)
		l.recordBreak(pending)
	case m.EndReason == EndExpired:
		l.end(errLeaseExpired)
	case m.EndReason == EndBroken:
		l.recordBreak(*newBrokenError(m))
		l.end(revocationCause(m))
	default:
		l.end(revocationCause(m))
	}
}

// recordBreak stores the result of [Lease.Broken].
func (l *Lease) recordBreak(b BrokenError) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastBreak = &b
}
