package locktable

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// This file tracks the members of a pool and their shards, and restarts shards whose work has ended
// without a move.

const (
	// startFraction divides the settle time into the wait of a pool's first member.
	startFraction = 5
	// trialFraction divides the settle time into the length of a member's trial; see startTrial.
	trialFraction = 10
	// restartDelay is the minimum time between two grants of a shard whose work ends by itself. It is
	// multiplied by the number of consecutive failures, up to maxFailures.
	restartDelay = time.Second
	maxFailures  = 5
	// stableShardAge is the duration of a hold after which earlier failures do not count.
	stableShardAge = time.Minute
	// maxPauseFactor limits the pause of a failing member to a multiple of the settle time.
	maxPauseFactor = 32
	// brokenFailures is the number of consecutive failures after which a member counts as broken.
	brokenFailures = 2
)

// member is the part of a hold that makes it a membership.
type member struct {
	// readyAt is the cluster time at which the member's settle time or pause ends.
	readyAt time.Duration
	phase   memberPhase
	// pause is the length of the latest pause, or 0; see startTrial and pauseMember.
	pause time.Duration
	// failures is the number of consecutive failures of the member's work, up to brokenFailures.
	failures uint8

	// The following fields are derived.
	hold     *hold
	requests []*waiter         // oldest first
	kept     orderedList[hold] // shards that are neither moving nor outdated, by token
	outdated orderedList[hold] // shards that must move because of a break or a change, by token
}

// A memberPhase is a step toward readiness. The numeric values are stored.
type memberPhase uint8

const (
	settling  memberPhase = iota
	probed                // readyAt has passed, and the table has ended a request
	confirmed             // the member has sent a request since readyAt
)

// isCapped reports whether the member's only request exceeds a quota. Such a request is always the
// oldest; see requestInstruction.
func (m *member) isCapped() bool { return len(m.requests) == 1 && m.requests[0].extra.movesOnly }

// grantable returns the oldest request of the member that can get a shard, or nil.
func (m *member) grantable() *waiter {
	for _, w := range m.requests {
		if !w.extra.movesOnly {
			return w
		}
	}
	return nil
}

// member returns the member with the given token, or nil.
func (p *pool) member(token uint64) *member {
	i, found := slices.BinarySearchFunc(p.members, token, func(m *member, token uint64) int {
		return cmp.Compare(m.hold.token, token)
	})
	if !found {
		return nil
	}
	return p.members[i]
}

// addMember adds a new member. The first one waits briefly for others, because it would otherwise
// start every shard and then stop most of them again.
func (t *Table) addMember(p *pool, m *member) {
	if len(p.members) == 0 {
		p.opensAt = addSaturating(t.clock, p.def.Settle/startFraction)
		t.touch(p)
	}
	p.members = append(p.members, m)
	t.wakePool(p)
}

// removeMember ends the requests of a member. Its shards remain held until they are released.
func (t *Table) removeMember(p *pool, m *member) {
	for len(m.requests) > 0 {
		if w := m.requests[0]; w.session.Alive() {
			t.failWaiter(w, NotHeld)
		} else {
			t.dropWaiter(w)
		}
	}
	p.members = slices.DeleteFunc(p.members, func(other *member) bool { return other == m })
	t.wakePool(p)
}

// indexShards computes the state that is derived from the shards and the definition of a pool.
func (t *Table) indexShards(p *pool) {
	for _, m := range p.members {
		m.kept, m.outdated = orderedList[hold]{}, orderedList[hold]{}
	}
	p.delayed, p.resized = 0, 0
	var moving []*hold
	for h := range p.shards.all {
		g := h.details().item
		if g.count != p.def.Count {
			p.resized++
		}
		switch m := p.member(g.member); {
		case h.extra.endReason != NotEnded:
			p.delayed++
		case g.moveKey != 0:
			moving = append(moving, h)
		case m == nil:
		case g.count != p.def.Count || t.pools.items[h.lock.name].pool != p || h.details().breakMark != nil:
			m.outdated.push(h.token, h)
		default:
			m.kept.push(h.token, h)
		}
	}
	slices.SortFunc(moving, func(a, b *hold) int {
		return cmp.Compare(a.details().item.moveKey, b.details().item.moveKey)
	})
	p.moving = orderedList[hold]{}
	for _, h := range moving {
		p.moving.push(h.details().item.moveKey, h)
	}
}

// isShard reports whether a pool has granted h to a member.
func (h *hold) isShard() bool { return h.details().item != nil && h.details().item.member != 0 }

// poolOf returns the pool of a shard.
func (t *Table) poolOf(h *hold) *pool { return t.locks.byName[h.poolName()].asPool() }

