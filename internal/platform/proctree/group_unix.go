//go:build unix

package proctree

import (
	"slices"
	"sync"
)

// A Group lets a process run several commands at a time; see Command.Group. The zero value is an
// empty group. A Group is safe for concurrent use.
type Group struct {
	// mu is also held while a guardian starts. Concurrent guardians would inherit each other's
	// connections, and killOrphans would mistake a new guardian for an orphan.
	mu    sync.Mutex
	trees []*Tree // whose guardians have not been reaped
}

// startGuardian starts the guardian of c, and adds its tree to g unless g is nil.
func (g *Group) startGuardian(c Command) (*Tree, error) {
	if g == nil {
		return startGuardian(c)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	t, err := startGuardian(c)
	if err == nil {
		t.group, g.trees = g, append(g.trees, t)
	}
	return t, err
}

// remove removes a tree whose guardian has been reaped. It does nothing if g is nil.
func (g *Group) remove(t *Tree) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.trees = slices.DeleteFunc(g.trees, func(other *Tree) bool { return other == t })
}
