package lockd

import "github.com/lockd/lockd/internal/storage/nodestore"

// BestAddress chooses the address that a node which listens on all tells to others.
var BestAddress = bestAddress

// Seen is what a disk in memory says of the cluster of its node.
type Seen struct {
	Cluster string // empty: the node has none
	Founded bool   // there is a log
	Promise string // the cluster of a bootstrap that the node takes part in
	Founder bool   // the bootstrap is its own
}

// Seen returns what the disk says at this moment.
func (d *MemoryDisk) Seen() Seen {
	id, _ := d.home.Load()
	s := Seen{Founded: id.Bootstrapped}
	if id.Bootstrapped || !id.ClusterID.IsZero() {
		s.Cluster = nonceText(id.Cluster())
	}
	if p := id.Prepared; p != nil {
		s.Promise, s.Founder = p.Cluster.String(), p.Coordinator == id.Peer()
	}
	return s
}

func nonceText(c [16]byte) string { return nodestore.ClusterID(c).String() }

// Crash returns a function that undoes what is written from now on to what names the node and its promises. What a node writes while the
// test ends it would not be on the disk of one that has crashed.
func (d *MemoryDisk) Crash() (undo func()) {
	before, _ := d.home.Load()
	return func() { _ = d.home.Save(before) }
}
