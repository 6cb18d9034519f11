package lockd

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/lockd/lockd/internal/cluster"
	"github.com/lockd/lockd/internal/cluster/bootstrap"
	"github.com/lockd/lockd/internal/cluster/budget"
	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/platform/host"
	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/relay"
	"github.com/lockd/lockd/raft/tcp"
	"github.com/lockd/lockd/session"
)

// join finds or creates the node's cluster and starts Raft. It blocks until all nodes that are
// required to create the cluster are available.
func (n *node) join(ctx context.Context) error {
	id := n.storage.id
	n.joiner.participant = bootstrap.NewParticipant(n.storage.nodeStore, &id, n.joiner.initRequests, n.gossip)
	result, err := bootstrap.Run(ctx, bootstrap.Options{
		Participant: n.joiner.participant,
		Finder:      n.joiner.finder,
		NonVoter:    n.config.NonVoter,
		State:       n.storage.state,
		Logger:      n.log,
		Transport: tcp.Options{
			Boot:            n.bootID,
			Seed:            n.bootID,
			Dial:            n.config.Dial,
			TLS:             n.config.raftTLS(),
			Answer:          n.handlePeerRequest,
			Logger:          n.log,
			AcceptPlaintext: n.config.acceptsPlaintextNodes(),
			DialPlaintext:   n.config.TLSMode == TLSAllow,
			Mismatches:      &n.ports.tlsMismatches,
			Events:          tcp.Events{Clone: n.onCloneDetected, Refused: n.onConnectionRejected},
		},
		Listen:       n.config.Listen,
		ListenRaft:   n.config.ListenRaft,
		Advertise:    n.advertisedRaft,
		Client:       n.ports.advertisedClient(),
		Build:        version(),
		Expect:       n.config.BootstrapExpect,
		PermitFile:   n.config.BootstrapFile,
		Record:       n.config.BootstrapRecord,
		TokenFloor:   n.config.TokenFloor,
		NoWait:       n.config.NoWait,
		WaitsForInit: n.config.waitsForInit(),
		OnWait:       n.joiner.lastErr.set,
	})
	if err != nil {
		return err
	}
	n.storage.id = result.Identity
	if err := n.assemble(result); err != nil {
		return errors.Join(err, result.Close())
	}
	n.ports.publishRaft(result.Transport.Addr())
	close(n.joiner.joined)
	return nil
}

// assemble creates n.member. It first creates the components that Raft drives, then starts Raft,
// and then creates the components that use it.
func (n *node) assemble(result *bootstrap.Result) (err error) {
	m := &member{
		config: n.config, log: n.log, metrics: n.metrics, storage: &n.storage, directory: n.directory, gossip: n.gossip,
		transport: result.Transport, monitor: result.Monitor, tracker: cluster.NewTracker(),
		upgraded: make(chan struct{}),
	}
	n.member = m
	m.tracker.SetVersion(n.storage.clusterVersion())
	m.leader = leader.New(leader.Options{
		Raft:      &m.raft,
		State:     n.storage.state,
		Logger:    n.log,
		Events:    n.metrics.LeaderEvents(),
		WallClock: func(ctx context.Context) (time.Time, error) { return m.cluster.WallClock(ctx) },
		Respond: func(clock time.Duration, responses []session.Response) {
			m.clients.DeliverKeepAlives(clock, responses)
		},
	})
	n.directory.SetConfig(raft.Config{Voters: result.Voters})
	m.disk = budget.NewDisk(budget.DiskOptions{
		Dir:       n.config.DataDir,
		MinFree:   n.config.MinFree,
		Self:      n.storage.peerID,
		Successor: func(ctx context.Context) raft.PeerID { return m.cluster.Successor(ctx) },
		IsLeader:  m.isLeader,
		Directory: n.directory,
		Transport: result.Transport,
		Detail:    result.Detail,
		Logger:    n.log,
	})
	if err := n.createClientPort(m); err != nil {
		return err
	}
	if err := m.startRaft(result.Log, n.bootID); err != nil {
		return err
	}
	m.cluster = cluster.New(cluster.Options{
		Self:            n.storage.peerID,
		Cluster:         n.storage.id.Cluster(),
		Address:         result.Address,
		Raft:            m.raft.Node,
		Leader:          m.leader,
		Transport:       m.transport,
		Gossip:          n.gossip,
		Directory:       n.directory,
		State:           m.tracker,
		Relay:           m.relays.Relay,
		HasLinkFrom:     m.clients.HasLinkFrom,
		ProbeLink:       m.clients.ProbeLink,
		Profile:         n.config.profile(),
		NodeInfo:        n.nodeInfo,
		Policy:          n.config.autopilotPolicy(),
		AdmissionErr:    n.config.checkAdmitsNodes(),
		InMemory:        n.config.Memory,
		ElectionTimeout: n.config.ElectionTimeout,
		Logger:          n.log,
	})
	m.copier = &historyCopier{
		storage: m.storage, service: m.clients.History(), raft: m.raft.Node, transport: m.transport,
		directory: m.directory, log: m.log,
	}
	return nil
}

