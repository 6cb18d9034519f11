package bootstrap

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

const (
	// monitorInterval is the time between a Monitor's checks while it has something to check.
	monitorInterval = 500 * time.Millisecond
	// conflictStopPeriod applies to a node that created a cluster because it was started with
	// neither seeds nor an initial cluster list. If the node detects a conflicting cluster within
	// this period after its start, it stops. After the period, the node may have important data, so
	// it only reports the conflict.
	conflictStopPeriod = time.Minute
)

// A Monitor completes the bootstrap after Raft has started. It requests admission for a new node,
// invites the former members of a restored cluster, and detects a conflicting cluster.
type Monitor struct {
	finder      *Finder
	participant *Participant
	transport   *tcp.Transport
	self        raft.PeerID
	cluster     [16]byte
	// stopOnConflictUntil is the end of conflictStopPeriod, or zero if that period does not apply.
	stopOnConflictUntil time.Time
	log                 *slog.Logger

	mu                  sync.Mutex // guards the fields below
	rejection, conflict error
	formerConflicts     map[string]error // by the Raft address of the former member
}

func (b *bootstrap) newMonitor(p *raftPort) *Monitor {
	return &Monitor{
		finder: b.Finder, participant: b.Participant, transport: p.transport, self: b.identity.Peer(),
		cluster: b.identity.Cluster(), log: b.Logger, formerConflicts: map[string]error{},
	}
}

// Run runs the monitor until ctx is done. It returns an error that wraps ErrWiped if the node must
// stop because it has created a second cluster by accident.
func (m *Monitor) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var isInviting atomic.Bool
	isInviting.Store(true)
	wg.Go(func() {
		m.inviteFormerMembers(ctx)
		isInviting.Store(false)
	})
	for {
		next := time.Now().Add(monitorInterval)
		rejection, conflict := m.requestAdmission(ctx), m.finder.findConflict(ctx, m.transport, m.self, m.cluster)
		if ctx.Err() != nil {
			return nil
		}
		if conflict != nil && time.Now().Before(m.stopOnConflictUntil) {
			return m.participant.requireJoin(conflict)
		}
		if m.record(&m.rejection, rejection) {
			m.log.Error("the leader has not admitted this node", slog.Any("error", rejection))
		}
		conflict = cmp.Or(conflict, m.formerConflict())
		if m.record(&m.conflict, conflict) {
			m.log.Error("two clusters may grant the same locks", slog.Any("error", conflict))
		}
		if !sleep.For(ctx, time.Until(next)) {
			return nil
		}
		if rejection != nil || conflict != nil || isInviting.Load() || m.participant.needsAdmission() ||
			len(m.finder.recentCallers()) > 0 {
			continue
		}
		select {
		case <-m.finder.called: // only a caller can reveal a conflict from now on
		case <-ctx.Done():
			return nil
		}
	}
}

// record stores err in *field. It reports whether err is not nil and differs from the previous
// value.
func (m *Monitor) record(field *error, err error) bool {
	m.mu.Lock()
	previous := *field
	*field = err
	m.mu.Unlock()
	return err != nil && (previous == nil || previous.Error() != err.Error())
}

// Rejection returns the error with which the leader rejected the latest admission request, or nil.
func (m *Monitor) Rejection() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.rejection
}

// Conflict returns an error if another cluster has a leader, and either expects a member at this
// node's address or contains a former member of this cluster. Clients may then reach both.
func (m *Monitor) Conflict() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.conflict
}

// requestAdmission sends one request for admission if this node has never been a member.
func (m *Monitor) requestAdmission(ctx context.Context) error {
	if !m.participant.needsAdmission() {
		return nil
	}
	for _, leader := range m.finder.survey(ctx, m.transport, m.self).leaders() {
		if leader.Cluster != m.cluster {
			continue
		}
		if err := m.finder.joinEncryptedGossip(ctx, leader); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, peers.RequestTimeout)
		defer cancel()
		if _, err := peers.Call(ctx, m.transport, leader.address, peers.Request{Join: true}); err != nil {
			return err
		}
		return m.Rejection() // a busy leader accepts the request without checking it
	}
	return nil
}
