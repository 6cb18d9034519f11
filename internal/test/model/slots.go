package model

import (
	"slices"

	"github.com/lockd/lockd/internal/locktable"
)

// assignSlots assigns the lowest free slot numbers of l to h. The hold keeps them until it is
// removed.
func (m *Model) assignSlots(h *hold, l *lock) {
	if m.version < locktable.VersionBreak || h.mode != locktable.Slot {
		return
	}
	if h.slots == nil {
		h.slots = map[string][]uint32{}
	}
	for n := uint32(0); len(h.slots[l.name]) < h.slotCount; n++ {
		if !slices.ContainsFunc(l.holders, func(other *hold) bool { return slices.Contains(other.slots[l.name], n) }) {
			h.slots[l.name] = append(h.slots[l.name], n)
		}
	}
}

// slot returns the 1-based slot number that is reported to the holder, or 0 if it has none.
func (h *hold) slot() uint32 {
	if numbers := h.slots[h.names[0]]; len(numbers) > 0 {
		return numbers[0] + 1
	}
	return 0
}

// ownLimits returns the limits in the requests of the holders and waiters of l.
func (l *lock) ownLimits() (limits []uint32) {
	for _, h := range l.holders {
		limits = append(limits, h.limit)
	}
	for _, w := range l.queue {
		limits = append(limits, w.req.Limit)
	}
	return limits
}

// highestLimit returns the highest number of slots that applies to any holder or waiter of l.
func (l *lock) highestLimit() uint32 {
	if l.hasExplicitLimit || l.limitRemoved {
		return l.limit
	}
	return slices.Max(append(l.ownLimits(), l.limit))
}

// matchesKind reports whether a can be granted or queued for l, according to its mode and slots.
func (m *Model) matchesKind(l *lock, a *locktable.Acquire) bool {
	isOverridden := l.hasExplicitLimit || l.limitRemoved
	switch {
	case (l.limit == 0) != (a.Limit == 0):
		return false
	case m.version < locktable.VersionServices:
		return l.limit == a.Limit || isOverridden
	}
	return !isOverridden || a.Count <= l.limit
}

func (m *Model) setSlots(cmd *locktable.SetSlots) locktable.Reply {
	if !validName(cmd.Name) || cmd.Limit > locktable.MaxSlots {
		return locktable.Reply{Code: locktable.Invalid}
	}
	m.cleanUp(cmd.Name)
	l := m.locks[cmd.Name]
	switch {
	case cmd.Limit == 0 && (l == nil || !l.hasExplicitLimit):
		return locktable.Reply{Code: locktable.Gone}
	case cmd.Limit == 0:
		l.hasExplicitLimit, l.limitRemoved = false, true
		m.deleteIfUnused(l)
		return locktable.Reply{Code: locktable.OK}
	case l == nil:
		l = m.getOrCreateLock(cmd.Name, cmd.Limit)
		m.initFloor(l)
	case l.limit == 0:
		return locktable.Reply{Code: locktable.WrongKind}
	}
	old := *l
	l.limit, l.hasExplicitLimit = cmd.Limit, true
	isDeadlock := cmd.Limit < old.highestLimit() && slices.ContainsFunc(l.queue, m.findBlocked().isOnCycle)
	*l = old
	if isDeadlock {
		return locktable.Reply{Code: locktable.Deadlock}
	}
	m.markForScan(l)
	l.limit = cmd.Limit
	l.hasExplicitLimit = true
	l.limitRemoved = false
	m.grantFreedLocks()
	return locktable.Reply{Code: locktable.OK}
}
