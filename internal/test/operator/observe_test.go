package operator

import (
	"errors"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/lockd"
)

// observePeriod is shorter than autopilot's period, so each of its changes is seen separately.
const observePeriod = 333 * time.Millisecond

// view is the configuration of the cluster as its leader reports it.
type view struct {
	cluster string
	term    uint64
	commit  uint64
	nodes   []lockd.NodeState
	leader  *machine // It is nil if no reachable machine is the leader now.
}

func (v view) find(id string) (lockd.NodeState, bool) {
	if i := slices.IndexFunc(v.nodes, func(n lockd.NodeState) bool { return n.ID == id }); i >= 0 {
		return v.nodes[i], true
	}
	return lockd.NodeState{}, false
}

func (w *world) isMember(m *machine) bool {
	_, ok := w.view.find(m.disk.id)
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

// sleep lets fake time pass and observes the cluster meanwhile.
func (w *world) sleep(d time.Duration) {
	for ; d > 0; d -= observePeriod {
		time.Sleep(min(d, observePeriod))
		synctest.Wait()
		w.observe()
	}
}

// await runs a blocking call and observes the cluster meanwhile. The call must not change w.
func (w *world) await(call func()) {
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
			w.observe()
		}
	}
}

// observe updates the status of every node and checks any change of the configuration.
func (w *world) observe() {
	for _, m := range w.running() {
		if exited, err := m.node.Exited(); exited {
			w.handleExit(m, err)
		} else {
			w.readStatus(m)
		}
	}
	w.view.leader = nil
	for _, m := range w.running() {
		if w.isLeader(m) {
			w.observeLeader(m)
		}
	}
	for _, m := range w.running() {
		if w.view.leader != nil && m.status.Cluster == w.view.cluster && m.status.Applied >= w.view.commit {
			m.disk.acked = len(w.acked)
		}
	}
}

func (w *world) readStatus(m *machine) {
	m.status, _ = m.node.Status(w.t.Context()) // The status is empty while the node starts or exits.
	if m.status.ID == "" {
		return
	}
	m.disk.id = m.status.ID
	self, member := view{nodes: m.status.Nodes}.find(m.disk.id)
	m.disk.admitted = m.disk.admitted || member
	m.disk.soleVoter = self.Voter && len(votersOf(m.status.Nodes)) == 1
	if !m.isolated {
		w.lastHealthy[m.disk.id] = time.Now()
	}
}

// isLeader reports whether a machine is the latest leader of the operator's cluster.
func (w *world) isLeader(m *machine) bool {
	s := m.status
	return s.Role == "leader" && !m.isolated && m.disk.generation == w.generation && s.Term >= w.view.term &&
		(w.view.cluster == "" || s.Cluster == w.view.cluster)
}

func (w *world) observeLeader(m *machine) {
	// A joint configuration lasts one round trip, and the status does not mark it. Read past it.
	for last := describe(w.view.nodes); last != describe(m.status.Nodes); w.readStatus(m) {
		last = describe(m.status.Nodes)
		time.Sleep(5*w.latency + time.Microsecond)
		synctest.Wait()
	}
	if !w.isLeader(m) {
		return
	}
	s, before := m.status, w.view
	w.view = view{cluster: s.Cluster, term: s.Term, commit: max(before.commit, s.Commit), nodes: s.Nodes, leader: m}
	if describe(before.nodes) != describe(s.Nodes) {
		w.trace("    leader %s has members %s", m, describe(s.Nodes))
		w.checkAutopilot(before, w.view)
	}
}

// handleExit handles a node that exited by itself. Only the released manual has flags with which a
// wiped node may exit. The operator then follows the error's advice and uses --join.
func (w *world) handleExit(m *machine, err error) {
	w.trace("%s exited: %v", m, err)
	m.node = nil
	w.touch(m)
	if !w.released || !errors.Is(err, lockd.ErrWiped) {
		w.fail("unexpected exit", "%s: %v", m, err)
		w.t.FailNow()
	}
	if !m.retired {
		m.disk = w.newDisk(false)
		w.configure(m, false)
	}
}
