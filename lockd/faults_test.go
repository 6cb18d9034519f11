package lockd_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/wal"
)

// hugeMinFree exceeds the free space of any disk, so a node with this MinFree treats its disk as
// full.
const hugeMinFree = 1 << 60

// runOnLoopback runs a node on free ports until it fails, and returns the error.
func runOnLoopback(t *testing.T, c lockd.Config) error {
	t.Helper()
	c.Listen, c.ListenClient, c.ListenRaft, c.ListenHTTP = nil, "127.0.0.1:0", "127.0.0.1:0", lockd.Off
	n := testcluster.Launch(t, c)
	defer n.Crash()
	return n.Wait(time.Minute)
}

// expectFailure sends a request and fails the test unless the node rejects it.
func (c *rawClient) expectFailure(request func(id uint64) wire.Message) *wire.Failure {
	c.t.Helper()
	m, err := c.roundTrip(request)
	if err != nil {
		c.t.Fatal(err)
	}
	f, ok := m.(*wire.Failure)
	if !ok {
		c.t.Fatalf("got response %+v, want a Failure", m)
	}
	return f
}

func acquireRequest(ref wire.Ref, seq uint64, name string) func(id uint64) wire.Message {
	return func(id uint64) wire.Message {
		return &wire.Acquire{
			ID:      id,
			Request: wire.Request{Session: ref, Seq: seq, Acked: seq - 1},
			Names:   []string{name},
			Mode:    locktypes.Exclusive,
			Owner:   seq,
		}
	}
}

func TestFullDiskRejectsOnlyGrowth(t *testing.T) {
	tier.System(t)
	t.Parallel()
	node := testcluster.Start(t, 1, func(_ int, c *lockd.Config) { c.Name = "" }).Nodes[0]
	c := connect(t, dialTCP, node.Config.ListenClient)
	ref := c.open(1, time.Minute)
	held := c.acquire(ref, 1, "a", 0)
	node.Stop()

	node.Config.MinFree = hugeMinFree
	node.Start()
	node.WaitReady()
	c = connect(t, dialTCP, node.Config.ListenClient)
	failure := c.expectFailure(acquireRequest(ref, 2, "b"))
	if failure.Code != wire.DiskFull || !failure.NoEffect || !strings.Contains(failure.Text, "lockd-1") {
		t.Errorf("Acquire on a full disk: got %+v, want DiskFull with NoEffect and the node's name", failure)
	}
	if resp := c.keepAlive(ref); resp.Result != 1 {
		t.Errorf("KeepAlive: got status %d, want renewed", resp.Result)
	}
	if got := c.get("a"); !got.Found || got.Lock.Holders[0].Token != held.Token {
		t.Errorf("Get: got %+v, want a holder with token %d", got, held.Token)
	}
	if code := c.release(ref, 2, "a", held.Token); code != wire.OK {
		t.Errorf("Release on a full disk: got %v, want OK", code)
	}
}

// startWithFullDisks starts three nodes with real data directories, and the given nodes treat their
// disks as full. The nodes run on fake time, so a slow fsync cannot cause an election.
func startWithFullDisks(t *testing.T, full ...int) *testcluster.Cluster {
	t.Helper()
	return testcluster.StartBubble(t, 3, func(i int, c *lockd.Config) {
		c.Memory, c.Disk, c.DataDir = false, nil, filepath.Join(t.TempDir(), "data")
		if slices.Contains(full, i) {
			c.MinFree = hugeMinFree
		}
	})
}

// If a majority of the nodes have full disks, the leader must reject requests that add state, even
// if its own disk has free space. It needs that majority to commit.
func TestLeaderRejectsGrowthIfMajorityIsFull(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithFullDisks(t, 1, 2)
		client := connect(t, c.Net.Host("client").Dial, c.Endpoints()[0]) // the only node with free space
		for n := uint64(1); ; n++ {
			m, err := client.roundTrip(func(id uint64) wire.Message {
				return &wire.Open{ID: id, Session: wire.ID{byte(n), byte(n >> 8), 1}, TTL: time.Minute}
			})
			if err != nil {
				t.Fatal(err)
			}
			if f, ok := m.(*wire.Failure); ok {
				if f.Code != wire.DiskFull {
					t.Errorf("Open: got %+v, want DiskFull", f)
				}
				return
			}
			if n > 1<<16 {
				t.Fatal("all requests succeeded with two of three disks full, want DiskFull")
			}
		}
	})
}

// One full disk out of three must not cause rejections, even if that node is the leader or serves
// the client.
func TestOneFullDiskIsTolerated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithFullDisks(t, 0)
		mustExecute(t, c.Server(1), lockd.CommandTransfer, c.Name(0))
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for i, endpoint := range c.Endpoints() {
			client := connect(t, c.Net.Host("client").Dial, endpoint)
			for tries := 0; ; tries++ {
				m, err := client.roundTrip(func(id uint64) wire.Message {
					return &wire.Open{ID: id, Session: wire.ID{byte(i + 1), 2}, TTL: time.Minute}
				})
				if err != nil {
					t.Fatal(err)
				}
				if _, ok := m.(*wire.Reply); ok {
					break
				}
				if tries == 1000 {
					t.Fatalf("Open via node %d: got %+v, want a Reply", i+1, m)
				}
				<-tick.C
			}
		}
	})
}

func TestCorruptLogErrorSuggestsRestore(t *testing.T) {
	tier.System(t)
	t.Parallel()
	node := testcluster.Start(t, 1).Nodes[0]
	dir, c := node.Config.DataDir, connect(t, dialTCP, node.Config.ListenClient)
	ref := c.open(1, time.Minute)
	for seq := range uint64(20) {
		c.acquire(ref, seq+1, string(rune('a'+seq)), 0)
	}
	node.Stop()
	corruptLog(t, filepath.Join(dir, "log"))
	err := runOnLoopback(t, node.Config)
	if !errors.Is(err, wal.ErrCorrupt) {
		t.Fatalf("Run with a corrupt log: got %v, want ErrCorrupt", err)
	}
	for _, want := range []string{"lockd snapshot restore " + dir + " --replace", "--data-dir " + dir} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("error does not contain %q:\n%v", want, err)
		}
	}
}

// corruptLog flips a byte in the first record of the log in dir.
func corruptLog(t *testing.T, dir string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no log in %s: %v", dir, err)
	}
	b, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	const firstRecord = 4096 + 24
	b[firstRecord] ^= 0xff
	if err := os.WriteFile(files[0], b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// Two processes with copies of one data directory would be the same voter, so the second must stop.
func TestClonedDataDirectoryIsRejected(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := testcluster.Start(t, 3)
	config := c.Nodes[0].Config
	c.Stop(0)
	clone := filepath.Join(t.TempDir(), "copy")
	if err := os.CopyFS(clone, os.DirFS(config.DataDir)); err != nil {
		t.Fatal(err)
	}
	c.Run(0)
	c.WaitReady()

	config.DataDir = clone
	if err := runOnLoopback(t, config); !errors.Is(err, lockd.ErrClone) {
		t.Errorf("Run with a copied directory: got %v, want ErrClone", err)
	}
	c.CrashAll()
	if err := runOnLoopback(t, config); !errors.Is(err, raft.ErrLogLost) {
		t.Errorf("Run with the copy after the original has stopped: got %v, want ErrLogLost", err)
	}
}
