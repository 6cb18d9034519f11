package peers

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// How often a node is asked for its address: one that has not told it yet, and one that has.
const (
	lookSoonest = 100 * time.Millisecond
	lookLatest  = 2 * time.Second
	lookAgain   = 30 * time.Second
)

// Directory knows the nodes of the cluster: their names, and where they serve clients. It asks each of them at its Raft port, often until it
// is known and seldom from then on.
type Directory struct {
	Self   wire.Node              // this node
	listed map[raft.NodeID]string // names that are known beforehand

	mu        sync.Mutex // guards the fields below
	config    raft.Config
	known     map[raft.NodeID]wire.Node
	wantsVote map[raft.PeerID]bool
	again     chan struct{} // closed when everybody should be asked at once
}

// NewDirectory begins with this node alone, and the names of those that are listed.
func NewDirectory(self wire.Node, cluster string, listed []nodestore.Member) *Directory {
	d := &Directory{
		Self: self, again: make(chan struct{}), known: map[raft.NodeID]wire.Node{raft.NodeID(self.ID): self},
		listed: make(map[raft.NodeID]string, len(listed)), wantsVote: map[raft.PeerID]bool{},
	}
	for _, m := range listed {
		d.listed[nodestore.NodeIDOf(cluster, m.Name)] = m.Name
	}
	return d
}

// Name returns the name of a node, for people.
func (d *Directory) Name(id raft.PeerID) string {
	if id.IsZero() {
		return ""
	}
	if name, ok := d.listed[id.Node]; ok {
		return name
	}
	if known, ok := d.Lookup(id.Node); ok {
		return known.Name
	}
	return id.String()
}

// SetConfig says who is in the cluster from now on, and that everybody should be asked at once.
func (d *Directory) SetConfig(c raft.Config) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.config = c
	peers := c.Peers()
	for id, n := range d.known {
		i := slices.IndexFunc(peers, func(p raft.Peer) bool { return p.ID.Node == id })
		switch {
		case i >= 0:
			n.Voter = c.IsVoter(peers[i].ID)
			d.known[id] = n
		case id != raft.NodeID(d.Self.ID):
			delete(d.known, id)
		}
	}
	maps.DeleteFunc(d.wantsVote, func(id raft.PeerID, _ bool) bool { return !c.Contains(id) })
	close(d.again)
	d.again = make(chan struct{})
}

// Nodes returns those that are known, in the order of their names.
func (d *Directory) Nodes() []wire.Node {
	d.mu.Lock()
	defer d.mu.Unlock()
	list := make([]wire.Node, 0, len(d.known))
	for _, n := range d.known {
		list = append(list, n)
	}
	slices.SortFunc(list, func(a, b wire.Node) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	return list
}

// Lookup returns one of them.
func (d *Directory) Lookup(id raft.NodeID) (wire.Node, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, ok := d.known[id]
	return n, ok
}

// WantsVote reports whether a member requests promotion at its Raft port. The original members of
// an initial cluster list do not, so they stay learners after a demotion.
func (d *Directory) WantsVote(id raft.PeerID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.wantsVote[id]
}

// Run asks until ctx ends. Changed is called when the nodes have changed; it must not block.
func (d *Directory) Run(ctx context.Context, by *tcp.Transport, changed func()) error {
	ask := func(p raft.Peer) bool {
		detail, ok := look(ctx, by, p)
		if ok && d.note(p, detail) {
			changed()
		}
		return ok
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	<-timer.C
	every := lookSoonest
	for {
		d.mu.Lock()
		peers, again := d.config.Peers(), d.again
		d.mu.Unlock()
		if d.askAll(peers, ask) {
			timer.Reset(lookAgain)
		} else {
			timer.Reset(every)
			every = min(2*every, lookLatest)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-again:
			every = lookSoonest
		case <-timer.C:
		}
	}
}

// askAll asks everybody at once, so that one that is silent keeps nobody, and reports whether all have answered.
func (d *Directory) askAll(peers []raft.Peer, ask func(raft.Peer) bool) bool {
	var asking sync.WaitGroup
	answered := make([]bool, len(peers))
	for i, p := range peers {
		if p.ID.Node == raft.NodeID(d.Self.ID) {
			answered[i] = true
			continue
		}
		asking.Go(func() { answered[i] = ask(p) })
	}
	asking.Wait()
	return !slices.Contains(answered, false)
}

// look probes a member for its name and client address.
func look(ctx context.Context, by *tcp.Transport, p raft.Peer) (Detail, bool) {
	is, err := by.Probe(ctx, p.Address)
	if err != nil || is.ID != p.ID {
		return Detail{}, false
	}
	detail, err := DecodeDetail(is.Status.Detail)
	return detail, err == nil
}

// note records the result of a probe, and reports whether the list of nodes has changed.
func (d *Directory) note(p raft.Peer, detail Detail) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.wantsVote[p.ID] = detail.Joins && !detail.NonVoter
	n := wire.Node{ID: uint64(p.ID.Node), Name: detail.Name, Address: detail.Client}
	before := d.known[p.ID.Node]
	n.Voter = d.config.IsVoter(p.ID)
	news := d.config.Contains(p.ID) && before != n
	if news {
		d.known[p.ID.Node] = n
	}
	return news
}
