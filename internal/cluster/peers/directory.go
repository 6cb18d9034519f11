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

// While any member is unreachable, probes are retried with a backoff from minProbeBackoff to
// maxProbeBackoff. Otherwise they are repeated every refreshInterval.
const (
	minProbeBackoff = 100 * time.Millisecond
	maxProbeBackoff = 2 * time.Second
	refreshInterval = 30 * time.Second
)

// A Directory tracks the names and client addresses of the cluster's members by probing their Raft
// ports. It is safe for concurrent use.
type Directory struct {
	Self        wire.Node              // the local node
	listedNames map[raft.NodeID]string // names from the initial cluster list

	mu        sync.Mutex // guards the fields below
	config    raft.Config
	nodes     map[raft.NodeID]wire.Node
	wantsVote map[raft.PeerID]bool
	refresh   chan struct{} // closed to trigger an immediate refresh
}

// NewDirectory returns a Directory that contains only the local node. The listed members provide
// names for nodes that have not been probed yet.
func NewDirectory(self wire.Node, cluster string, listed []nodestore.Member) *Directory {
	d := &Directory{
		Self: self, refresh: make(chan struct{}), nodes: map[raft.NodeID]wire.Node{raft.NodeID(self.ID): self},
		listedNames: make(map[raft.NodeID]string, len(listed)), wantsVote: map[raft.PeerID]bool{},
	}
	for _, m := range listed {
		d.listedNames[nodestore.DeriveNodeID(cluster, m.Name)] = m.Name
	}
	return d
}

// Name returns the display name of a node. It returns the ID as a string if the name is unknown,
// and "" for the zero ID.
func (d *Directory) Name(id raft.PeerID) string {
	if id.IsZero() {
		return ""
	}
	if name, ok := d.listedNames[id.Node]; ok {
		return name
	}
	if node, ok := d.Lookup(id.Node); ok {
		return node.Name
	}
	return id.String()
}

// SetConfig updates the set of members and triggers an immediate refresh.
func (d *Directory) SetConfig(c raft.Config) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.config = c
	peers := c.Peers()
	for id, n := range d.nodes {
		i := slices.IndexFunc(peers, func(p raft.Peer) bool { return p.ID.Node == id })
		switch {
		case i >= 0:
			n.Voter = c.IsVoter(peers[i].ID)
			d.nodes[id] = n
		case id != raft.NodeID(d.Self.ID):
			delete(d.nodes, id)
		}
	}
	maps.DeleteFunc(d.wantsVote, func(id raft.PeerID, _ bool) bool { return !c.Contains(id) })
	close(d.refresh)
	d.refresh = make(chan struct{})
}

// Nodes returns the known nodes, sorted by name.
func (d *Directory) Nodes() []wire.Node {
	d.mu.Lock()
	defer d.mu.Unlock()
	list := make([]wire.Node, 0, len(d.nodes))
	for _, n := range d.nodes {
		list = append(list, n)
	}
	slices.SortFunc(list, func(a, b wire.Node) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	return list
}

// Lookup returns the node with the given ID and reports whether it is known.
func (d *Directory) Lookup(id raft.NodeID) (wire.Node, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, ok := d.nodes[id]
	return n, ok
}

// WantsVote reports whether a member requested promotion in its response to the last probe. The
// original members of an initial cluster list never request it, so they stay learners after a
// demotion.
func (d *Directory) WantsVote(id raft.PeerID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.wantsVote[id]
}

// Run probes the members until ctx is done. It calls onChange, which must not block, whenever a
// probe changes the list of nodes.
func (d *Directory) Run(ctx context.Context, transport *tcp.Transport, onChange func()) error {
	probe := func(p raft.Peer) bool {
		detail, ok := fetchDetail(ctx, transport, p)
		if ok && d.update(p, detail) {
			onChange()
		}
		return ok
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	<-timer.C
	backoff := minProbeBackoff
	for {
		d.mu.Lock()
		peers, refresh := d.config.Peers(), d.refresh
		d.mu.Unlock()
		if d.probeAll(peers, probe) {
			timer.Reset(refreshInterval)
		} else {
			timer.Reset(backoff)
			backoff = min(2*backoff, maxProbeBackoff)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-refresh:
			backoff = minProbeBackoff
		case <-timer.C:
		}
	}
}

// probeAll probes the peers concurrently, so that an unresponsive peer does not delay the others.
// It reports whether all of them responded.
func (d *Directory) probeAll(peers []raft.Peer, probe func(raft.Peer) bool) bool {
	var wg sync.WaitGroup
	responded := make([]bool, len(peers))
	for i, p := range peers {
		if p.ID.Node == raft.NodeID(d.Self.ID) {
			responded[i] = true
			continue
		}
		wg.Go(func() { responded[i] = probe(p) })
	}
	wg.Wait()
	return !slices.Contains(responded, false)
}

// fetchDetail probes a member and reports whether the expected node responded.
func fetchDetail(ctx context.Context, transport *tcp.Transport, p raft.Peer) (Detail, bool) {
	remote, err := transport.Probe(ctx, p.Address)
	if err != nil || remote.ID != p.ID {
		return Detail{}, false
	}
	detail, err := DecodeDetail(remote.Status.Detail)
	return detail, err == nil
}

// update records the result of a probe and reports whether the list of nodes has changed.
func (d *Directory) update(p raft.Peer, detail Detail) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.wantsVote[p.ID] = detail.Joins && !detail.NonVoter
	n := wire.Node{ID: uint64(p.ID.Node), Name: detail.Name, Address: detail.Client}
	previous := d.nodes[p.ID.Node]
	n.Voter = d.config.IsVoter(p.ID)
	changed := d.config.Contains(p.ID) && previous != n
	if changed {
		d.nodes[p.ID.Node] = n
	}
	return changed
}
