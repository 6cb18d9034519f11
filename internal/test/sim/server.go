package sim

import (
	"time"

	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/lockd/locktable"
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
	up        bool

	inbox          []any
	drainScheduled bool // a call to drain is scheduled

	softState     raft.SoftState
	core          *leader.Core
	expiryMonitor *expiryMonitor
	lastApplied   raft.Position
	skipped       time.Duration // time spent paused that a leader must not count toward TTLs
	lastStep      time.Duration // virtual time of the last leader step
	nextStep      time.Duration // virtual time of the next leader step
	deferred      []*command    // waiting for the first entry of the leader's term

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

func (n *server) onStart() {
	n.boots++
	n.boot = n.boots
	n.up, n.nextStep, n.skipped = true, never, 0
	n.softState = raft.SoftState{}
	n.lastApplied = raft.Position{Index: n.replica.Mark().Index, Term: n.replica.Mark().Term}
	n.tracef("node %d starts at index %d", n.nodeIndex, n.lastApplied.Index)
	n.fillWithIdleConns()
	n.monitorQuorum()
}

// onStop discards the volatile state of the process and breaks its connections.
func (n *server) onStop() {
	n.tracef("node %d stops", n.nodeIndex)
	n.up, n.drainScheduled, n.inbox, n.deferred = false, false, nil, nil
	n.core, n.expiryMonitor = nil, nil
	for _, c := range n.clients {
		c.sever()
	}
	n.clientPort = newClientPort(n)
}

func (n *server) onResume(paused time.Duration) {
	n.skipped += max(0, paused-session.StallThreshold)
}

// activeTime returns the virtual time minus the pauses that a leader must not count toward TTLs.
func (n *server) activeTime() time.Duration { return n.now - n.skipped }

// receive queues msg for the server loop. A paused process handles it after resuming.
func (n *server) receive(msg any) {
	if !n.up {
		return
	}
	n.inbox = append(n.inbox, msg)
	if n.drainScheduled {
		return
	}
	n.drainScheduled = true
	n.node.After(n.between(0, 100*time.Microsecond), "server", n.drain)
}

// drain handles all queued messages.
func (n *server) drain() {
	n.drainScheduled = false
	for len(n.inbox) > 0 && n.err == nil && n.up {
		msg := n.inbox[0]
		n.inbox = n.inbox[1:]
		n.handle(msg)
	}
}

func (n *server) handle(msg any) {
	switch m := msg.(type) {
	case raft.SoftState:
		n.handleSoftState(m)
	case clientMessage:
		n.handleClientMessage(m)
	case forwardRequest:
		n.handleForwardRequest(m)
	case forwardResponse:
		n.handleForwardResponse(m)
	case digest:
		n.handleDigest(m)
	case digestResponse:
		n.handleDigestResponse(m)
	case disconnectReport:
		n.handleDisconnectReport(m)
	case roundResult:
		n.handleRoundResult(m)
	case func():
		m()
	}
}

// handleSoftState starts or ends a leadership in response to a change of Raft's state.
func (n *server) handleSoftState(s raft.SoftState) {
	n.softState = s
	isLeader := s.Role == raft.Leader
	if n.core != nil && (!isLeader || n.core.Term() != s.Term) {
		n.tracef("node %d is no longer the leader of term %d", n.nodeIndex, n.core.Term())
		n.core.End()
		n.core, n.expiryMonitor = nil, nil
	}
	if isLeader && n.core == nil {
		n.tracef("node %d becomes the leader of term %d", n.nodeIndex, s.Term)
		n.core = leader.NewCore(s.Term, n.node.Clock())
		n.expiryMonitor = n.oracle.newExpiryMonitor(n.nodeIndex)
		n.hit("leadership")
		n.scheduleStep(n.now)
	}
	n.retryWaiting()
	n.scheduleFlush()
}

// onApplied passes an applied entry to the leader core and then to the subscribed clients.
func (n *server) onApplied(a replica.Applied) {
	n.lastApplied = raft.Position{Index: a.Index, Term: a.Term}
	if n.core != nil {
		n.core.Applied(n.node.Clock(), a)
		switch {
		case n.core.Serving():
			for _, e := range a.Effects {
				if e.Kind == locktable.Opened {
					n.expiryMonitor.startSession(e.Session, n.activeTime())
				}
			}
		case a.Term == n.core.Term():
			n.scheduleStep(n.now)
		}
	}
	n.notifySubscribers(a)
	n.deliverHeld()
}

// onSnapshotInstalled is called after a snapshot has replaced the node's state.
func (n *server) onSnapshotInstalled() {
	n.hit("snapshot replaced the lock table")
	n.replica.View(func(t *locktable.Table) {
		index, term := t.Index()
		n.lastApplied = raft.Position{Index: raft.Index(index), Term: raft.Term(term)}
		n.oracle.checkState(n.nodeIndex, t)
	})
	n.closeSessionConns()
	n.deliverHeld()
}

// scheduleStep schedules a leader step at the given virtual time, unless an earlier step is already
// scheduled.
func (n *server) scheduleStep(at time.Duration) {
	at = max(at, n.now)
	if at >= n.nextStep {
		return
	}
	n.nextStep = at
	n.node.After(at-n.now, "leader step", func() {
		if n.nextStep == at {
			n.nextStep = never
			n.stepLeader()
		}
	})
}

// scheduleNextStep schedules a leader step as soon as minStepInterval allows.
func (n *server) scheduleNextStep() { n.scheduleStep(n.lastStep + minStepInterval) }

// stepLeader runs one iteration of the leader loop.
func (n *server) stepLeader() {
	core := n.core
	if core == nil {
		return
	}
	n.lastStep = n.now
	var d leader.Decision
	var canUpgrade bool
	now := n.node.Clock()
	n.replica.View(func(t *locktable.Table) {
		canUpgrade = t.Version() < locktable.MaxVersion
		d = core.Decide(now, n.lastApplied, t)
		if d.Started {
			for params := range t.LiveSessions() {
				n.expiryMonitor.startSession(params.Life, n.activeTime())
			}
		}
	})
	if d.Started {
		n.tracef("node %d starts serving term %d at index %d", n.nodeIndex, core.Term(), n.lastApplied.Index)
		n.startServing()
	}
	if d.Stall > 0 {
		n.hit("leader loop stalled")
	}
	if d.Round != 0 {
		n.startRound(core, d.Round)
	}
	n.routeKeepAliveResponses(d.Clock, d.Answers)
	for _, ref := range d.Expire {
		n.expiryMonitor.checkExpiry(ref, n.activeTime())
	}
	if d.StartExpiry {
		n.expire(core)
	}
	if len(d.Deserted) > 0 {
		n.hit("disconnected waiter expired")
		n.proposeInternal(core, &locktable.Expire{Term: uint64(core.Term()), Lives: d.Deserted, Waiters: true},
			func(error) {})
	}
	n.endBroken(d.Broken)
	if d.Tick {
		n.hit("tick")
		n.proposeInternal(core, &locktable.Tick{Term: uint64(core.Term())}, func(err error) {
			core.TickDone()
			if err == nil {
				n.scheduleStep(n.now)
			}
		})
	}
	if canUpgrade && n.chance(5) {
		n.hit("upgrade")
		n.proposeInternal(core,
			&locktable.Upgrade{Term: uint64(core.Term()), Version: 1 + uint64(n.rand.IntN(locktable.MaxVersion))},
			func(error) {})
	}
	if d.Unfit {
		n.hit("unfit leader")
		n.node.Transfer(raft.PeerID{})
	}
	n.scheduleStep(n.offset + n.node.When(now+d.Wait))
}

// roundResult is the result of a quorum round.
type roundResult struct {
	core   *leader.Core
	number uint64
	index  raft.Index
	err    error
}

func (n *server) startRound(core *leader.Core, number uint64) {
	n.stats.Rounds++
	for nodeIndex := range n.cluster.Nodes() {
		if n.simulation.isUp(nodeIndex) && n.serverAt(nodeIndex).core != nil &&
			n.serverAt(nodeIndex).core.Term() > core.Term() {
			n.hit("round started by a stale leader")
		}
	}
	n.node.Read(func(req *raft.Request) {
		n.receive(roundResult{core, number, req.At.Index, req.Err})
	})
}

// handleRoundResult reports a quorum round to the leader core that started it. The round counts as
// failed if the node is no longer the leader of that term, because another leader may have
// confirmed the read.
func (n *server) handleRoundResult(m roundResult) {
	if s := n.node.SoftState(); m.err == nil && (s.Role != raft.Leader || s.Term != m.core.Term()) {
		n.hit("round finished after leadership ended")
		m.err = errDeposed
	}
	m.core.RoundDone(m.number, m.index, m.err)
	if m.err == nil && n.core == m.core {
		n.scheduleNextStep()
	}
}

// expire proposes the expiry of the sessions that are due, one log entry at a time.
func (n *server) expire(core *leader.Core) {
	refs := core.NextExpireBatch()
	if len(refs) == 0 {
		return
	}
	n.proposeInternal(core, &locktable.Expire{Term: uint64(core.Term()), Lives: refs}, func(err error) {
		if err != nil {
			n.hit("expiry proposal failed")
		}
		core.ExpireDone(refs)
		n.expire(core)
	})
}

// proposeInternal proposes a command that the leader generated, after a random delay. The proposal
// is valid only in the term of core. The callback done runs only if that leadership has not ended.
func (n *server) proposeInternal(core *leader.Core, cmd locktable.Command, done func(error)) {
	data := locktable.Encode(cmd)
	n.node.After(n.between(0, n.config.maxProposeDelay), "internal proposal", func() {
		locktable.SetStamp(data, core.Stamp(n.node.Clock()))
		n.node.Propose(raft.Proposal{Term: core.Term(), Own: true, Data: data}, func(req *raft.Request) {
			err := req.Err
			n.receive(func() {
				if n.core == core {
					done(err)
				}
			})
		})
	})
}
