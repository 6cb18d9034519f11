package lockd_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

func newBubbleClient(t *testing.T, c *testcluster.Cluster) *client.Client {
	t.Helper()
	return testcluster.NewClient(t, client.Config{Endpoints: c.Endpoints(), Dial: c.Net.Host("client").Dial})
}

// historyWarnings returns the messages about incomplete copies in the health report of node i.
func historyWarnings(t *testing.T, c *testcluster.Cluster, i int) (messages []string) {
	t.Helper()
	h, err := c.Server(i).Health(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range h.Warnings {
		if w.Check == "history" {
			messages = append(messages, w.Message)
		}
	}
	return messages
}

func TestHistorySurvivesReplacementOfAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3)
		cl, start := newBubbleClient(t, c), time.Now()
		var want []string
		for i, n := range c.Nodes {
			want = append(want, "before "+c.Name(i))
			if _, err := cl.AcquireLease(t.Context(), want[i], time.Second); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * time.Second)
			n.Stop()
			n.Config.Disk = &lockd.MemoryDisk{}
			n.Start()
			time.Sleep(30 * time.Second)
			if warnings := historyWarnings(t, c, i); len(warnings) > 0 {
				t.Errorf("got the warnings %q, want none", warnings)
			}
		}
		for i := range c.Nodes {
			got := storedHistory(t, c.Server(i))
			var names []string
			for _, h := range got.Holds {
				names = append(names, h.Name)
			}
			if !slices.Equal(names, want) || len(got.Coverage) != 1 || !got.Covers(start) {
				t.Errorf("node %d: got holds %q and coverage %v, want %q and no gap", i, names, got.Coverage, want)
			}
		}
	})
}

func TestHistoryIsCopiedAfterAPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3)
		time.Sleep(10 * time.Second) // the first copy ends
		isolated, _ := c.Leader()
		c.Isolate(c.Name(isolated))
		time.Sleep(10 * time.Second)
		if _, err := newBubbleClient(t, c).AcquireLease(t.Context(), "missed", time.Second); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		c.Reconnect(c.Name(isolated))
		time.Sleep(30 * time.Second)
		if got := storedHistory(t, c.Server(isolated)).Holds; len(got) != 1 {
			t.Errorf("got the holds %v, want the one that the node has missed", got)
		}
		if warnings := historyWarnings(t, c, isolated); len(warnings) > 0 {
			t.Errorf("got the warnings %q, want none", warnings)
		}
	})
}

func TestHealthWarnsUntilHistoryIsCopied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3)
		c.Stop(2)
		c.Stop(1)
		c.Run(1)
		time.Sleep(30 * time.Second)
		got := historyWarnings(t, c, 0)
		if len(got) != 1 || !strings.HasPrefix(got[0], "n2 ") || !strings.Contains(got[0], "copy from n3") {
			t.Errorf("got the warnings %q, want one that n2 cannot copy from n3", got)
		}
		c.Nodes[2].Config.HistoryRetention = lockd.HistoryOff // it has nothing to copy or to offer
		c.Run(2)
		time.Sleep(30 * time.Second)
		if got := historyWarnings(t, c, 0); len(got) > 0 {
			t.Errorf("got the warnings %q, want none", got)
		}
	})
}

func TestReplacingALostVoterEndsTheHistoryWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3)
		c.Crash(2)
		c.Stop(1)
		c.Run(1)
		time.Sleep(30 * time.Second)
		h, err := c.Server(0).Health(t.Context())
		if err != nil || len(h.Warnings) != 1 || !strings.Contains(h.Warnings[0].Advice, "that node is replaced") {
			t.Fatalf("Health = %+v, %v; want a warning that allows replacing the lost node", h, err)
		}
		c.Nodes[2].Config.Disk = &lockd.MemoryDisk{}
		c.Run(2)
		time.Sleep(time.Minute)
		if got := historyWarnings(t, c, 0); len(got) > 0 {
			t.Errorf("got the warnings %q, want none", got)
		}
	})
}

func TestOnlyMembersMayCopyHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 1)
		status, err := c.Server(0).Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		cluster, _ := hex.DecodeString(status.Cluster)
		host := c.Net.Host("outsider")
		listener, err := host.Listen(":7401")
		if err != nil {
			t.Fatal(err)
		}
		transport, err := tcp.New(tcp.Options{
			Cluster: [16]byte(cluster), Self: raft.PeerID{Node: 99, Incarnation: 1},
			Listener: listener, Dial: host.Dial, Advertise: "outsider:7401",
		})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = transport.Close() }()
		for _, req := range []peers.HistoryCopyRequest{{}, {File: "notable-0000000002.hist"}} {
			_, err := peers.Call(t.Context(), transport, c.Addresses(0).Raft, peers.Request{HistoryCopy: &req})
			if err == nil || !strings.Contains(err.Error(), "only from members") {
				t.Errorf("request %+v: got %v, want a rejection", req, err)
			}
		}
	})
}

func TestRestoreRecordsForgottenHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		c := testcluster.StartBubble(t, 1, func(_ int, c *lockd.Config) {
			c.Memory, c.Disk, c.DataDir = false, nil, filepath.Join(dir, "data")
			c.InitialCluster = []lockd.Member{{Name: c.Name, Raft: c.ListenRaft}}
		})
		cl := newBubbleClient(t, c)
		finished, err := cl.Lock(t.Context(), "finished")
		if err == nil {
			_, err = cl.Lock(t.Context(), "unfinished")
		}
		if err != nil {
			t.Fatal(err)
		}
		var backup bytes.Buffer
		path := filepath.Join(dir, "backup")
		err = errors.Join(c.Server(0).SaveSnapshot(t.Context(), &backup), os.WriteFile(path, backup.Bytes(), 0o600),
			finished.Unlock(t.Context()))
		if err != nil {
			t.Fatal(err)
		}
		c.Stop(0)
		time.Sleep(time.Minute)
		config := &c.Nodes[0].Config
		config.TokenFloor *= 2 // the clock of a bubble is too early to derive tokens from it
		_, err = lockd.Restore(t.Context(), lockd.RestoreOptions{
			Snapshot: path, Name: config.Name, DataDir: config.DataDir, Replace: true, TokenFloor: config.TokenFloor,
		})
		if err != nil {
			t.Fatal(err)
		}
		c.Run(0)
		time.Sleep(30 * time.Second) // the embargo continues
		var got []string
		for _, h := range storedHistory(t, c.Server(0)).Holds {
			got = append(got, h.Name+" "+h.EndReason.String())
		}
		if want := []string{"finished released", "unfinished forgotten"}; !slices.Equal(got, want) {
			t.Errorf("got the holds %q, want %q", got, want)
		}
	})
}
