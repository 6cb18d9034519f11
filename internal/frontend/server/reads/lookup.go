package reads

import (
	"slices"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/page"
	"github.com/lockd/lockd/internal/frontend/server/policy"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

// slotNumberSize is the maximum encoded size of a slot number.
const slotNumberSize = 5

func namesSize(names []string) (n int) {
	for _, name := range names {
		n += len(name) + page.StringOverhead
	}
	return n
}

// checkTokens returns the state of each token. It does not confirm a lease that may have ended after
// a backup, because its lock may have had another holder since.
func checkTokens(t *locktable.Table, req *wire.CheckTokens) ([]locktypes.Check, *request.Result) {
	checks := make([]locktypes.Check, len(req.Tokens))
	for i, token := range req.Tokens {
		checks[i] = t.CheckToken(token.Name, token.Token)
		if checks[i].Validity == locktable.Valid && t.MayHaveEnded(token.Name, token.Token) {
			const text = "a restored lease must be renewed before its token is confirmed"
			return nil, request.Reject(wire.Embargo, 0, text)
		}
	}
	return checks, nil
}

// getLock returns a lock with as many holders and waiters as fit in a response. Holders take
// precedence. If the request has a lease ID, only the valid leases with that ID are returned as
// holders.
func getLock(t *locktable.Table, req *wire.Get, clock time.Duration) (lock wire.Lock, found bool) {
	limit := int(min(req.MaxEntries, wire.MaxEntries))
	v, found := t.LockHolders(req.Name, limit)
	if !found {
		return wire.Lock{}, false
	}
	if !req.OmitWaiters {
		v.Waiters = t.Waiters(req.Name, limit)
	}
	lock = wire.Lock{
		Name: v.Name, Limit: v.Limit, HolderCount: uint64(max(v.Held, 0)), WaiterCount: uint64(max(v.Queue, 0)),
		Floor: v.Floor, NewestToken: v.Newest, PreviousHold: v.Last, PreviousResult: v.LastResult,
		LimitOverridden: v.Fixed, Pool: v.Pool,
	}
	if req.Lease != (wire.ID{}) {
		v.Holders = nil
		for _, l := range t.LeasesByID(req.Name, req.Lease) {
			v.Holders = append(v.Holders, l.Holder)
		}
	}
	budget := page.Budget(page.MaxBytes)
	// If a lock has exactly one holder, the lock table returns it even if MaxEntries is 0.
	v.Holders = v.Holders[:min(len(v.Holders), limit)]
	for _, h := range v.Holders {
		holder := toWireHolder(h)
		holder.Retained = h.Retained
		holder.IsKey = h.IsKey
		holder.Restored = h.Restored
		if req.WithLiveness {
			holder.Liveness = leaseLiveness(h, clock)
		}
		if !budget.Reserve(namesSize(h.Names), len(h.Value), len(h.Metadata), len(holder.BrokenBy),
			len(holder.Reason), len(holder.Account), len(holder.OperatorAccount), len(holder.Result.Message),
			slotNumberSize*len(holder.Slots)) {
			return lock, true
		}
		lock.Holders = append(lock.Holders, holder)
	}
	for _, w := range v.Waiters {
		if !budget.Reserve(namesSize(w.Names), len(w.Value), len(w.Metadata), len(w.Account)) {
			break
		}
		lock.Waiters = append(lock.Waiters, toWireWaiter(w))
	}
	return lock, true
}

// resolveSession returns the ref of the session that a query refers to. The query may use the
// session's private or public ID, and may omit the index.
func resolveSession(t *locktable.Table, ref wire.Ref) wire.Ref {
	if index, public := ref.ID.PublicIndex(); public {
		if found, ok := t.SessionAt(index); ok && found.PublicRef().ID == ref.ID {
			return found
		}
	} else if ref.Index == 0 {
		ref, _ = t.SessionByID(ref.ID)
	}
	return ref
}

func toWireHolder(h locktable.Holder) wire.Holder {
	const maxSlots = 1024
	holder := wire.Holder{
		Token: h.Token, Session: h.Session.PublicRef(), Owner: h.Owner, Mode: h.Mode, GrantedAt: h.Since,
		Levels: uint64(max(h.Levels, 0)), Names: h.Names, Lease: h.Lease, ExpiresAt: h.Until, EndReason: h.Ended,
		Value: h.Value, Metadata: h.Metadata, Account: h.Account,
		Shards: uint32(h.Shards), PoolCount: h.PoolCount,
	}
	if e := h.WorkEnd; e != nil {
		holder.Result, holder.Worked = e.Result, max(e.At-h.Since, 1)
	}
	for _, n := range h.Slots[:min(len(h.Slots), maxSlots)] {
		holder.Slots = append(holder.Slots, n+1)
	}
	if b := h.Broken; b != nil {
		holder.BrokenBy = b.By
		holder.Reason = b.Reason
		holder.BreakDeadline = b.At + b.Grace
		holder.OperatorAccount = b.Account
	}
	return holder
}

func toWireWaiter(w locktable.Waiter) wire.Waiter {
	return wire.Waiter{
		Session: w.Session.PublicRef(), Seq: w.Seq, Owner: w.Owner, Mode: w.Mode, QueuedAt: w.Since, Deadline: w.Until,
		Names: w.Names, Value: w.Value, Metadata: w.Metadata, Priority: w.Priority, SlotCount: uint32(w.Count),
		Account: w.Account, Standby: w.Standby,
	}
}

// visibleNames returns the subset of names that the caller may see.
func visibleNames(q *request.Query, names []string) []string {
	if q.Identity == nil {
		return names
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !q.CanSee(name) })
}

// redactLock removes the lock names that the caller may not see from a lock's holders and waiters.
// It also replaces each lease ID with its fingerprint, because the ID authorizes releasing the
// lease. The ID is kept only if the caller may break every lock of the lease.
func redactLock(q *request.Query, l *wire.Lock) {
	if q.Identity == nil {
		return
	}
	for i := range l.Holders {
		h := &l.Holders[i]
		mayBreak := policy.AllowsAll(q.Identity, access.Break, h.Names...)
		h.Names = visibleNames(q, h.Names)
		if !mayBreak && h.Lease != (wire.ID{}) {
			h.Lease = h.Lease.Fingerprint()
		}
	}
	for i := range l.Waiters {
		l.Waiters[i].Names = visibleNames(q, l.Waiters[i].Names)
	}
}
