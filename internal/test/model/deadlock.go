package model

import (
	"slices"

	"github.com/lockd/lockd/lockd/locktable"
)

// node is a vertex of the wait-for graph. It is either a *waiter, or a *hold, which waits for the
// requests that name it as their parent.
type node any

// blockedSet is the set of waiters and holds that can never make progress.
type blockedSet struct {
	m       *Model
	waiters []*waiter // all waiters, blocked or not
	nodes   map[node]bool
}

// findBlocked computes the blocked set. It starts with all waiters and holds, and repeatedly
// removes those that can make progress. The extra waiters are treated as if they were already
// queued.
func (m *Model) findBlocked(extra ...*waiter) *blockedSet {
	s := &blockedSet{m: m, waiters: extra, nodes: map[node]bool{}}
	for _, sess := range m.sessions {
		for _, w := range sess.waiters {
			if m.isWaiting(w) {
				s.waiters = append(s.waiters, w)
			}
		}
	}
	for _, w := range s.waiters {
		s.nodes[w] = true
	}
	for _, h := range m.holds {
		s.nodes[h] = true
	}
	for prevSize := -1; prevSize != len(s.nodes); {
		prevSize = len(s.nodes)
		for n := range s.nodes {
			if len(s.blockers(n)) == 0 {
				delete(s.nodes, n)
			}
		}
	}
	return s
}

// blockers returns the blocked nodes that prevent n from making progress.
func (s *blockedSet) blockers(n node) []node {
	var result []node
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

// children returns the blocked nodes that must finish before h is released. Leases and lock-delays
// have no children, because they expire on their own.
func (s *blockedSet) children(h *hold) []node {
	if h.session == nil || !s.m.valid(h) {
		return nil
	}
	var result []node
	for n := range s.nodes {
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

// blockersAt returns the blocked nodes that keep w from acquiring l. It returns nil if the
// unblocked nodes will free enough slots.
func (s *blockedSet) blockersAt(l *lock, w *waiter) []node {
	var result []node
	count := 0
	consider := func(n node, mode locktable.Mode, slots int) {
		if s.nodes[n] && (w.req.Mode != locktable.Shared || mode == locktable.Exclusive) {
			result, count = append(result, n), count+slots
		}
	}
	for _, h := range l.holders {
		consider(h, h.mode, h.count)
	}
	for _, o := range s.waiters {
		if o.before(w.queuePos) && slices.Contains(o.req.Names, l.name) {
			consider(o, o.req.Mode, slotCount(o.req))
		}
	}
	if w.req.Mode == locktable.Slot && count+slotCount(w.req) <= int(l.limit) {
		return nil
	}
	return result
}

// onCycle reports whether w transitively waits for itself. It returns false for a waiter that is
// merely queued behind a deadlock.
func (s *blockedSet) onCycle(w *waiter) bool {
	if !s.nodes[w] {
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
	return slices.Contains(reached, node(w))
}
