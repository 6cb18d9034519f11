package sim

import (
	"errors"
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/rafttest"
	"github.com/lockd/lockd/session"
)

// simulation is a single run. It connects the clients and the oracle to a simulated Raft cluster.
// It serves as that cluster's rafttest.Workload, and as the rafttest.Timeline that adds this
// package's events to those of Raft.
type simulation struct {
	*environment
	config      options
	raftOptions rafttest.Swarm

	cluster   *rafttest.Sim
	machines  map[raft.PeerID]*stateMachine
	responses int // responses to client requests and keepalives
	boots     int // number of node processes started

	generation       int           // number of restores
	clusterStartTime time.Duration // virtual time at which the current cluster started
	backup           *backup
	// embargo is the period after a restore in which no locks are granted. A negative value selects
	// the default.
	embargo time.Duration

	stalls stallMonitor

	phase          int           // current phase of the final checks
	phaseStart     time.Duration // when that phase started
	killedSessions []session.Ref
}

var (
	_ rafttest.Workload     = (*simulation)(nil)
	_ rafttest.Timeline     = (*simulation)(nil)
	_ rafttest.Bootstrapper = (*simulation)(nil)
)

// Machine implements rafttest.Workload.
func (s *simulation) Machine(n *rafttest.Node) rafttest.Machine {
	m := newStateMachine(s, n)
	s.machines[n.ID()] = m
	return m
}

// Begin implements rafttest.Workload.
func (s *simulation) Begin(cluster *rafttest.Sim) {
	s.cluster = cluster
	if s.generation > 0 {
		return
	}
	for i := range cluster.Nodes() {
		s.endpoints = append(s.endpoints, &endpoint{s, i})
	}
	s.startClients()
	s.scheduleFaults()
	if s.config.onlyDiskStalls {
		s.scheduleDiskStalls()
	}
	if s.opts.keyRate > 0 {
		s.breakOrphanedKeys()
	}
	s.repeat(s.config.backupInterval, s.saveBackup)
}

// Next implements rafttest.Timeline.
func (s *simulation) Next() (at time.Duration, ok bool) {
	at, ok = s.nextEventTime()
	return at - s.clusterStartTime, ok
}

// Advance implements rafttest.Timeline.
func (s *simulation) Advance(now time.Duration) { s.advance(now + s.clusterStartTime) }

// Answered implements rafttest.Workload.
func (s *simulation) Answered() int { return s.responses }

// Step implements rafttest.Timeline.
func (s *simulation) Step() error {
	s.step()
	return s.err
}

// serverAt returns the current server of the given node.
func (s *simulation) serverAt(nodeIndex int) *server {
	return s.machines[s.cluster.Nodes()[nodeIndex].ID()].server
}

// isUp reports whether the given node is running. No node runs between the loss of a cluster and
// its restore.
func (s *simulation) isUp(nodeIndex int) bool {
	m := s.machines[s.cluster.Nodes()[nodeIndex].ID()]
	return m != nil && m.server.running
}

// endpoint is the address of a node as clients see it. It stays the same when the node is replaced
// by one with a new node ID.
type endpoint struct {
	sim       *simulation
	nodeIndex int
}

func (e *endpoint) String() string { return fmt.Sprintf("node %d", e.nodeIndex) }

// isAccepting reports whether the endpoint accepts client connections.
func (e *endpoint) isAccepting() bool {
	return e.sim.isUp(e.nodeIndex) && !e.sim.isSaturated(e.nodeIndex)
}

func (e *endpoint) leaderStatus() clientcore.LeaderStatus {
	return e.sim.serverAt(e.nodeIndex).leaderStatus()
}

// accept registers a new client connection with the node.
func (e *endpoint) accept(c *conn) {
	n := e.sim.serverAt(e.nodeIndex)
	client := &clientConn{conn: c}
	n.clients = append(n.clients, client)
	n.byConn[c] = client
}

// receive passes a client's message to the node. The message is a clientcore.Message, a
// *sessionlessRequest, or nil if the connection has closed.
func (e *endpoint) receive(c *conn, msg any) {
	if e.sim.isUp(e.nodeIndex) {
		e.sim.serverAt(e.nodeIndex).receive(clientMessage{c, msg})
	}
}

