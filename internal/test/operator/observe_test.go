//go:build unix

package operator

import (
	"errors"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/raft"
)

// observePeriod is shorter than autopilot's period, so each of its changes is seen separately.
const observePeriod = 333 * time.Millisecond

// clusterView is the configuration of the cluster as its leader reports it.
type clusterView struct {
	cluster string
	term    uint64
	commit  uint64
	nodes   []lockd.NodeState
	leader  *machine // It is nil if no reachable machine is the leader now.
}

func (v clusterView) find(id string) (lockd.NodeState, bool) {
	if i := slices.IndexFunc(v.nodes, func(n lockd.NodeState) bool { return n.ID == id }); i >= 0 {
		return v.nodes[i], true
	}
	return lockd.NodeState{}, false
}

func (h *harness) isMember(m *machine) bool {
	_, ok := h.view.find(m.disk.id)
	return ok
}

func votersOf(nodes []lockd.NodeState) []lockd.NodeState {
	return slices.DeleteFunc(slices.Clone(nodes), func(n lockd.NodeState) bool { return !n.Voter })
}

func shortID(id string) string { return id[max(0, len(id)-4):] }

// describe formats a configuration. Learners are in parentheses.
func describe(nodes []lockd.NodeState) string {
	var list []string
	for _, n := range nodes {
		text := strings.TrimSuffix(strings.TrimPrefix(n.Raft, subnet), ":7401") + "/" + shortID(n.ID)
		if !n.Voter {
			text = "(" + text + ")"
		}
		list = append(list, text)
	}
	slices.Sort(list)
	return strings.Join(list, " ")
}

// sleep advances fake time by d while observing the cluster.
func (h *harness) sleep(d time.Duration) {
	for ; d > 0; d -= observePeriod {
		time.Sleep(min(d, observePeriod))
		synctest.Wait()
		h.observe()
	}
}

// sleepUntil sleeps until done returns true, but at most for d. It returns the last result of done.
func (h *harness) sleepUntil(d time.Duration, done func() bool) bool {
	for deadline := time.Now().Add(d); !done(); h.sleep(observePeriod) {
		if time.Now().After(deadline) {
			return false
		}
	}
	return true
}

// await runs a blocking call while observing the cluster. The call must not modify h.
func (h *harness) await(call func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		call()
	}()
	tick := time.NewTicker(observePeriod)
	defer tick.Stop()
	for {
		select {
		case <-done:
			return
		case <-tick.C:
			synctest.Wait()
			h.observe()
		}
	}
}

// observe updates the status of every node and checks any change of the configuration.
func (h *harness) observe() {
	for _, m := range h.machines {
		if !m.restartAt.IsZero() && time.Now().After(m.restartAt) {
			h.launch(m)
		}
	}
	for _, m := range h.running() {
		if m.node.Exited() {
			h.handleExit(m, m.node.Wait(time.Second))
		} else {
			h.readStatus(m)
		}
	}
	h.view.leader = nil
	for _, m := range h.running() {
		if h.isLeader(m) {
			h.observeLeader(m)
		}
	}
	for _, m := range h.running() {
		if h.view.leader != nil && m.status.Cluster == h.view.cluster && m.status.Applied >= h.view.commit {
			m.disk.ackedCount = len(h.ackedLeases)
		}
	}
}

func (h *harness) readStatus(m *machine) {
	m.status, _ = m.node.Status(h.t.Context()) // The status is empty while the node starts or exits.
	if m.status.ID == "" {
		return
	}
	if m.disk.exitErr != nil && m.status.Term > 0 {
		h.fail("exit forgotten", "%s is running again after this error: %v", m, m.disk.exitErr)
	}
	m.disk.id, m.disk.members = m.status.ID, m.status.Nodes
	self, member := clusterView{nodes: m.status.Nodes}.find(m.disk.id)
	if !m.disk.wasMember {
		m.disk.original = self.Voter
	}
	m.disk.wasMember, m.invited = m.disk.wasMember || member, m.invited && !member
	m.disk.soleVoter = self.Voter && len(votersOf(m.status.Nodes)) == 1
	if !m.isolated {
		h.lastHealthy[m.disk.id] = time.Now()
	}
}

// isLeader reports whether a machine is the latest leader of the operator's cluster.
func (h *harness) isLeader(m *machine) bool {
	s := m.status
	return s.Role == "leader" && !m.isolated && m.disk.generation == h.generation && s.Term >= h.view.term &&
		(h.view.cluster == "" || s.Cluster == h.view.cluster)
}

func (h *harness) observeLeader(m *machine) {
	// A joint configuration lasts one round trip and is not marked in the status, so poll until the
	// configuration is stable.
	for last := describe(h.view.nodes); last != describe(m.status.Nodes); h.readStatus(m) {
		last = describe(m.status.Nodes)
		time.Sleep(5*h.latency + time.Microsecond)
		synctest.Wait()
	}
	if !h.isLeader(m) {
		return
	}
	s, before := m.status, h.view
	h.view = clusterView{
		cluster: s.Cluster,
		term:    s.Term,
		commit:  max(before.commit, s.Commit),
		nodes:   s.Nodes,
		leader:  m,
	}
	if describe(before.nodes) != describe(s.Nodes) {
		h.trace("    leader %s has members %s", m, describe(s.Nodes))
		h.checkAutopilot(before, h.view)
	}
}

// handleExit handles a node that exited by itself. Like systemd, observe restarts it later.
func (h *harness) handleExit(m *machine, err error) {
	m.node, m.restartAt = nil, time.Now().Add(restartDelay)
	h.markChanged(m)
	h.recordExit(m, err)
}

// recordExit checks the error with which a node exited. An error is expected only of a node with a
// reverted disk. The operator follows the advice in the error message when settle is called.
//
// After a restore, a node on a new disk also exits if it finds a node with a conflicting list
// before it is invited. The operator does nothing, so the node must join after its restart.
func (h *harness) recordExit(m *machine, err error) {
	h.trace("%s exited: %v", m, err)
	switch {
	case m.disk.exitErr != nil:
	case m.invited && h.hasConflictingList(m) && strings.Contains(err.Error(), "initial cluster"):
	case m.disk.reverted && errors.Is(err, raft.ErrLogLost):
		m.disk.exitErr = err
	default:
		h.fail("unexpected exit", "%s: %v", m, err)
		h.t.FailNow()
	}
}
