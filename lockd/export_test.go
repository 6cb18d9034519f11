package lockd

import (
	"context"

	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/internal/storage/nodestore"
)

// BestAddress exports bestAddress for testing.
var BestAddress = bestAddress

// BootstrapState is the bootstrap progress that is stored on a MemoryDisk.
type BootstrapState struct {
	Cluster       string // cluster ID; empty if the node has no cluster
	Bootstrapped  bool   // the node has a log
	Prepared      string // ID of the cluster that the node is prepared to create
	IsCoordinator bool   // the node coordinates that bootstrap
}

// BootstrapState returns the currently stored bootstrap progress.
func (d *MemoryDisk) BootstrapState() BootstrapState {
	id, _ := d.store.Load()
	s := BootstrapState{Bootstrapped: id.Bootstrapped}
	if id.Bootstrapped || !id.ClusterID.IsZero() {
		s.Cluster = formatClusterID(id.Cluster())
	}
	if p := id.PreparedPlan; p != nil {
		s.Prepared, s.IsCoordinator = p.Cluster.String(), p.Coordinator == id.Peer()
	}
	return s
}

func formatClusterID(c [16]byte) string { return nodestore.ClusterID(c).String() }

// Crash returns a function that reverts the stored identity to its current value. A test calls it
// to discard the writes that a node makes during shutdown, which a real crash would have prevented.
func (d *MemoryDisk) Crash() (undo func()) {
	savedIdentity, _ := d.store.Load()
	return func() { _ = d.store.Save(savedIdentity) }
}

// SetHistoryFS replaces the directory of the durable history.
func (d *MemoryDisk) SetHistoryFS(fs historystore.FS) { d.history = fs }

// HistoryStore returns the durable history of a running node, or nil if it is turned off.
func (s *Server) HistoryStore() *historystore.Store {
	n, _ := s.openedNode()
	return n.storage.history
}

// CheckReady returns the error that /ready reports.
func (s *Server) CheckReady(ctx context.Context) error {
	n, err := s.runningNode()
	if err != nil {
		return err
	}
	return n.checkReady(ctx)
}
