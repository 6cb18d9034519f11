package locktable

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// This file assigns the items of a pool to its members. These are all the rules:
//
//  1. With N items and M members, a member's share is N/M, rounded down. N mod M members may have
//     one more.
//  2. A free item goes to the member with the fewest shards that is below its share.
//  3. While a member that has been present for the settle time is below its share, the members
//     above their shares are asked to release their newest shards. Each move needs a queued request
//     of such a member, so the release and the next grant are in the same entry.
//  4. A shard whose item was removed must be released. After a change of the count, all shards must
//     be released before any is granted, because applications map keys to shards by the count.
//
// A moving shard stays valid until its owner releases it. See retryElsewhere for failed shards.

// maxMoves limits the moves that balancing starts in one pool at a time, not counting overdue ones.
const maxMoves = 256

// wakePool makes servePools examine the pool at the end of this entry.
func (t *Table) wakePool(p *pool) {
	if !p.timer.inHeap || p.timer.at > t.clock {
		t.setPoolTimer(p, t.clock)
	}
}

// setPoolTimer schedules the next examination of a pool, or none if at is Forever.
func (t *Table) setPoolTimer(p *pool, at time.Duration) {
	if p.timer.inHeap {
		t.pools.timers.remove(&p.timer)
	}
	p.timer.at = at
	if at != Forever {
		t.pools.timers.add(&p.timer)
	}
	t.touch(p)
}

// servePools serves the pools whose timers have passed, as far as the entry's budget allows. It runs
// after the command, so a rebalance does not delay the requests for other locks.
func (t *Table) servePools() {
	for len(t.pools.timers) > 0 && t.pools.timers.first().at <= t.clock && !t.inEmbargo() && t.hasBudget(grantBudget) {
		p := t.pools.byID[t.pools.timers.first().index]
		if !t.serveQueue(p) {
			if next := t.balance(p); next > t.clock {
				t.setPoolTimer(p, min(next, t.overdueAt(p)))
				t.removePoolIfUnused(p)
			}
		}
		t.processFreed()
	}
}

// overdueAt returns the future cluster time at which all moves of a pool are overdue, or Forever.
// Without an entry at that time, the clock of an idle table would never show it.
func (t *Table) overdueAt(p *pool) time.Duration {
	if h := p.moving.last(); h != nil && !t.isOverdue(h.details().item) {
		return h.details().item.overdueAt()
	}
	return Forever
}

func (g *itemGrant) overdueAt() time.Duration { return addSaturating(g.movedAt, locktypes.MoveTimeout) }

func (t *Table) isOverdue(g *itemGrant) bool { return t.clock >= g.overdueAt() }

// shares is the balanced distribution of a pool's items.
type shares struct {
	base int // share of every member
	// spare is the number of members that may still get one more than base. It is negative if too
	// many members have more.
	spare int
}

func (s shares) isBelow(shards int) bool {
	return shards < s.base || (shards == s.base && s.spare > 0)
}

func (s shares) isAbove(shards int) bool {
	return shards > s.base+1 || (shards == s.base+1 && s.spare < 0)
}

func (t *Table) sharesOf(p *pool) shares {
	live := 0
	for _, m := range p.members {
		if t.isValid(m.hold) {
			live++
		}
	}
	if live == 0 {
		return shares{}
	}
	s := shares{base: len(p.items) / live, spare: len(p.items) % live}
	for _, m := range p.members {
		if m.kept.len() > s.base && t.isValid(m.hold) {
			s.spare--
		}
	}
	return s
}

// A survey describes the members of a pool that have queued requests.
type survey struct {
	outdated *member // a member with an outdated shard, or any member of a deleted pool
	receiver *member // the member below its share that should get the next free item
	donor    *member // the member above its share that has the most shards
	wanted   int     // number of shards that the ready members below their shares can take at once
	// nextReady is the cluster time at which another member below its share becomes ready, or Forever.
	nextReady time.Duration
}

func (t *Table) surveyMembers(p *pool) survey {
	t.budget.chargeSteps(len(p.members))
	s, shares := survey{nextReady: Forever}, t.sharesOf(p)
	for _, m := range p.members {
		switch n := m.kept.len(); {
		case !t.isRequesting(m):
		case m.outdated.len() > 0 || p.isDeleted():
			return survey{outdated: m}
		case shares.isAbove(n):
			if s.donor == nil || n > s.donor.kept.len() {
				s.donor = m
			}
		case shares.isBelow(n):
			if s.receiver == nil || t.receivesBefore(m, s.receiver) {
				s.receiver = m
			}
			if t.clock >= m.readyAt {
				s.wanted += min(len(m.requests), max(shares.base-n, 1))
			} else {
				s.nextReady = min(s.nextReady, m.readyAt)
			}
		}
	}
	return s
}

// receivesBefore reports whether a should get a free item before b. A paused member comes last,
// because it would otherwise take the shards that move for the benefit of others.
func (t *Table) receivesBefore(a, b *member) bool {
	isPaused := func(m *member) bool { return m.pause > 0 && t.clock < m.readyAt }
	if isPaused(a) != isPaused(b) {
		return isPaused(b)
	}
	return a.kept.len() < b.kept.len()
}

// balance gives one member an instruction and returns 0, if that is possible. Otherwise it returns
// the cluster time at which one may become possible without a change to the pool, or Forever.
func (t *Table) balance(p *pool) (next time.Duration) {
	switch s := t.surveyMembers(p); {
	case s.outdated != nil && p.isDeleted():
		t.failWaiter(s.outdated.requests[0], NoPool)
	case s.outdated != nil:
		t.startMove(p, s.outdated, &s.outdated.outdated)
	case p.resized > 0:
		return Forever
	case s.receiver != nil && p.free.len > 0:
		if t.clock < p.opensAt {
			return p.opensAt
		}
		t.grantItemTo(s.receiver.requests[0], p, t.nextFreeItem(p), 0)
	case s.donor == nil:
		return Forever
	default:
		if until := t.movesBusyUntil(p, min(s.wanted, maxMoves)); until > t.clock {
			return min(until, s.nextReady)
		}
		t.startMove(p, s.donor, &s.donor.kept)
	}
	return 0
}

// movesBusyUntil returns the cluster time until which at least limit moves are pending and not
// overdue, unless one of them completes.
func (t *Table) movesBusyUntil(p *pool, limit int) time.Duration {
	until, key := Forever, uint64(1<<64-1)
	for ; limit > 0 && until > t.clock; limit-- {
		t.budget.chargeSteps(1)
		h := p.moving.before(key)
		if h == nil {
			return 0
		}
		g := h.details().item
		until, key = g.overdueAt(), g.moveKey
	}
	return until
}

// startMove asks m to release the newest shard in one of its lists.
func (t *Table) startMove(p *pool, m *member, shards *orderedList[hold]) {
	h := shards.last()
	shards.remove(h.token)
	g := h.details().item
	g.moveKey, g.movedAt = t.entry.nextOrdinal(), t.clock
	p.moving.push(g.moveKey, h)
	t.touch(h)
	w := m.requests[0]
	t.removeFromQueues(w)
	t.finishWaiter(w, Reply{Code: Move, Index: t.entry.index, Token: h.token})
}
