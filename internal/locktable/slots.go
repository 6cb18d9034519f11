package locktable

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/lockd/lockd/session"
)

// SetSlots changes the number of slots of a semaphore, even while it is in use. The new number
// overrides the limits of all requests. If it is lower than the number of slots in use, the lock
// grants nothing until enough slots are released. The command requires cluster version 3. It does
// not need a session and is safe to retry.
type SetSlots struct {
	Header
	Name string
	// Limit is the new number of slots, from 1 to MaxSlots. Zero removes the override. The current
	// number then stays in effect until the lock is idle, and the next request sets a new one.
	Limit uint32
}

const kindSetSlots kind = 20

func (*SetSlots) kind() kind             { return kindSetSlots }
func (c *SetSlots) apply(t *Table) Reply { return t.setSlots(c) }

func (c *SetSlots) appendTo(b []byte) []byte {
	return binary.AppendUvarint(session.AppendBytes(b, c.Name), uint64(c.Limit))
}

func (c *SetSlots) read(r *reader) { c.Name, c.Limit = r.name(), uint32(r.Uint(MaxSlots)) }

// slotSet tracks the slots of a semaphore that are in use. Slots are numbered from 1.
type slotSet struct {
	usedCount int      // includes the unnumbered slots granted before cluster version 3
	bitmap    []uint64 // bitmap of the slot numbers in use
	firstFree int      // index of the first bitmap word with a free number

	ownLimits     limitCounts
	withLockLimit int // number of holders without an own limit
}

// lowestFree returns the n lowest free slot numbers.
func (s *slotSet) lowestFree(n int) []uint32 {
	numbers := make([]uint32, 0, n)
	for i := s.firstFree; len(numbers) < n; i++ {
		free := ^uint64(0)
		if i < len(s.bitmap) {
			free = ^s.bitmap[i]
		}
		for ; free != 0 && len(numbers) < n; free &= free - 1 {
			numbers = append(numbers, uint32(i*64+bits.TrailingZeros64(free)+1))
		}
	}
	return numbers
}

func (s *slotSet) take(numbers []uint32) {
	for _, n := range numbers {
		i := int(n-1) / 64
		for i >= len(s.bitmap) {
			s.bitmap = append(s.bitmap, 0)
		}
		s.bitmap[i] |= 1 << ((n - 1) % 64)
	}
	for s.firstFree < len(s.bitmap) && s.bitmap[s.firstFree] == ^uint64(0) {
		s.firstFree++
	}
}

func (s *slotSet) release(numbers []uint32) {
	for _, n := range numbers {
		i := int(n-1) / 64
		s.bitmap[i] &^= 1 << ((n - 1) % 64)
		s.firstFree = min(s.firstFree, i)
	}
}

// slotsInUse returns the number of slots in use for a semaphore, and the number of holders for any
// other lock.
func (s *expandedState) slotsInUse() int {
	if s.lock.limit > 0 && s.slots != nil {
		return s.slots.usedCount
	}
	return s.holders.len()
}

// takeSlots marks the slots of a new or loaded hold as used.
func (s *expandedState) takeSlots(h *hold) {
	if s.slots == nil {
		s.slots = &slotSet{}
	}
	s.slots.usedCount += h.slotCount()
	s.slots.take(h.slotsOf(s.lock))
	if limit := h.details().limit; limit != 0 {
		s.slots.ownLimits.add(limit)
	} else {
		s.slots.withLockLimit++
	}
}

func (s *expandedState) releaseSlots(h *hold) {
	s.slots.usedCount -= h.slotCount()
	s.slots.release(h.slotsOf(s.lock))
	if limit := h.details().limit; limit != 0 {
		s.slots.ownLimits.remove(limit)
	} else {
		s.slots.withLockLimit--
	}
}

// assignSlots assigns slot numbers to a new hold. It uses the inherited numbers if there are any,
// and otherwise the lowest free numbers of each lock.
func (t *Table) assignSlots(h *hold) {
	numbers := h.details().slots
	if numbers != nil {
		h.mutableDetails().slots = nil
	} else {
		numbers = t.lowestFreeSlots(h)
	}
	h.slot = numbers[0]
	if len(numbers) > 1 {
		h.mutableDetails().slots = numbers
	}
}

func (t *Table) lowestFreeSlots(h *hold) (numbers []uint32) {
	for l := range h.locks {
		s := t.ensureExpanded(l)
		if s.slots == nil {
			s.slots = &slotSet{}
		}
		numbers = append(numbers, s.slots.lowestFree(h.slotCount())...)
	}
	return numbers
}

// inheritSlots passes the slot numbers of a lease, if it has any, to the hold that takes it over.
func (x *holdExtra) inheritSlots(oldLease *hold) {
	if oldLease.slot == 0 {
		return
	}
	if x.details == nil {
		x.details = &holdDetails{}
	}
	for l := range oldLease.locks {
		x.details.slots = append(x.details.slots, oldLease.slotsOf(l)...)
	}
}

// slotsOf returns the hold's slot numbers in lock l, counted from 1.
func (h *hold) slotsOf(l *lock) []uint32 {
	if h.slot == 0 {
		return nil
	}
	numbers := h.details().slots
	if numbers == nil {
		return []uint32{h.slot}
	}
	i := 0
	if l != h.lock {
		i = h.slotCount() * (1 + slices.Index(h.extra.otherLocks, l))
	}
	return numbers[i : i+h.slotCount()]
}

// matchesKind reports whether the mode and the slots of a request are compatible with the lock.
func (t *Table) matchesKind(l *lock, a *Acquire) bool {
	switch {
	case l.asPool() != nil:
		return false
	case l.limit == 0 || a.Limit == 0:
		return l.limit == a.Limit
	case l.isOverridden():
		return a.Count <= l.limit || !t.rejectsCountAboveSize()
	}
	return l.limit == a.Limit || t.allowsOwnLimits()
}

func (t *Table) setSlots(cmd *SetSlots) Reply {
	l := t.findLock(cmd.Name)
	switch {
	case cmd.Limit == 0 && (l == nil || !l.fixed):
		return Reply{Code: Gone}
	case l != nil && l.limit == 0:
		return Reply{Code: WrongKind}
	case l == nil:
		l = t.getOrCreateLock(cmd.Name, cmd.Limit)
	}
	s := t.ensureExpanded(l)
	oldLimit, wasFixed := l.limit, l.fixed
	overridesOwnLimits := !l.isOverridden() && l.limits().lowestOwn != 0
	t.markForScan(l)
	l.fixed = cmd.Limit > 0
	if l.fixed {
		l.limit = cmd.Limit
	}
	if l.limit < oldLimit || overridesOwnLimits {
		t.out.cycle = t.findCycleAfterResize(l)
		if t.out.cycle != nil {
			l.limit, l.fixed = oldLimit, wasFixed
			t.processFreed()
			return Reply{Code: Deadlock}
		}
		if s.deferredKey != 0 {
			// Rescan the whole queue, because the lower limit may block waiters ahead of scanFrom
			// that the lock admitted before.
			s.scanFrom = 0
		}
	}
	l.fixedUntilIdle = !l.fixed
	t.touch(s)
	t.out.emitSlotsEvent(l, t.now)
	t.processFreed()
	return Reply{Code: OK}
}