// send sends msg to another node. The message may be dropped, duplicated or delayed, and therefore
// reordered.
func (srv *server) send(to int, msg any) {
	copies := 1
	if !srv.faultsEnded {
		switch {
		case srv.chance(srv.config.dropRate):
			srv.countEvent("service message dropped")
			return
		case srv.chance(srv.config.duplicateRate):
			srv.countEvent("service message duplicated")
			copies = 2
		}
	}
	from := srv.nodeIndex
	generation := srv.generation
	source := connID{srv.nodeIndex, srv.boot}
	for range copies {
		srv.runAfter(srv.randomLatency(), func() {
			if srv.generation != generation {
				return // messages from the cluster before a restore are rejected
			}
			// A partition drops only the messages that arrive while it lasts, so a delayed message
			// may survive it.
			switch {
			case from != to && !srv.cluster.World.Network().Reaches(raft.NodeID(from+1), raft.NodeID(to+1)):
				srv.countEvent("service message dropped by a partition")
			case !srv.serverAt(to).admitPeerMessage(source, msg):
				srv.countEvent("peer connection rejected")
			default:
				srv.serverAt(to).receive(msg)
			}
		})
	}
}

// randomLatency returns a random delay for a message between nodes.
func (srv *server) randomLatency() time.Duration {
	if !srv.faultsEnded && srv.chance(srv.config.lateRate) {
		srv.countEvent("service message delayed")
		return srv.randomDuration(0, srv.opts.maxStall)
	}
	return srv.randomDuration(50*time.Microsecond, srv.config.maxPeerLatency)
}

// Calm implements rafttest.Workload. It is called when the last fault has ended.
func (s *simulation) Calm() {
	s.faultsEnded = true
	s.tracef("faults end")
	// Reduce the load, so that a lagging peer can catch up even if its replication window is one
	// small message.
	s.opts.maxThinkTime = max(s.opts.maxThinkTime, 8*s.raftOptions.Heartbeat)
	s.opts.maxHoldTime = min(s.opts.maxHoldTime, 2*time.Second)
	s.restartClients()
}

// Phases of the final checks, which run after the faults end.
const (
	phaseSettle   = iota // delayed messages arrive and broken connections are detected
	phaseProgress        // every worker must acquire a lock
	phaseDrain           // no new calls start; all calls must finish and all locks be released
	// In phaseExpire, half of the clients are killed. Their sessions must expire in time, and no
	// other session may expire.
	phaseExpire
)

// Quiet implements rafttest.Workload. It advances through the final checks and returns nil once all
// of them have passed.
func (s *simulation) Quiet() error {
	o := &s.opts
	switch s.phase {
	case phaseSettle:
		if s.phaseStart == 0 {
			s.phaseStart = s.now
			s.oracle.settledAt = s.now + o.maxStall + o.maxDetectDelay + 4*o.ttl
		}
		if s.now < s.oracle.settledAt+5*time.Second {
			return errors.New("settling")
		}
		s.phase = phaseProgress
	case phaseProgress:
		if worker := s.starvedWorker(); worker != "" {
			return fmt.Errorf("%s has not acquired a lock", worker)
		}
		s.oracle.windingDown = true
		s.phase = phaseDrain
	case phaseDrain:
		if outstanding := s.outstandingWork(); outstanding != "" {
			return errors.New(outstanding)
		}
		s.killedSessions = s.killHalf()
		s.phaseStart = s.now
		s.phase = phaseExpire
	case phaseExpire:
		return s.checkExpired()
	}
	return errors.New("starting the next phase")
}

// checkExpired checks that the sessions of the killed clients have expired in time. It returns an
// error until the deadline has passed.
func (s *simulation) checkExpired() error {
	o := &s.opts
	// The expiry guarantee allows one second for message delays. Simulated delays can be longer, so
	// add them to the bound.
	bound := o.ttl + o.ttl/50 + time.Second + digestInterval + 6*s.config.maxPeerLatency +
		400*s.raftOptions.Heartbeat/20
	if s.now < s.phaseStart+bound {
		return errors.New("waiting for the sessions of killed clients to expire")
	}
	for _, ref := range s.killedSessions {
		if !s.oracle.hasEnded(ref) {
			s.fail("session %v did not expire in time", ref)
			return s.err
		}
	}
	return nil
}