// stopBrokenShard asks the owner of a shard to stop at the start of a break's grace period.
func (t *Table) stopBrokenShard(h *hold) {
	p := t.poolOf(h)
	if m := p.member(h.details().item.member); m != nil && m.kept.get(h.token) != nil {
		m.kept.remove(h.token)
		m.outdated.insert(h.token, h)
		t.wakePool(p)
	}
}

// endShard records that the work under a shard has ended. The reason is NotEnded for an unused
// grant. If the owner has released the shard without a move, endShard returns the cluster time before
// which the shard must not restart. Otherwise it returns 0.
func (t *Table) endShard(h *hold, reason EndReason, workEnd *WorkEnd) (restartAt time.Duration) {
	p, g := t.poolOf(h), h.details().item
	m, failures := p.member(g.member), g.failures
	wasKept := m != nil && m.kept.get(h.token) != nil
	if m != nil {
		m.kept.remove(h.token)
		m.outdated.remove(h.token)
	}
	p.moving.remove(g.moveKey)
	p.delayed++
	g.failures = 0
	t.wakePool(p)
	if m == nil && !isAbnormal(reason) {
		p.vacated++
		t.touch(p)
	}
	if reason != Released || !wasKept {
		return 0
	}
	hasFailed := workEnd.OrZero().Result.Outcome == locktypes.Failed
	if !hasFailed || t.clock-h.since >= stableShardAge {
		failures = 0
		if m.failures > 0 {
			m.failures = 0
			t.touch(m.hold)
		}
	}
	if hasFailed {
		if failures == 0 { // A shard that has also failed elsewhere is no evidence against the member.
			t.pauseMember(p, m)
		}
		g.failures = min(failures+1, maxFailures)
	}
	return addSaturating(h.since, restartDelay*time.Duration(max(g.failures, 1)))
}

// startTrial briefly stops the moves to a ready member that is about to get its first shard. If that
// shard makes it crash, the other shards keep running.
func (t *Table) startTrial(p *pool, m *member) {
	if m.phase == confirmed && m.pause == 0 && m.kept.len() == 0 {
		m.pause = p.def.Settle / trialFraction
		m.readyAt, m.phase = addSaturating(t.clock, m.pause), settling
		t.touch(m.hold)
	}
}

// pauseMember stops the moves to a member whose work has failed, so that a broken member rarely
// interrupts working shards. The pause doubles if the next attempt after its end also fails.
func (t *Table) pauseMember(p *pool, m *member) {
	maxPause := maxPauseFactor * p.def.Settle
	switch {
	case m.failures == 0 || t.clock-m.readyAt > maxPause:
		m.pause, m.failures = p.def.Settle, 0
	case t.clock >= m.readyAt:
		m.pause = min(2*m.pause, maxPause)
	}
	m.failures = min(m.failures+1, brokenFailures)
	m.readyAt, m.phase = max(m.readyAt, addSaturating(t.clock, m.pause)), settling
	t.touch(m.hold)
}

// removeShard is called when an ended shard no longer blocks its lock.
func (t *Table) removeShard(h *hold) {
	p := t.poolOf(h)
	p.shards.remove(h.token)
	p.delayed--
	if h.details().item.count != p.def.Count {
		p.resized--
	}
	t.wakePool(p)
}

// retryElsewhere grants the item of a removed shard to another member if its work has failed. By
// the shares, the item could keep returning to broken members. The token selects the new member, so
// that repeated failures eventually reach every one that is not new.
func (t *Table) retryElsewhere(h *hold) {
	p, g, name := t.poolOf(h), h.details().item, h.lock.name
	isFree := t.locks.byName[name] == nil && t.pools.items[name].pool == p
	if g.failures == 0 || !isFree || p.resized > 0 || t.inEmbargo() {
		return
	}
	t.budget.chargeSteps(len(p.members))
	// The preference is for another member that is not new, then for a new one, then for the same.
	var byPreference [3][]*member
	for _, m := range p.members {
		rank := 0
		if m.hold.token == g.member {
			rank = 2
		} else if t.standingOf(p, m) == joined {
			rank = 1
		}
		if t.isValid(m.hold) && m.grantable() != nil {
			byPreference[rank] = append(byPreference[rank], m)
		}
	}
	for _, members := range byPreference {
		if len(members) > 0 {
			m := members[(h.token*fingerprintMultiplier>>32)%uint64(len(members))]
			t.grantItemTo(m.grantable(), p, name, g.failures)
			return
		}
	}
}

// isRequesting reports whether m can receive an instruction now.
func (t *Table) isRequesting(m *member) bool {
	return len(m.requests) > 0 && t.isValid(m.hold)
}
