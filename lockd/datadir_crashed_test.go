package lockd_test

import (
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// crashedCluster is the path, without the extension, of three nodes of release 0.2.0 that were
// killed with SIGKILL at cluster version 4. The .tar.gz file has their data directories:
//
//	node  checkpoint  log  killed
//	n3    16          16   first
//	n2    17          33   second
//	n1    17          34   last, as the leader; entry 34 opens a session and was not acknowledged
//
// The entries up to 33 act on the locks under "tail/". Later cluster versions would apply them
// differently: two leases have the same ID, a takeover changes its slot, a renewal changes a TTL, a
// re-entry adds a lock-delay, and a break ends a session's hold.
//
// The .json file has the state that the leader reported before the crash. Release 0.2.0 saved the
// .snap file from a copy of n2 and n3.
const crashedCluster = "testdata/crashed/0.2.0"

// TestCrashedOldCluster checks that a majority of a crashed cluster replays its log under the rules
// that acknowledged the entries, and that the remaining nodes then reach the same state.
func TestCrashedOldCluster(t *testing.T) {
	for name, c := range map[string]struct{ first, later []int }{
		"all nodes":                {first: []int{0, 1, 2}},
		"without the leader":       {first: []int{1, 2}, later: []int{0}},
		"longest and shortest log": {first: []int{0, 2}, later: []int{1}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { checkCrashedCluster(t, c.first, c.later) })
		})
	}
}

func checkCrashedCluster(t *testing.T, first, later []int) {
	want := loadStoredState(t, crashedCluster)
	time.Sleep(time.Until(time.Date(2027, time.February, 1, 0, 0, 0, 0, time.UTC))) // after the crash
	synctest.Wait()
	cluster := unpackCrashedCluster(t)
	defer cluster.CrashAll()
	start := func(nodes []int, version uint64) {
		for _, i := range nodes {
			cluster.Run(i)
		}
		var probes sync.WaitGroup
		for _, i := range nodes {
			probes.Go(func() { wantReadyAtVersion(t, "after the crash", cluster.Nodes[i], version) })
		}
		probes.Wait()
		cluster.WaitReady()
		for _, i := range nodes {
			checkReplay(t, cluster.Server(i), crashedCluster)
		}
	}
	if len(later) > 0 {
		start(first, locktable.MinVersion) // A later version requires every member.
	} else {
		start(first, locktable.MaxVersion)
	}

	dial := cluster.Net.Host("127.0.0.1").Dial
	c := testcluster.NewClient(t, client.Config{Endpoints: cluster.Endpoints(), Dial: dial})
	got := readState(t, cluster.Server(first[0]), c, want.lockNames())
	if diff := cmp.Diff(want.Locks, got.Locks); diff != "" || got.Cluster != want.Cluster {
		t.Errorf("got cluster %s, want %s; locks (-acknowledged +opened):\n%s", got.Cluster, want.Cluster, diff)
	}
	start(later, locktable.MaxVersion)
	checkUsable(t, c, want)
	if err := c.Close(t.Context()); err != nil {
		t.Error(err)
	}

	wantHash, _ := copyTable(t, cluster.Server(0)).Hash()
	for _, n := range cluster.Nodes[1:] {
		if hash, _ := copyTable(t, n.Server).Hash(); hash != wantHash {
			t.Errorf("%s has the state hash %v, but n1 has %v", n.Config.Name, hash, wantHash)
		}
	}
}

// unpackCrashedCluster returns the stopped nodes of crashedCluster, at their stored addresses.
func unpackCrashedCluster(t *testing.T) *testcluster.Cluster {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "nodes")
	unpack(t, crashedCluster+".tar.gz", dir)
	cluster := testcluster.NewBubble(t)
	cluster.Net.Delay("127.0.0.1", "127.0.0.1", 20*time.Millisecond) // so that raising the version takes time
	var members []lockd.Member
	for i := 1; i <= 3; i++ {
		members = append(members, lockd.Member{Name: fmt.Sprint("n", i), Raft: fmt.Sprintf("127.0.0.1:21%d01", i)})
	}
	for i, m := range members {
		c := &cluster.Add("127.0.0.1").Config
		c.Memory, c.Disk = false, nil
		c.DataDir, c.MinFree = filepath.Join(dir, m.Name), 32<<20
		c.InitialCluster, c.TokenFloor = members, 0
		c.ListenClient, c.ListenRaft = fmt.Sprintf("127.0.0.1:21%d00", i+1), m.Raft
	}
	return cluster
}
