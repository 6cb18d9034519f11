package sim

import (
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// server models the parts of a node's process other than Raft and the state machine: the leader
// loop and the client port. Callbacks for applied entries run synchronously. Everything else runs
// in one loop that handles messages in arrival order.
type server struct {
	*simulation
	*stateMachine
	nodeIndex int // zero-based
	boot      int
	running   bool

	inbox          []any
	drainScheduled bool // a call to drain is scheduled

	softState     raft.SoftState
	core          *leader.Core
	expiryMonitor *expiryMonitor
	lastApplied   raft.Position
	// pausedTime is the total time for which the process was paused. A leader must not count it
	// toward TTLs.
	pausedTime       time.Duration
	lastStep         time.Duration // virtual time of the last leader step
	nextStep         time.Duration // virtual time of the next leader step
	deferredCommands []*command    // waiting for the first entry of the leader's term

	clientPort
}

// minStepInterval is the minimum time between leader steps that are triggered by keepalives and
// quorum rounds.
const minStepInterval = 10 * time.Millisecond

func newServer(m *stateMachine) *server {
	n := &server{simulation: m.sim, stateMachine: m, nodeIndex: int(m.node.ID().Node - 1), nextStep: never}
	n.clientPort = newClientPort(n)
	return n
}

func (srv *server) onStart() {
	srv.boots++
	srv.boot = srv.boots
	srv.running = true
	srv.nextStep = never
	srv.pausedTime = 0
	srv.softState = raft.SoftState{}
	srv.lastApplied = raft.Position{Index: srv.replica.Mark().Index, Term: srv.replica.Mark().Term}
	srv.tracef("node %d starts at index %d", srv.nodeIndex, srv.lastApplied.Index)
	srv.fillWithIdleConns()
	srv.monitorQuorum()
}

// onStop discards the volatile state of the process and breaks its connections.
func (srv *server) onStop() {
	srv.tracef("node %d stops", srv.nodeIndex)
	srv.running = false
	srv.drainScheduled = false
	srv.inbox = nil
	srv.deferredCommands = nil
	srv.core, srv.expiryMonitor = nil, nil
	for _, c := range srv.clients {
		c.sever()
	}
	srv.clientPort = newClientPort(srv)
}

func (srv *server) onResume(paused time.Duration) {
	srv.pausedTime += max(0, paused-session.StallThreshold)
}

// activeTime returns the virtual time minus the pauses that a leader must not count toward TTLs.
func (srv *server) activeTime() time.Duration { return srv.now - srv.pausedTime }

// receive queues msg for the server loop. A paused process handles it after resuming.
func (srv *server) receive(msg any) {
	if !srv.running {
		return
	}
	srv.inbox = append(srv.inbox, msg)
	if srv.drainScheduled {
		return
	}
	srv.drainScheduled = true
	srv.node.After(srv.randomDuration(0, 100*time.Microsecond), "server", srv.drain)
}

// drain handles all queued messages.
func (srv *server) drain() {
	srv.drainScheduled = false
	for len(srv.inbox) > 0 && srv.err == nil && srv.running {
		msg := srv.inbox[0]
		srv.inbox = srv.inbox[1:]
		srv.handle(msg)
	}
}

func (srv *server) handle(msg any) {
	switch m := msg.(type) {
	case raft.SoftState:
		srv.handleSoftState(m)
	case clientMessage:
		srv.handleClientMessage(m)
	case forwardRequest:
		srv.handleForwardRequest(m)
	case forwardResponse:
		srv.handleForwardResponse(m)
	case digest:
		srv.handleDigest(m)
	case digestResponse:
		srv.handleDigestResponse(m)
	case disconnectReport:
		srv.handleDisconnectReport(m)
	case roundResult:
		srv.handleRoundResult(m)
	case func():
		m()
	}
}

// leaderStatus returns what the node tells its clients about the leader.
func (srv *server) leaderStatus() clientcore.LeaderStatus {
	s := srv.softState
	return clientcore.LeaderStatus{IsLeader: s.Role == raft.Leader, NoLeader: s.Leader == raft.PeerID{}}
}

// handleSoftState starts or ends a leadership in response to a change of Raft's state.
func (srv *server) handleSoftState(s raft.SoftState) {
	before := srv.leaderStatus()
	srv.softState = s
	if status := srv.leaderStatus(); status != before {
		for _, c := range srv.clients {
			c.sendToClient(status)
		}
	}
	isLeader := s.Role == raft.Leader
	if srv.core != nil && (!isLeader || srv.core.Term() != s.Term) {
		srv.tracef("node %d is no longer the leader of term %d", srv.nodeIndex, srv.core.Term())
		srv.stalls.leaderChanges = append(srv.stalls.leaderChanges, srv.now)
		srv.core.End()
		srv.core, srv.expiryMonitor = nil, nil
	}
	if isLeader && srv.core == nil {
		srv.tracef("node %d becomes the leader of term %d", srv.nodeIndex, s.Term)
		srv.core = leader.NewCore(s.Term, srv.node.Clock())
		srv.expiryMonitor = srv.oracle.newExpiryMonitor(srv.nodeIndex)
		srv.countEvent("leadership")
		srv.scheduleStep(srv.now)
	}
	srv.retryWaiting()
	srv.scheduleFlush()
}

// onApplied passes an applied entry to the leader core and then to the subscribed clients.
func (srv *server) onApplied(a replica.Applied) {
	srv.lastApplied = raft.Position{Index: a.Index, Term: a.Term}
	if srv.core != nil {
		srv.core.Applied(srv.node.Clock(), a)
		switch {
		case srv.core.Serving():
			for _, e := range a.Effects {
				if e.Kind == locktable.Opened {
					srv.expiryMonitor.startSession(e.Session, srv.activeTime())
				}
			}
		case a.Term == srv.core.Term():
			srv.scheduleStep(srv.now)
		}
	}
	srv.notifySubscribers(a)
	srv.deliverHeld()
}

// onSnapshotInstalled is called after a snapshot has replaced the node's state.
func (srv *server) onSnapshotInstalled() {
	srv.countEvent("snapshot replaced the lock table")
	srv.replica.View(func(t *locktable.Table) {
		index, term := t.Index()
		srv.lastApplied = raft.Position{Index: raft.Index(index), Term: raft.Term(term)}
		srv.oracle.checkState(srv.nodeIndex, t)
	})
	srv.closeSessionConns()
	srv.deliverHeld()
}

// scheduleStep schedules a leader step at the given virtual time, unless an earlier step is already
// scheduled.
func (srv *server) scheduleStep(at time.Duration) {
	at = max(at, srv.now)
	if at >= srv.nextStep {
		return
	}
	srv.nextStep = at
	srv.node.After(at-srv.now, "leader step", func() {
		if srv.nextStep == at {
			srv.nextStep = never
			srv.stepLeader()
		}
	})
}

// scheduleNextStep schedules a leader step as soon as minStepInterval allows.
func (srv *server) scheduleNextStep() { srv.scheduleStep(srv.lastStep + minStepInterval) }

// stepLeader runs one iteration of the leader loop.
func (srv *server) stepLeader() {
	core := srv.core
	if core == nil {
		return
	}
	srv.lastStep = srv.now
	var d leader.Decision
	now := srv.node.Clock()
	srv.replica.View(func(t *locktable.Table) {
		d = core.Decide(now, srv.lastApplied, t)
		if d.Started {
			for params := range t.LiveSessions() {
				srv.expiryMonitor.startSession(params.Life, srv.activeTime())
			}
		}
	})
	if d.Started {
		srv.tracef("node %d starts serving term %d at index %d", srv.nodeIndex, core.Term(), srv.lastApplied.Index)
		srv.startServing()
		srv.upgradeLater(core)
	}
	if d.Stall > 0 {
		srv.countEvent("leader loop stalled")
	}
	if d.Round != 0 {
		srv.startRound(core, d.Round)
	}
	srv.routeKeepAliveResponses(d.Clock, d.Answers)
	for _, ref := range d.Expire {
		srv.expiryMonitor.checkExpiry(ref, srv.activeTime())
	}
	if d.StartExpiry {
		srv.expire(core)
	}
	if len(d.Deserted) > 0 {
		srv.countEvent("disconnected waiter expired")
		srv.proposeInternal(core, &locktable.Expire{Term: uint64(core.Term()), Lives: d.Deserted, Waiters: true},
			func(error) {})
	}
	srv.endBroken(d.Broken)
	if d.Tick {
		srv.countEvent("tick")
		srv.proposeInternal(core, &locktable.Tick{Term: uint64(core.Term())}, func(err error) {
			core.TickDone()
			if err == nil {
				srv.scheduleStep(srv.now)
			}
		})
	}
	if d.Unfit {
		srv.countEvent("unfit leader")
		srv.node.Transfer(raft.PeerID{})
	}
	srv.scheduleStep(srv.clusterStartTime + srv.node.WorldTimeAt(now+d.Wait))
}

// roundResult is the result of a quorum round, in which the leader confirms with a quorum that it
// is still the leader.
type roundResult struct {
	core   *leader.Core
	number uint64
	index  raft.Index
	err    error
}

func (srv *server) startRound(core *leader.Core, number uint64) {
	srv.stats.Rounds++
	for nodeIndex := range srv.cluster.Nodes() {
		if srv.isUp(nodeIndex) && srv.serverAt(nodeIndex).core != nil &&
			srv.serverAt(nodeIndex).core.Term() > core.Term() {
			srv.countEvent("round started by a stale leader")
		}
	}
	srv.node.Read(func(req *raft.Request) {
		srv.receive(roundResult{core, number, req.At.Index, req.Err})
	})
}

// handleRoundResult reports a quorum round to the leader core that started it. The round counts as
// failed if the node is no longer the leader of that term, because another leader may have
// confirmed the read.
func (srv *server) handleRoundResult(m roundResult) {
	if s := srv.node.SoftState(); m.err == nil && (s.Role != raft.Leader || s.Term != m.core.Term()) {
		srv.countEvent("round finished after leadership ended")
		m.err = errDeposed
	}
	m.core.RoundDone(m.number, m.index, m.err)
	if m.err == nil && srv.core == m.core {
		srv.scheduleNextStep()
	}
}

// expire proposes the expiry of the sessions that are due, one log entry at a time.
func (srv *server) expire(core *leader.Core) {
	refs := core.NextExpireBatch()
	if len(refs) == 0 {
		return
	}
	srv.proposeInternal(core, &locktable.Expire{Term: uint64(core.Term()), Lives: refs}, func(err error) {
		if err != nil {
			srv.countEvent("expiry proposal failed")
		}
		core.ExpireDone(refs)
		srv.expire(core)
	})
}

// upgradeLater raises the cluster version after the configured delay, if the node is then still the
// leader.
func (srv *server) upgradeLater(core *leader.Core) {
	srv.node.After(srv.config.upgradeDelay, "upgrade", func() {
		if srv.core == core && srv.oracle.table.Version() < locktable.MaxVersion {
			cmd := &locktable.Upgrade{Term: uint64(core.Term()), Version: locktable.MaxVersion}
			srv.proposeInternal(core, cmd, func(error) {})
		}
	})
}

// proposeInternal proposes a command that the leader generated, after a random delay. The proposal
// is valid only in the term of core. The callback done runs only if that leadership has not ended.
func (srv *server) proposeInternal(core *leader.Core, cmd locktable.Command, done func(error)) {
	data := locktable.Encode(cmd)
	srv.node.After(srv.randomDuration(0, srv.config.maxProposeDelay), "internal proposal", func() {
		locktable.SetStamp(data, core.Stamp(srv.node.Clock()))
		srv.node.Propose(raft.Proposal{Term: core.Term(), Own: true, Data: data}, func(req *raft.Request) {
			err := req.Err
			srv.receive(func() {
				if srv.core == core {
					done(err)
				}
			})
		})
	})
}
