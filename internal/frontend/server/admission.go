package server

import (
	"container/list"
	"slices"
	"sync"
	"time"
)

// What there is room for besides clients.
const (
	greetingsLeast   = 16                     // connections without a Hello, beside a full number of clients
	greetingsMost    = 1024                   // the same, where very many clients are allowed
	greetingPatience = 250 * time.Millisecond // for a Hello, while others wait to say theirs
	guestsMost       = 32                     // visitors beyond the limit of clients, who may only read
	linksOfANode     = 2                      // connections of one node: a newer one replaces the oldest
	strangersMost    = 16                     // connections of nodes that the cluster does not list yet
)

// ClientsWithin returns for how many clients there are places in a process that may have so many files open for connections.
func ClientsWithin(files int) int {
	return max(1, files-guestsMost-min(max(files/16, greetingsLeast), greetingsMost))
}

// Admission decides which connections there is room for. Each of them has a place until it leaves. What a connection is its Hello tells, and
// only then it is counted: so clients keep neither nodes out nor operators who want to look. It is safe for concurrent use. C names a
// connection; the zero C names none.
type Admission[C comparable] struct {
	clients int // at most

	mu       sync.Mutex // guards the fields below
	all      map[C]*place[C]
	count    [ofNode + 1]int
	silent   list.List      // connections without a Hello, the oldest first
	nodes    map[uint64][]C // by the id of the node, the oldest first
	unlisted int            // connections of nodes that the cluster does not list
}

// role is what a connection counts as.
type role uint8

const (
	ofGreeting role = iota // its Hello has not come
	ofClient
	ofGuest
	ofNode
)

type place[C comparable] struct {
	role     role
	since    time.Time
	silent   *list.Element // of Places.silent, while greeting
	node     uint64
	unlisted bool
}

// NewAdmission returns an Admission with places for so many clients, and for those who always have one.
func NewAdmission[C comparable](clients int) *Admission[C] {
	return &Admission[C]{clients: clients, all: make(map[C]*place[C]), nodes: make(map[uint64][]C)}
}

// Enter gives a new connection a place, to say what it is. When there is none it returns for how long to wait for one. After that the
// connection that has been silent for longest loses its place to the new one, and is returned: it is to be closed.
func (a *Admission[C]) Enter(c C, now time.Time) (replaced C, wait time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	greetings := min(max(a.clients/16, greetingsLeast), greetingsMost)
	if a.count[ofGreeting]+a.count[ofClient]+a.count[ofGuest] >= a.clients+guestsMost+greetings {
		slowest, _ := a.silent.Front().Value.(C) // there is one: clients and guests alone are fewer
		if wait = greetingPatience - now.Sub(a.all[slowest].since); wait > 0 {
			return replaced, wait
		}
		a.leave(slowest)
		replaced = slowest
	}
	a.all[c] = &place[C]{since: now, silent: a.silent.PushBack(c)}
	a.count[ofGreeting]++
	return replaced, 0
}

// Client gives a connection whose Hello has come the place of a client. If there is none, a visitor gets that of a guest, who may only read.
// It reports false if there is no place.
func (a *Admission[C]) Client(c C, visitor bool) (guest, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.count[ofClient] < a.clients:
		return false, a.become(c, ofClient)
	case visitor && a.count[ofGuest] < guestsMost:
		return true, a.become(c, ofGuest)
	}
	return false, false
}

// Visit makes a client a guest, if there is a place.
func (a *Admission[C]) Visit(c C) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.count[ofGuest] < guestsMost && a.become(c, ofGuest)
}

// Settle makes a guest a client, if there is a place by now.
func (a *Admission[C]) Settle(c C) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.count[ofClient] < a.clients && a.become(c, ofClient)
}

// Node gives a connection whose Hello has come the place of a node, which every node of the cluster has. An older connection of the same
// node may lose its place to it, and is returned: it is to be closed. Node reports false if too many come that the cluster does not list.
func (a *Admission[C]) Node(c C, id uint64, listed bool) (replaced C, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !listed && a.unlisted >= strangersMost || !a.become(c, ofNode) {
		return replaced, false
	}
	if !listed {
		a.unlisted++
	}
	a.all[c].node, a.all[c].unlisted = id, !listed
	if a.nodes[id] = append(a.nodes[id], c); len(a.nodes[id]) > linksOfANode {
		replaced = a.nodes[id][0]
		a.leave(replaced)
	}
	return replaced, true
}

// Nodes returns how many connections are those of nodes.
func (a *Admission[C]) Nodes() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.count[ofNode]
}

// Clients returns how many connections have the place of a client.
func (a *Admission[C]) Clients() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.count[ofClient]
}

// become changes what a connection counts as, unless it has lost its place; the caller holds mu.
func (a *Admission[C]) become(c C, r role) bool {
	at := a.all[c]
	if at == nil {
		return false
	}
	if at.silent != nil {
		a.silent.Remove(at.silent)
		at.silent = nil
	}
	a.count[at.role]--
	a.count[r]++
	at.role = r
	return true
}

// Leave gives a place back. One that was lost may be given back too.
func (a *Admission[C]) Leave(c C) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.leave(c)
}

// leave is Leave with mu held.
func (a *Admission[C]) leave(c C) {
	at := a.all[c]
	if at == nil {
		return
	}
	if at.silent != nil {
		a.silent.Remove(at.silent)
	}
	if at.unlisted {
		a.unlisted--
	}
	if at.role == ofNode {
		a.nodes[at.node] = slices.DeleteFunc(a.nodes[at.node], func(other C) bool { return other == c })
		if len(a.nodes[at.node]) == 0 {
			delete(a.nodes, at.node)
		}
	}
	a.count[at.role]--
	delete(a.all, c)
}
