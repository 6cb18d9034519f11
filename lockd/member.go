package lockd

import (
	"bytes"
	"context"
	"encoding/binary"
	"log/slog"
	"time"

	"github.com/lockd/lockd/internal/cluster"
	"github.com/lockd/lockd/internal/cluster/bootstrap"
	"github.com/lockd/lockd/internal/cluster/budget"
	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/observability/metrics"
	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/relay"
	"github.com/lockd/lockd/raft/tcp"
)

// A member holds the components of a node that has joined a cluster, and passes the events of Raft
// and of the replica to them. Only join creates one.
type member struct {
	config    *Config
	log       *slog.Logger
	metrics   *metrics.Metrics
	storage   *storage
	directory *peers.Directory
	gossip    *membership.Gossip // nil if gossip is disabled

	transport *tcp.Transport
	monitor   *bootstrap.Monitor
	tracker   *cluster.Tracker
	leader    *leader.Leader
	disk      *budget.Disk
	clients   *server.Server
	relays    *relay.Transport // wraps transport
	raft      raftHandle
	cluster   *cluster.Node
	copier    *historyCopier
	upgraded  chan struct{} // see awaitVersion
}

// raftHandle wraps the raft.Node. Components that depend on Raft must be created before Raft is
// started, so they receive a pointer to the handle, which is filled in later.
type raftHandle struct{ *raft.Node }

// onApplied notifies the components of an applied entry.
func (m *member) onApplied(a replica.Applied) {
	m.storage.budget.SetUsed(uint64(a.Table.Size()))
	m.tracker.SetVersion(a.Table.Version())
	m.leader.Applied(a)
	m.clients.Applied(a)
	m.metrics.Applied(a)
	if m.config.Applied != nil {
		m.config.Applied(newEntry(a))
	}
}

func (m *member) isLeader() bool { return m.tracker.Current().IsLeader() }

func newEntry(a replica.Applied) Entry {
	e := Entry{Index: uint64(a.Index), Term: uint64(a.Term), Command: a.Data, Token: a.Table.Counter()}
	hash, _ := a.Table.Hash()
	binary.BigEndian.PutUint64(e.Hash[:8], hash[0])
	binary.BigEndian.PutUint64(e.Hash[8:], hash[1])
	return e
}

func (m *member) onSnapshotInstalled() {
	m.storage.budget.Refresh()
	m.tracker.SetVersion(m.storage.clusterVersion())
	m.clients.SnapshotInstalled()
}

// onRoleChange passes a change of the Raft role to the components. It notifies the leader loop and
// the client port first, because they may have to stop serving.
func (m *member) onRoleChange(s raft.SoftState) {
	m.leader.SetSoftState(s)
	m.clients.SetSoftState(s)
	m.metrics.RoleChanged(s)
	m.tracker.SetSoftState(s)
}

func (m *member) onSlowWrite(elapsed time.Duration) {
	m.metrics.SlowWrite()
	m.log.Warn("slow log write", slog.Duration("took", elapsed))
}

func (m *member) onLogWriteError(err error) {
	if err == nil {
		m.log.Info("log writes resumed")
		return
	}
	m.log.Warn("log write failed; retrying", slog.Any("error", err))
}

func (m *member) onSnapshotTransfer(peer raft.PeerID, sent bool, err error) {
	m.metrics.Snapshot(sent, err)
	switch name := m.directory.Name(peer); {
	case err != nil:
		m.log.Warn("snapshot transfer failed; retrying", slog.String("node", name),
			slog.Bool("sent", sent), slog.Any("error", err))
	case sent:
		m.log.Info("snapshot sent", slog.String("to", name))
	default:
		m.log.Info("snapshot received", slog.String("from", name))
	}
}

// logRoleChanges logs changes of the node's role, except for repeated pre-votes, until ctx is done.
func (m *member) logRoleChanges(ctx context.Context) {
	var logged raft.SoftState
	for {
		state, changed := m.tracker.Get()
		current := raft.SoftState{Role: state.Role, Term: state.Term, Leader: state.Leader}
		if current != logged && state.Role != raft.PreCandidate {
			logged = current
			m.log.Info("role changed", slog.String("role", state.Role.String()),
				slog.Uint64("term", uint64(state.Term)),
				slog.String("leader", m.directory.Name(state.Leader)))
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// publishMembers passes each new Raft configuration to the components that depend on it, until ctx
// is done.
//
// A leader can overwrite an uncommitted configuration with another one at the same log index, so
// comparing indexes is not enough. publishMembers therefore also compares the contents whenever the
// term changes. Every election changes the term, so the configuration is checked when this node
// becomes the leader.
func (m *member) publishMembers(ctx context.Context, participant *bootstrap.Participant) error {
	var lastState cluster.State
	for {
		state, changed := m.tracker.Get()
		if state.Config != lastState.Config || state.Term != lastState.Term {
			s, _, err := m.raft.Status(ctx)
			if err == nil && !bytes.Equal(s.Config.AppendBinary(nil), state.Members.AppendBinary(nil)) {
				m.directory.SetConfig(s.Config)
				m.clients.SetMembers(s.Config)
				m.clients.Announce() // clients stop dialing a removed node
				m.skipRaftSeeds(s.Config)
				m.tracker.SetMembers(s.Config)
				if err := participant.RecordAdmission(s.Config); err != nil {
					return err
				}
			}
		}
		lastState = state
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}