// createClientPort creates the server of the client port.
func (n *node) createClientPort(m *member) (err error) {
	events := n.metrics.ServerEvents()
	if n.config.Audit != nil {
		events.Audit = n.config.auditClientRequest
	}
	m.clients, err = server.New(server.Options{
		Listener:            n.ports.client,
		TLS:                 n.ports.clientTLS,
		CurrentTLS:          func() *tls.Config { return currentTLSConfig(n.config.ClientTLS) },
		Dial:                n.config.dialPeer,
		Cluster:             n.storage.clusterIDs,
		Self:                n.directory.Self,
		PeerID:              n.storage.peerID,
		BootID:              n.bootID,
		Agent:               userAgent(),
		HTTP:                n.ports.reportedHTTP(),
		State:               n.storage.state,
		Raft:                &m.raft,
		LocalLeader:         m.leader,
		History:             n.storage.history,
		JobPrefixes:         n.config.JobPrefixes,
		Nodes:               n.directory.Nodes,
		SyncTime:            n.storage.nodeStore.SyncTime,
		CheckGrowth:         m.checkGrowth,
		CheckNode:           n.access.checkNode,
		Access:              n.access.rulesFunc(),
		Budgets:             m.reportBudgets,
		UpgradeError:        func() error { return m.cluster.UpgradeError() },
		IncompatibleMembers: func() []string { return m.cluster.IncompatibleMembers() },
		Limits:              n.config.limits(host.MaxOpenFiles()),
		Logger:              n.log,
		Tracer:              n.config.tracer(),
		Events:              events,
	})
	return err
}

func (m *member) startRaft(log raft.Storage, bootID uint64) (err error) {
	self := m.storage.peerID
	m.relays = relay.New(m.transport, m.config.relayOptions(self, bootID, m.tracker))
	m.raft.Node, err = raft.Start(raft.NodeOptions{
		Core: raft.Options{
			ID:              self,
			Seed:            uint64(self.Node) ^ self.Incarnation ^ bootID,
			Heartbeat:       m.config.Heartbeat,
			ElectionTimeout: m.config.ElectionTimeout,
			IgnoreHints:     m.config.NoFailureHints,
			CacheBytes:      4 << 20, // older entries are read from disk
			CacheEntries:    8192,
		},
		Engine: raft.EngineOptions{
			KeepEntries: max(m.config.LogRetention, 0),
			KeepBytes:   m.config.volumeLimits().LogRetained,
		},
		Storage:   m.metrics.Storage(log),
		Transport: m.relays,
		Machine:   m.storage.state,
		FastPath:  m.fastPath(),
		Events: raft.Events{
			Standing: m.onRoleChange, // soft state changes
			Slow:     m.onSlowWrite,
			Refused:  m.onLogWriteError,
			Snapshot: m.onSnapshotTransfer,
		},
	})
	return err
}

// advertisedRaft returns the advertised address of the Raft port.
func (n *node) advertisedRaft(listenAddr net.Addr) string {
	if n.config.AdvertiseRaft != "" {
		return n.config.AdvertiseRaft
	}
	for _, m := range n.config.InitialCluster {
		if m.Name == n.storage.id.Name {
			return m.Raft
		}
	}
	return dialableAddress(listenAddr.String())
}

// onCloneDetected logs that two processes are running as the same peer.
func (n *node) onCloneDetected(c tcp.Clone) {
	n.log.Error("two processes are running with copies of one data directory; rejected the newer one",
		slog.String("node", n.directory.Name(c.Peer)),
		slog.String("remote", c.Remote))
}

// onConnectionRejected stops the node if a peer rejected it as a clone. Otherwise the same voter
// could vote twice.
func (n *node) onConnectionRejected(r tcp.HandshakeError) {
	if r.Code == tcp.CodeClone {
		n.fail(fmt.Errorf("%w: %w", ErrClone, &r))
	}
}
