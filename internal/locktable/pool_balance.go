package locktable

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// This file assigns the items of a pool to its members. These are all the rules:
//
//  1. A member is ready once it has sent a request after its settle time. A member that has died
//     since it joined therefore never becomes ready.
//  2. With N items and M ready members, a member's share is N/M, rounded down. N mod M members may
//     have one more. N excludes the shards of the other members.
//  3. A free item goes to the member with the fewest shards that is below its share. New members
//     also have shares if the item is from a member that has left, or if no member is ready.
//  4. While a ready member is below its share, the members above their shares are asked to release
//     their newest shards. Each move needs a queued request of such a member, so the release and the
//     next grant are in the same entry.
//  5. A shard that is being broken, or whose item was removed, must be released. After a change of
//     the count, all shards must be released before any is granted, because applications map keys to
//     shards by the count.
//  6. No move starts on behalf of a member that is paused. A member pauses briefly after its first
//     shard (startTrial), and for longer after its work has failed (pauseMember).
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
				p.vacated = min(p.vacated, uint32(p.free.len))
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

// A standing ranks the members by the evidence that they can run a shard.
type standing uint8

const (
	absent standing = iota // the session has ended, or a quota prevents the member from getting its share
	broken                 // paused after consecutive failures, or silent since the end of a pause
	joined
	ready
)

// shares is the balanced distribution of a pool's items among the members with a minimum standing.
type shares struct {
	minimum standing
	base    int // share of every such member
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

// standingOf returns the standing of a member whose session is live.
func (t *Table) standingOf(p *pool, m *member) standing {
	// A member with more than the average keeps its share, because only such members give up shards.
	hasFew := func() bool { return m.kept.len() <= len(p.items)/len(p.members) }
	switch {
	case m.isCapped() && hasFew():
		return absent
	case m.phase == confirmed:
		return ready
	case m.pause == 0:
		return joined
	case (m.failures == brokenFailures || m.phase == probed) && hasFew():
		return broken
	case t.clock-m.hold.since < p.def.Settle:
		return joined
	}
	return ready // The pause only prevents moves on the member's behalf.
}

// A load is the state of a member from which its share is computed.
type load struct {
	member   *member
	standing standing
	shards   int // 0 if the session has ended
}

// loadsOf returns the loads of all members. The result is valid until the next call.
func (t *Table) loadsOf(p *pool) []load {
	loads := t.pools.loads[:0]
	for _, m := range p.members {
		l := load{member: m}
		if t.isValid(m.hold) {
			l.standing, l.shards = t.standingOf(p, m), m.kept.len()
		}
		loads = append(loads, l)
	}
	t.pools.loads = loads
	return loads
}

// sharesOf returns the shares of the members with the given standing or a higher one. If there are
// none, it lowers the standing.
func sharesOf(loads []load, items int, minimum standing) shares {
	remaining, count := items, 0
	for _, l := range loads {
		if l.standing >= minimum {
			count++
		} else {
			remaining -= l.shards
		}
	}
	switch {
	case count == 0 && minimum > broken:
		return sharesOf(loads, items, minimum-1)
	case count == 0:
		return shares{minimum: minimum}
	}
	s := shares{minimum: minimum, base: remaining / count, spare: remaining % count}
	for _, l := range loads {
		if l.shards > s.base && l.standing >= minimum {
			s.spare--
		}
	}
	return s
}

// A survey describes the members that have shares and queued requests.
type survey struct {
	receiver *member // the member below its share that has the fewest shards
	donor    *member // the member above its share that has the most shards
	wanted   int     // number of moves that the ready members below their shares can take at once
}

func (t *Table) surveyMembers(p *pool, minimum standing) (s survey) {
	loads := t.loadsOf(p)
	shares := sharesOf(loads, len(p.items), minimum)
	for _, l := range loads {
		switch m, n := l.member, l.shards; {
		case l.standing < shares.minimum || len(m.requests) == 0:
		case shares.isAbove(n):
			if s.donor == nil || n > s.donor.kept.len() {
				s.donor = m
			}
		case shares.isBelow(n) && !m.isCapped():
			if s.receiver == nil || n < s.receiver.kept.len() {
				s.receiver = m
			}
			if m.phase == confirmed {
				// A member starts with one move, in case its first shard fails.
				s.wanted += min(len(m.requests), max(shares.base-n, 1), n+1)
			}
		}
	}
	return s
}

// balance gives one member an instruction and returns 0, if that is possible. Otherwise it returns
// the cluster time at which one may become possible without a change to the pool, or Forever.
func (t *Table) balance(p *pool) (next time.Duration) {
	t.budget.chargeSteps(len(p.members))
	next = Forever
	for _, m := range p.members {
		switch {
		case m.phase != settling && m.outdated.len() == 0 && !p.isDeleted(), !t.isRequesting(m):
			continue
		case p.isDeleted():
			t.failWaiter(m.requests[0], NoPool)
		case m.outdated.len() > 0:
			t.startMove(p, m, &m.outdated)
		case t.clock < m.readyAt:
			next = min(next, m.readyAt)
			continue
		default: // A move of no shard makes a live member send a new request.
			m.phase = probed
			t.touch(m.hold)
			t.sendMove(m, 0)
		}
		return 0
	}
	if p.resized > 0 {
		return next
	}
	return min(next, t.distribute(p))
}

// distribute is like balance, but only grants a free item or moves a shard that exceeds a share.
func (t *Table) distribute(p *pool) time.Duration {
	minimum := ready
	if p.vacated > 0 && p.free.len > 0 {
		minimum = joined
	}
	switch s := t.surveyMembers(p, minimum); {
	case p.free.len > 0 && s.receiver != nil:
		if t.clock < p.opensAt {
			return p.opensAt
		}
		p.vacated = max(p.vacated, 1) - 1
		t.startTrial(p, s.receiver)
		t.grantItemTo(s.receiver.grantable(), p, t.nextFreeItem(p), 0)
	case p.free.len > 0 || s.donor == nil:
		return Forever
	default:
		if until := t.movesBusyUntil(p, min(s.wanted, maxMoves)); until > t.clock {
			return until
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
	t.sendMove(m, h.token)
}

func (t *Table) sendMove(m *member, token uint64) {
	w := m.requests[0]
	t.removeFromQueues(w)
	t.finishWaiter(w, Reply{Code: Move, Index: t.entry.index, Token: token})
}
