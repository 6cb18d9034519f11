package memnet

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/lockd/lockd/raft"
)

// Network is a set of nodes and the links between them.
type Network struct {
	// mu guards the fields below and the mutable state of all Transports.
	mu     sync.Mutex
	random *rand.Rand
	nodes  map[raft.PeerID]*Transport
	links  map[linkKey]Link
}

// linkKey identifies one direction of the link between two nodes.
type linkKey struct{ from, to raft.PeerID }

// Link describes the faults in one direction between two nodes. The zero Link is healthy.
type Link struct {
	// Cut drops all messages. A snapshot fails if either direction is cut.
	Cut bool
	// Drop and Duplicate are the probabilities that a message is dropped or duplicated.
	Drop, Duplicate float64
	// Each message is delayed by a random time between MinDelay and MaxDelay, which may reorder
	// messages.
	MinDelay, MaxDelay time.Duration
}

// New returns an empty network. Its random faults are determined by seed and the order of calls.
func New(seed uint64) *Network {
	return &Network{
		random: rand.New(rand.NewPCG(seed, 0)),
		nodes:  map[raft.PeerID]*Transport{},
		links:  map[linkKey]Link{},
	}
}

// Transport returns a new transport for a node. If the node already has one, that transport is
// crashed and replaced, which simulates a restart.
func (n *Network) Transport(id raft.PeerID) *Transport {
	n.Crash(id)
	t := &Transport{
		net:     n,
		id:      id,
		wake:    make(chan struct{}, 1),
		done:    make(chan struct{}),
		streams: map[*stream]struct{}{},
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.nodes[id] = t
	return t
}

// SetLink sets the faults for future messages from one node to another. Cutting the link also
// aborts snapshot transfers between the two nodes.
func (n *Network) SetLink(from, to raft.PeerID, l Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links[linkKey{from, to}] = l
	if t := n.nodes[from]; t != nil && l.Cut {
		for s := range t.streams {
			if s.peerOf(t) == n.nodes[to] {
				s.fail(errCut)
			}
		}
	}
}

// Isolate cuts or heals all links between a node and the other existing nodes.
func (n *Network) Isolate(id raft.PeerID, cut bool) {
	n.mu.Lock()
	var others []raft.PeerID
	for other := range n.nodes {
		others = append(others, other)
	}
	n.mu.Unlock()
	for _, other := range others {
		n.SetLink(id, other, Link{Cut: cut})
		n.SetLink(other, id, Link{Cut: cut})
	}
}

// Crash simulates killing a node's process. Nothing more is delivered to the node, its snapshot
// streams are aborted, and its peers receive a hint unless the link to them is cut. Crash does not
// wait for running calls of the node's Handler.
func (n *Network) Crash(id raft.PeerID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if t := n.nodes[id]; t != nil {
		n.crash(t)
	}
}

// crash shuts down t. n.mu must be held.
func (n *Network) crash(t *Transport) {
	if t.closed {
		return
	}
	t.closed = true
	close(t.done)
	if n.nodes[t.id] == t {
		delete(n.nodes, t.id)
	}
	for s := range t.streams {
		s.fail(errReset)
	}
	for id, other := range n.nodes {
		if (other.hasPeer(t.id) || t.hasPeer(id)) && !n.links[linkKey{t.id, id}].Cut {
			other.enqueueHint(raft.Hint{Peer: t.id, Reason: errReset.Error()})
		}
	}
}

// transmit sends m, applying the faults of its link. n.mu must be held.
func (n *Network) transmit(m raft.Message) {
	l := n.links[linkKey{m.From, m.To}]
	if l.Cut || (l.Drop > 0 && n.random.Float64() < l.Drop) {
		return
	}
	copies := 1
	if l.Duplicate > 0 && n.random.Float64() < l.Duplicate {
		copies = 2
	}
	for range copies {
		delay := l.MinDelay
		if spread := l.MaxDelay - l.MinDelay; spread > 0 {
			delay += time.Duration(n.random.Int64N(int64(spread)))
		}
		if delay <= 0 {
			n.deliver(m)
			continue
		}
		time.AfterFunc(delay, func() {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.deliver(m)
		})
	}
}

// deliver queues m at its receiver if the two nodes are still connected. n.mu must be held.
func (n *Network) deliver(m raft.Message) {
	from, to := n.nodes[m.From], n.nodes[m.To]
	if from != nil && to != nil && (from.hasPeer(m.To) || to.hasPeer(m.From)) {
		to.enqueue(m)
	}
}
