package rolling

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// A successorFunc prepares the empty node that replaces a dead one.
type successorFunc func(f *fleet, deadNode *machine, survivors []*machine) *machine

// reuseMachine reuses the dead node's machine and flags, with an empty data directory.
func reuseMachine(f *fleet, deadNode *machine, _ []*machine) *machine {
	if err := os.RemoveAll(deadNode.dir); err != nil {
		f.t.Fatal(err)
	}
	return deadNode
}

// extendInitialCluster adds a machine whose --initial-cluster consists of the original list plus
// the new machine.
func extendInitialCluster(f *fleet, deadNode *machine, _ []*machine) *machine {
	m := f.add("n4")
	list := deadNode.flags[slices.Index(deadNode.flags, "--initial-cluster")+1]
	m.flags = append(m.flags, "--initial-cluster", list+","+m.name+"="+m.address("7401"))
	return m
}

// joinRaftAddress adds a machine whose only seed is the Raft address of a follower.
func joinRaftAddress(f *fleet, _ *machine, survivors []*machine) *machine {
	m := f.add("n4")
	m.flags = append(m.flags, "--join", f.follower(survivors).address("7401"), "--listen-gossip", m.address("7402"))
	return m
}

// TestReplaceDeadNode kills and replaces a node under load, in a cluster that was created with
// --initial-cluster. No request may fail, the locks that are held throughout must keep their
// sessions and tokens, and the surviving nodes must not restart.
func TestReplaceDeadNode(t *testing.T) {
	tier.System(t)
	if soakRounds(t) == 0 {
		t.Skip("each new node is a learner for ten seconds; run make soak SUITE=rolling")
	}
	for role, victim := range map[string]func(*fleet, []*machine) *machine{
		"follower": (*fleet).follower, "leader": (*fleet).leader,
	} {
		for kind, successor := range map[string]successorFunc{
			"same-flags": reuseMachine, "extended-list": extendInitialCluster, "join": joinRaftAddress,
		} {
			t.Run(role+"/"+kind, func(t *testing.T) {
				t.Parallel()
				f := newFleet(t, 3, false)
				f.bootstrap()
				mf := &mixedFleet{fleet: f, load: startLoad(t, clientAddrs(f.machines))}
				replacement{victim, successor}.run(mf)
				t.Logf("%d requests", mf.load.finish())
			})
		}
	}
}

// A replacement selects the node to kill and prepares its successor.
type replacement struct {
	victim    func(*fleet, []*machine) *machine
	successor successorFunc
}

// run replaces one of three nodes and makes the new node the leader. It drops the dead machine from
// the fleet.
func (r replacement) run(mf *mixedFleet) {
	mf.t.Helper()
	mf.load.awaitProgress()
	deadNode := r.victim(mf.fleet, mf.machines)
	survivors := slices.DeleteFunc(slices.Clone(mf.machines), func(m *machine) bool { return m == deadNode })
	before := mf.processes(survivors)
	deadNode.Kill()
	mf.load.awaitProgress()

	newNode := r.successor(mf.fleet, deadNode, survivors)
	mf.machines = append(slices.Clone(survivors), newNode)
	started := time.Now()
	mf.start(newNode)
	mf.awaitReady(newNode)
	mf.awaitPromotion(newNode)
	mf.t.Logf("%s became a voter %v after it was started",
		newNode.name, time.Since(started).Round(100*time.Millisecond))
	mf.load.awaitProgress()
	if newNode.name != deadNode.name {
		mf.must(mf.run("cluster", "remove", deadNode.name, "--http", survivors[0].httpAddr()))
	}
	mf.awaitHealthyVoters()
	mf.transferLeadership(newNode)
	mf.awaitHealthyVoters()

	if after := mf.processes(survivors); !slices.Equal(after, before) {
		mf.t.Errorf("surviving processes = %q, want %q", after, before)
	}
}

// follower returns one of the machines that is not the leader.
func (f *fleet) follower(machines []*machine) *machine {
	f.t.Helper()
	leader := f.leader(machines)
	return machines[slices.IndexFunc(machines, func(m *machine) bool { return m != leader })]
}

// processes returns the process ID and the reported start time of each machine's running node.
func (f *fleet) processes(machines []*machine) (list []string) {
	f.t.Helper()
	for _, m := range machines {
		var s lockd.NodeStatus
		if err := f.get(m, "/status", &s); err != nil {
			f.t.Fatalf("get the status of %s: %v", m.name, err)
		}
		list = append(list, fmt.Sprintf("%s: process %d, started %v", m.name, m.PID(), s.Started))
	}
	return list
}

// awaitPromotion waits until m is a voter. It compares IDs, because m's predecessor may have the
// same name.
func (f *fleet) awaitPromotion(m *machine) {
	f.t.Helper()
	f.await(m.name+" is promoted", func() error {
		var s lockd.NodeStatus
		if err := f.get(m, "/status", &s); err != nil {
			return err
		}
		if !slices.ContainsFunc(s.Nodes, func(n lockd.NodeState) bool { return n.ID == s.ID && n.Voter }) {
			return fmt.Errorf("%s is not a voter in %+v", s.ID, s.Nodes)
		}
		return nil
	})
}

// awaitHealthyVoters waits until the fleet's machines are the only members, and all are healthy
// voters.
func (f *fleet) awaitHealthyVoters() {
	f.t.Helper()
	f.awaitVoters(f.machines...)
	for _, m := range f.machines {
		f.awaitHealthy(m)
	}
}
