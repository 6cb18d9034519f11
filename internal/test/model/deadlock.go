package model

import (
	"slices"

	"github.com/lockd/lockd/internal/locktable"
)

// vertex is a vertex of the wait-for graph. It is either a *waiter or a *hold. A hold waits for the
// requests whose parent it is.
type vertex any

// blockedSet is the set of waiters and holds that can never make progress.
type blockedSet struct {
	m        *Model
	waiters  []*waiter // all waiters, blocked or not
	vertices map[vertex]bool
}

// findBlocked computes the blocked set. It starts with all waiters and holds, and repeatedly
// removes those that can make progress. The extra waiters are treated as if they were already
// queued.
func (m *Model) findBlocked(extra ...*waiter) *blockedSet {
	s := &blockedSet{m: m, waiters: extra, vertices: map[vertex]bool{}}
	for _, sess := range m.sessions {
		for _, w := range sess.waiters {
			if m.isWaiting(w) {
				s.waiters = append(s.waiters, w)
			}
		}
	}
	if !slices.ContainsFunc(s.waiters, func(w *waiter) bool { return m.holds[w.req.Parent] != nil }) {
		return s // No hold waits for a waiter.
	}
	for _, w := range s.waiters {
		s.vertices[w] = true
	}
	for _, h := range m.holds {
		s.vertices[h] = true
	}
	for prevSize := -1; prevSize != len(s.vertices); {
		prevSize = len(s.vertices)
		for n := range s.vertices {
			if len(s.blockers(n)) == 0 {
				delete(s.vertices, n)
			}
		}
	}
	return s
}

// blockers returns the blocked vertices that prevent n from making progress.
func (s *blockedSet) blockers(n vertex) []vertex {
	var result []vertex
	switch n := n.(type) {
	case *hold:
		return s.children(n)
	case *waiter:
		for _, name := range n.req.Names {
			if l := s.m.locks[name]; l != nil {
				result = append(result, s.blockersAt(l, n)...)
			}
		}
	}
	return result
}

// children returns the blocked vertices that must finish before h is released. Leases and
// lock-delays have no children, because they expire on their own.
func (s *blockedSet) children(h *hold) []vertex {
	if h.session == nil || !s.m.isValid(h) {
		return nil
	}
	var result []vertex
	for n := range s.vertices {
		switch child := n.(type) {
		case *hold:
			if child.parent == h.token {
				result = append(result, n)
			}
		case *waiter:
			if child.req.Parent == h.token {
				result = append(result, n)
			}
		}
	}
	return result
}

// blockersAt returns the blocked vertices that keep w from acquiring l. It returns nil if enough
// slots become free once the vertices that can make progress have finished.
func (s *blockedSet) blockersAt(l *lock, w *waiter) []vertex {
	var result []vertex
	var stuck occupancy
	consider := func(n vertex, mode locktable.Mode, slots int, limit uint32) {
		if s.vertices[n] && (w.req.Mode != locktable.Shared || mode == locktable.Exclusive) {
			result = append(result, n)
			stuck.add(mode, slots, limit)
		}
	}
	for _, h := range l.holders {
		consider(h, h.mode, h.slotCount, h.limit)
	}
	for _, o := range s.waiters {
		if o.before(w.queuePos) && slices.Contains(o.req.Names, l.name) {
			consider(o, o.req.Mode, slotCount(o.req), o.req.Limit)
		}
	}
	if stuck.admits(w.req, l) {
		return nil
	}
	return result
}

// isOnCycle reports whether w transitively waits for itself. It returns false for a waiter that is
// merely queued behind a deadlock.
func (s *blockedSet) isOnCycle(w *waiter) bool {
	if !s.vertices[w] {
		return false
	}
	reached := s.blockers(w)
	for i := 0; i < len(reached); i++ {
		for _, n := range s.blockers(reached[i]) {
			if !slices.Contains(reached, n) {
				reached = append(reached, n)
			}
		}
	}
	return slices.Contains(reached, vertex(w))
}
