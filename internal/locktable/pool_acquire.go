package locktable

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// This file handles an Acquire that names a pool. Its option selects one of three requests:
//
//   - Options.Any requests any free item.
//   - Options.Join requests a shared hold of the pool, which makes the session a member.
//   - Options.Member waits for the member's next instruction: the grant of a shard, or Move. As the
//     outcome of a waiter, an instruction survives reconnections and arrives exactly once.

// itemGrant is the part of a hold that a pool has granted. A shard is such a hold of a member.
type itemGrant struct {
	poolLen uint32 // length of the pool's name, which is a prefix of the lock name
	count   uint32 // PoolConfig.Count at the time of the grant
	member  uint64 // token of the membership, or 0 if the hold is not a shard
	// failures is the number of consecutive failed holds of the shard. It includes this hold once
	// that has ended.
	failures uint32
	moveKey  uint64        // key in pool.moving, or 0 if the shard is not moving
	movedAt  time.Duration // cluster time at which the move started
	lease    session.ID    // key in poolIndex.leases, or zero
}

// poolName returns the name of the pool that has granted h.
func (h *hold) poolName() string { return h.lock.name[:h.details().item.poolLen] }

func (c *Acquire) validatePoolOptions() error {
	o := c.Options
	mode := Exclusive
	if o.Join {
		mode = Shared
	}
	isJob := o.RetryFailed || o.NotStarted || o.ExpectEvery != 0 || o.Every != "" || o.Attempts != 0 || o.Completed != 0
	switch {
	case (o.Any && o.Join) || ((o.Any || o.Join) && o.Member != 0):
		return errors.New(`options: "any", "join" and "member" exclude each other`)
	case len(c.Names) > 1 || c.Mode != mode:
		return errors.New(`options: "join" requires one shared name, and "any" and "member" one exclusive name`)
	case c.Reentrant || c.MinHold != 0 || isJob:
		return errors.New("options: a request for a pool excludes reentrant, min_hold and the options of jobs")
	case o.Join && (c.LeaseTTL != 0 || c.Delay != 0):
		return errors.New(`options: "join" excludes lease and delay`)
	case o.Member != 0 && (c.LeaseTTL != 0 || c.Wait != Forever):
		return errors.New(`options: "member" requires an indefinite wait, and excludes lease`)
	}
	return nil
}

// acquireFromPool executes a new request for a pool.
func (t *Table) acquireFromPool(c *clientSession, a *Acquire) Reply {
	a.Parent = 0 // A request depends on no particular hold, so deadlock detection ignores it.
	t.findLocks(a.Names)
	p := t.requestedLocks[0].asPool()
	if p == nil || p.isDeleted() {
		return Reply{Code: NoPool}
	}
	if a.Options.Member != 0 {
		return t.requestInstruction(c, a, p)
	}
	switch code := c.Held.checkHoldLimits(a.For); {
	case code != 0:
		return Reply{Code: code}
	case a.Options.Join:
		return t.join(c, a, p)
	case t.poolLease(p.lock.name, a.LeaseID) != nil:
		return Reply{Code: AlreadyHeld}
	case p.free.len > 0 && p.lock.expanded.queue.len() == 0 && !t.inEmbargo():
		t.out.recordWaitTime(p.lock.name, 0, Granted)
		x := &holdExtra{
			delay: a.Delay, leaseID: a.LeaseID, ttl: paddedTTL(a.LeaseTTL),
			value: slices.Clone(a.Value), metadata: slices.Clone(a.Metadata),
		}
		return t.grantItem(p, t.nextFreeItem(p), c, a.Owner, x, itemGrant{})
	}
	if reply, done := t.checkCanQueue(c, a, nil); done {
		return reply
	}
	t.wakePool(p)
	return t.enqueue(c, a, nil, t.requestedLocks)
}

// requestInstruction queues the request of a member. No quota rejects its only request, because the
// member could then not be asked to release a shard.
func (t *Table) requestInstruction(c *clientSession, a *Acquire, p *pool) Reply {
	m := p.member(a.Options.Member)
	if m == nil || m.hold.session != c {
		return Reply{Code: NotHeld}
	}
	rejection, _ := t.checkCanQueue(c, a, nil)
	code := cmp.Or(c.Held.checkHoldLimits(a.For), rejection.Code)
	exceedsQuota := code == HoldQuota || code == WaitQuota
	switch {
	case len(m.requests) >= MaxMemberRequests:
		return Reply{Code: TooManyWaits}
	case code != 0 && (!exceedsQuota || len(m.requests) > 0):
		return Reply{Code: code}
	case m.phase != confirmed && t.clock >= m.readyAt:
		m.phase = confirmed
		t.touch(m.hold)
	}
	t.wakePool(p)
	r := t.enqueue(c, a, nil, t.requestedLocks)
	c.Held.lastWaiter.extra.movesOnly = exceedsQuota
	return r
}

