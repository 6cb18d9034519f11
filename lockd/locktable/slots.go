package locktable

import (
	"math/bits"
	"slices"
)

// slots knows which slots of a lock are taken, and by which numbers.
type slots struct {
	taken int      // also those without a number, which were granted before cluster version 3
	used  []uint64 // a bit for each number
	low   int      // no number is free in the elements before
}

// next returns the lowest numbers that are free, so many, counted from 1.
func (s *slots) next(n int) []uint32 {
	numbers := make([]uint32, 0, n)
	for i := s.low; len(numbers) < n; i++ {
		free := ^uint64(0)
		if i < len(s.used) {
			free = ^s.used[i]
		}
		for ; free != 0 && len(numbers) < n; free &= free - 1 {
			numbers = append(numbers, uint32(i*64+bits.TrailingZeros64(free)+1))
		}
	}
	return numbers
}

func (s *slots) take(numbers []uint32) {
	for _, n := range numbers {
		i := int(n-1) / 64
		for i >= len(s.used) {
			s.used = append(s.used, 0)
		}
		s.used[i] |= 1 << ((n - 1) % 64)
	}
	for s.low < len(s.used) && s.used[s.low] == ^uint64(0) {
		s.low++
	}
}

func (s *slots) give(numbers []uint32) {
	for _, n := range numbers {
		i := int(n-1) / 64
		s.used[i] &^= 1 << ((n - 1) % 64)
		s.low = min(s.low, i)
	}
}

// taken returns how many holders the lock has; of a lock of slots, how many slots they have.
func (s *sharedState) taken() int {
	if s.lock.limit > 0 && s.slots != nil {
		return s.slots.taken
	}
	return s.holders.len()
}

// takeSlots notes the slots of a hold that comes to be, or is loaded.
func (s *sharedState) takeSlots(h *hold) {
	if s.slots == nil {
		s.slots = &slots{}
	}
	s.slots.taken += h.width()
	s.slots.take(h.slotsOf(s.lock))
}

func (s *sharedState) giveSlots(h *hold) {
	s.slots.taken -= h.width()
	s.slots.give(h.slotsOf(s.lock))
}

// numberSlots gives a new hold the numbers that it inherited, or else the lowest free numbers of
// each of its locks.
func (t *Table) numberSlots(h *hold) {
	all := h.steered().slots
	if all != nil {
		h.steer().slots = nil
	} else {
		all = t.freeSlots(h)
	}
	h.slot = all[0]
	if len(all) > 1 {
		h.steer().slots = all
	}
}

func (t *Table) freeSlots(h *hold) (all []uint32) {
	for l := range h.locks {
		s := t.share(l)
		if s.slots == nil {
			s.slots = &slots{}
		}
		all = append(all, s.slots.next(h.width())...)
	}
	return all
}

// inheritSlots passes the slot numbers of a lease, if it has any, to the hold that takes it over.
func (x *extra) inheritSlots(old *hold) {
	if old.slot == 0 {
		return
	}
	if x.steering == nil {
		x.steering = &steering{}
	}
	for l := range old.locks {
		x.steering.slots = append(x.steering.slots, old.slotsOf(l)...)
	}
}

// slotsOf returns the numbers that a hold has of one of its locks, counted from 1.
func (h *hold) slotsOf(l *lock) []uint32 {
	if h.slot == 0 {
		return nil
	}
	all := h.steered().slots
	if all == nil {
		return []uint32{h.slot}
	}
	i := 0
	if l != h.lock {
		i = h.width() * (1 + slices.Index(h.extra.rest, l))
	}
	return all[i : i+h.width()]
}

// is reports whether the lock is of the kind that a request asks for. Of a lock whose number of slots was set, requests may name any.
func (l *lock) is(limit uint32) bool { return l.limit == limit || (l.fixed || l.lapses) && limit > 0 }

func (t *Table) setSlots(q *SetSlots) Reply {
	l := t.named(q.Name)
	switch {
	case q.Limit == 0 && (l == nil || !l.fixed):
		return Reply{Code: Gone}
	case l != nil && l.limit == 0:
		return Reply{Code: WrongKind}
	case l == nil:
		l = t.lockNamed(q.Name, q.Limit)
	}
	s := t.share(l)
	before, fixed := l.limit, l.fixed
	t.free(l)
	if l.fixed = q.Limit > 0; l.fixed {
		l.limit = q.Limit
	}
	if l.limit < before {
		if t.cycle = t.blockedByLimit(l); t.cycle != nil {
			l.limit, l.fixed = before, fixed
			t.promoteFreed()
			return Reply{Code: Deadlock}
		}
		if s.left != 0 {
			s.shut = 0 // the lock may not admit those any more who stand before those that are left
		}
	}
	l.lapses = !l.fixed
	t.touch(s)
	t.tellSlots(l)
	t.promoteFreed()
	return Reply{Code: OK}
}
