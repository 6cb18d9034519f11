package lockd_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

func storedHistory(t *testing.T, s *lockd.Server) historystore.Result {
	t.Helper()
	result, err := s.HistoryStore().Query(t.Context(), historystore.Query{})
	if err != nil {
		t.Fatal(err)
	}
	return result
}

func isCovered(result historystore.Result, at time.Time) bool {
	return slices.ContainsFunc(result.Coverage,
		func(p historystore.Period) bool { return !at.Before(p.From) && !at.After(p.To) })
}

func typicalHold(t *testing.T, c *rawClient, name string) (time.Duration, uint64) {
	t.Helper()
	m, err := c.roundTrip(func(id uint64) wire.Message { return &wire.Get{ID: id, Name: name, Mode: locktypes.Shared} })
	reply, ok := m.(*wire.LockReply)
	if !ok {
		t.Fatalf("Get: got %+v, %v; want a LockReply", m, err)
	}
	return reply.Forecast.TypicalHold, reply.Forecast.TypicalHoldSamples
}

func TestStoredHistorySurvivesRestartOfAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3)
		restartAll := func() {
			for i := range 3 {
				c.Stop(i)
			}
			time.Sleep(time.Hour)
			for i := range 3 {
				c.Run(i)
			}
			c.WaitReady()
			time.Sleep(3 * time.Second)
		}
		dial := func(i int) *rawClient { return connect(t, c.Net.Host("client").Dial, c.Endpoints()[i]) }
		time.Sleep(3 * time.Second)
		ref := dial(0).open(1, time.Minute)
		began := time.Now()
		held := dial(0).acquire(ref, 1, "nightly", 0)
		time.Sleep(5 * time.Second)
		restartAll()
		ended := time.Now()
		dial(0).release(ref, 2, "nightly", held.Token)
		time.Sleep(time.Second)
		restartAll()
		isNear := func(a, b time.Time) bool { return a.Sub(b).Abs() < 100*time.Millisecond }
		for i := range 3 {
			got := storedHistory(t, c.Server(i))
			if len(got.Holds) != 1 || !isNear(got.Holds[0].Began, began) || !isNear(got.Holds[0].Ended, ended) {
				t.Errorf("node %d: got holds %+v, want one from %v to %v", i, got.Holds, began, ended)
			}
			if len(got.Coverage) != 1 || !isCovered(got, began) {
				t.Errorf("node %d: got coverage %v, want one period that includes %v", i, got.Coverage, began)
			}
			if d, samples := typicalHold(t, dial(i), "nightly"); samples != 1 || !isNear(began.Add(d), ended) {
				t.Errorf("node %d: got typical hold %v from %d holds, want %v from 1", i, d, samples, ended.Sub(began))
			}
		}
	})
}

func TestPartitionedNodeClaimsNoCoverage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3)
		time.Sleep(3 * time.Second)
		c.Isolate(c.Name(2))
		time.Sleep(5 * time.Second)
		at := time.Now()
		time.Sleep(5 * time.Second)
		for i, want := range []bool{true, true, false} {
			if got := storedHistory(t, c.Server(i)); isCovered(got, at) != want {
				t.Errorf("node %d: coverage %v includes %v: got %t, want %t", i, got.Coverage, at, !want, want)
			}
		}
	})
}

// hungFS is a history directory whose writes block until resume is closed.
type hungFS struct {
	historystore.MemoryFS
	blocked, resume chan struct{}
}

func (f *hungFS) Append(string, int64, []byte, bool) error {
	close(f.blocked)
	<-f.resume
	return os.ErrDeadlineExceeded
}

func TestHungHistoryDiskDelaysNoGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &hungFS{blocked: make(chan struct{}), resume: make(chan struct{})}
		defer close(disk.resume)
		c := testcluster.StartBubble(t, 1, func(_ int, c *lockd.Config) { c.Disk.SetHistoryFS(disk) })
		<-disk.blocked
		client := connect(t, c.Net.Host("client").Dial, c.Endpoints()[0])
		ref := client.open(1, time.Minute)
		for i := range uint64(100) {
			name := fmt.Sprint("lock", i)
			held := client.acquire(ref, 2*i+1, name, 0)
			if code := client.release(ref, 2*i+2, name, held.Token); held.Code != wire.Granted || code != wire.OK {
				t.Fatalf("pair %d: got %v and %v, want Granted and OK", i, held.Code, code)
			}
		}
		if got := storedHistory(t, c.Server(0)); len(got.Holds) != 100 {
			t.Errorf("got %d holds, want 100", len(got.Holds))
		}
		c.Stop(0) // the bubble deadlocks if this waits for the disk
	})
}

func TestHistoryOffKeepsTypicalHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 1, func(_ int, c *lockd.Config) { c.HistoryRetention = lockd.HistoryOff })
		client := connect(t, c.Net.Host("client").Dial, c.Endpoints()[0])
		ref := client.open(1, time.Minute)
		for i, d := range []time.Duration{9 * time.Second, time.Second, 2 * time.Second} {
			held := client.acquire(ref, uint64(2*i+1), "a", 0)
			time.Sleep(d)
			client.release(ref, uint64(2*i+2), "a", held.Token)
		}
		if d, samples := typicalHold(t, client, "a"); d.Round(time.Second) != 2*time.Second || samples != 3 {
			t.Errorf("got typical hold %v from %d holds, want 2s from 3", d, samples)
		}
		if c.Server(0).HistoryStore() != nil {
			t.Error("the node has a history store")
		}
	})
}

func TestInvalidHistorySettings(t *testing.T) {
	for _, tc := range []struct {
		config lockd.Config
		want   string
	}{
		{lockd.Config{Memory: true, HistoryRetention: time.Second}, "HistoryRetention 1s must be between"},
		{lockd.Config{Memory: true, HistoryRetention: -time.Hour}, "HistoryRetention -1h"},
		{lockd.Config{Memory: true, HistoryMaxSize: 256}, "HistoryMaxSize of 256 bytes"},
	} {
		if err := tc.config.Validate(); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("Validate: got %v, want an error with %q", err, tc.want)
		}
	}
}

func TestDirectoryWithOnlyHistoryCountsAsEmpty(t *testing.T) {
	for file, wantOK := range map[string]bool{"busy-0000000001.hist": true, "thesis.txt": false} {
		dir := t.TempDir()
		if err := os.Mkdir(filepath.Join(dir, nodestore.HistoryDir), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, nodestore.HistoryDir, file), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		d, err := nodestore.OpenDir(dir)
		if err == nil {
			err = d.Close()
		}
		if (err == nil) != wantOK {
			t.Errorf("OpenDir with history/%s: got %v, want success: %t", file, err, wantOK)
		}
	}
}
