package rafttest

import (
	"errors"
	"strings"

	"github.com/lockd/lockd/raft"
)

// Workload is the application that runs on the cluster of a Sim.
type Workload interface {
	// Machine creates the state machine for a new node.
	Machine(n *Node) Machine
	// Begin is called once the initial nodes have started.
	Begin(s *Sim)
	// Answered returns the number of requests that have succeeded.
	Answered() int
	// Calm notifies the workload that fault injection has stopped.
	Calm()
	// Quiet drains the workload. It is first called when the workload should stop making requests,
	// and is then polled until it returns nil. A non-nil error describes the outstanding work,
	// which must eventually finish.
	Quiet() error
}

// Bootstrapper is implemented by a Workload that starts its cluster from an initial state on the
// first node, instead of from a configuration entry in the log.
type Bootstrapper interface {
	// Found bootstraps node n by durably storing its initial state, which includes config. It
	// returns the metadata of that state. The log starts after that position.
	Found(n *Node, config raft.Config) (raft.SnapshotMeta, error)
}

// registerWorkload is a Workload of clients that read and write registers.
type registerWorkload struct {
	params  Swarm
	clients []*client
}

// Machine implements Workload.
func (w *registerWorkload) Machine(n *Node) Machine {
	return newRegisters(n.World().Rand(), w.params.Flush)
}

// Begin implements Workload.
func (w *registerWorkload) Begin(s *Sim) {
	for range s.Swarm.Clients {
		c := &client{sim: s}
		w.clients = append(w.clients, c)
		c.scheduleRequest()
	}
}

// Answered implements Workload.
func (w *registerWorkload) Answered() int {
	n := 0
	for _, c := range w.clients {
		n += c.succeeded
	}
	return n
}

// Calm implements Workload.
func (w *registerWorkload) Calm() {}

// Quiet implements Workload.
func (w *registerWorkload) Quiet() error { return nil }

// client sends one request at a time, usually to the node that it expects to be the leader. It
// never retries a command, so the outcome of a request that times out is unknown.
type client struct {
	sim        *Sim
	leaderHint raft.PeerID
	seq        uint64 // sequence number of the request in flight
	succeeded  int
}

// scheduleRequest sends the next request after a random delay. Clients slow down once faults have
// stopped, so that a lagging peer can catch up even with a window of one small message.
func (c *client) scheduleRequest() {
	w, mean := c.sim.World, c.sim.Swarm.Think // mean delay between requests
	if c.sim.faultsStopped {
		mean = max(mean, 4*c.sim.Swarm.Heartbeat)
	}
	w.After(w.expDelay(mean), "client", c.sendRequest)
}

func (c *client) sendRequest() {
	s, w := c.sim, c.sim.World
	if s.clientsStopped {
		return
	}
	c.seq++
	seq := c.seq
	n := w.nodes[c.leaderHint]
	if n == nil || !n.Running() || w.chance(0.1) {
		n = s.nodes[w.rand.IntN(len(s.nodes))]
	}
	if !n.Running() {
		c.scheduleRequest()
		return
	}
	w.After(4*s.Swarm.Election, "client timeout", func() {
		if c.seq == seq {
			c.leaderHint = raft.PeerID{}
			c.seq++
			c.sendRequest()
		}
	})
	done := func(r *raft.Request) { c.handleResponse(seq, r.Err) }
	if w.chance(s.Swarm.Reads) {
		n.Read(func(r *raft.Request) {
			if r.Err == nil {
				w.coverage.hit(readEvent(n))
			}
			done(r)
		})
		return
	}
	s.lastCommandID++
	p := raft.Proposal{
		Data: registerCommand(w.rand.IntN(registerCount), s.lastCommandID, w.rand.IntN(s.Swarm.Padding+1)),
	}
	if w.chance(0.1) {
		p.Term = n.softState.Term
	}
	n.Propose(p, done)
}

// handleResponse records a result and, unless the request has timed out, schedules the next one.
func (c *client) handleResponse(seq uint64, err error) {
	var notLeader *raft.NotLeaderError
	switch {
	case err == nil:
		c.succeeded++
	case errors.As(err, &notLeader):
		c.leaderHint = notLeader.Leader
	default:
		c.sim.World.coverage.hit(errorEvent(err))
	}
	if seq == c.seq {
		c.seq++
		c.scheduleRequest()
	}
}

func readEvent(n *Node) string {
	if n.isLeader() {
		return coverReadOnLeader
	}
	return coverReadOnFollower
}

// expectedErrors lists the request errors that a large set of seeds must produce. A
// *raft.NotLeaderError is not counted.
var expectedErrors = []error{
	raft.ErrUnknown,
	raft.ErrTransferring,
	raft.ErrTermMismatch,
	raft.ErrNoState,
	raft.ErrDiskFull,
	raft.ErrResourceExhausted,
	raft.ErrConfigChanged,
	raft.ErrConfigPending,
	raft.ErrNotCaughtUp,
}

// errorEvent returns the Coverage key for a request error.
func errorEvent(err error) string {
	for _, target := range expectedErrors {
		if errors.Is(err, target) {
			return "refused: " + strings.TrimPrefix(target.Error(), "raft: ")
		}
	}
	return "refused: " + err.Error()
}