func (t *Table) join(c *clientSession, a *Acquire, p *pool) Reply {
	switch _, records := p.lock.sessionRecords(c, a.Owner); {
	case records.hold != nil:
		return Reply{Code: AlreadyHeld, Token: records.hold.token}
	case t.inEmbargo():
		return Reply{Code: Embargo}
	case len(p.members) >= locktypes.MaxPoolMembers:
		return Reply{Code: PoolFull}
	}
	m := &member{readyAt: addSaturating(t.clock, p.def.Settle)}
	x := &holdExtra{value: slices.Clone(a.Value), metadata: slices.Clone(a.Metadata), details: &holdDetails{member: m}}
	r := t.grant(c, a.Owner, Shared, t.requestedLocks, x)
	m.hold = p.lock.holder(r.Token)
	t.addMember(p, m)
	return r
}

// grantItem grants the free item with the given lock name. It takes ownership of x.
func (t *Table) grantItem(p *pool, name string, c *clientSession, owner uint64, x *holdExtra, g itemGrant) Reply {
	g.poolLen, g.count = uint32(len(p.lock.name)), p.def.Count
	g.lease = x.leaseID
	x.details = &holdDetails{item: &g}
	l := t.getOrCreateLock(name, 0)
	r := t.grant(c, owner, Exclusive, []*lock{l}, x)
	h := l.holder(r.Token)
	t.pools.addGrant(h)
	if g.member != 0 {
		p.shards.push(h.token, h)
		p.member(g.member).kept.push(h.token, h)
	}
	return r
}

// grantItemTo grants the free item with the given lock name to a waiter of the pool.
func (t *Table) grantItemTo(w *waiter, p *pool, name string, failures uint32) {
	wx := w.extras()
	t.out.emitWaitEvent(WaitFailed, w, Granted, t.now) // The hold's event is that of another lock.
	t.removeFromQueues(w)
	x := &holdExtra{delay: w.delay, leaseID: wx.leaseID, ttl: wx.ttl, value: w.value, metadata: w.metadata}
	r := t.grantItem(p, name, w.session, w.owner, x, itemGrant{member: wx.member, failures: failures})
	if wx.member == 0 { // A member's request is queued in advance, so its age is not a wait for the shard.
		t.out.setWaited(1, max(t.now-w.since, 1))
	}
	t.finishWaiter(w, t.withItem(r))
}

// serveQueue ends the first request for any item if it can, and reports whether it did.
func (t *Table) serveQueue(p *pool) bool {
	switch w := p.lock.expanded.queue.first(); {
	case w == nil:
		return false
	case !t.isWaiting(w):
		t.dropObsoleteWaiter(w)
	case p.isDeleted():
		t.failWaiter(w, NoPool)
	case p.free.len == 0:
		return false
	case t.poolLease(p.lock.name, w.extras().leaseID) != nil:
		t.failWaiter(w, AlreadyHeld)
	default:
		t.grantItemTo(w, p, t.nextFreeItem(p), 0)
	}
	return true
}

// withItem adds the item to the reply of a pool's grant, because stored replies do not include it.
func (t *Table) withItem(r Reply) Reply {
	if h := t.pools.grants[r.Token]; h != nil && r.Code == Granted {
		g := h.details().item
		r.Item, r.PoolCount = h.lock.name[g.poolLen+1:], g.count
	}
	return r
}

// resolve returns the lock name of the hold with the given token if the named pool has granted it.
// Otherwise it returns name.
func (x *poolIndex) resolve(name string, token uint64) string {
	if h := x.grants[token]; h != nil && h.poolName() == name {
		return h.lock.name
	}
	return name
}

// poolLease returns the valid lease with the given ID that the named pool has granted, or nil.
func (t *Table) poolLease(pool string, id session.ID) *hold {
	if h := t.pools.leases[poolLease{pool, id}]; h != nil && t.isValid(h) {
		return h
	}
	return nil
}

func (x *poolIndex) addGrant(h *hold) {
	x.grants[h.token] = h
	if id := h.details().item.lease; id != (session.ID{}) {
		x.leases[poolLease{h.poolName(), id}] = h
	}
}

// unindexPoolHold is called before a hold with details is removed.
func (t *Table) unindexPoolHold(h *hold) {
	if m := h.details().member; m != nil {
		t.removeMember(h.lock.asPool(), m)
	}
	g := h.details().item
	if g == nil {
		return
	}
	delete(t.pools.grants, h.token)
	if key := (poolLease{h.poolName(), g.lease}); t.pools.leases[key] == h {
		delete(t.pools.leases, key)
	}
	if g.member != 0 {
		t.removeShard(h)
	}
}
