//go:build unix

package endurance

import (
	"bytes"
	"context"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/checker"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// appliedLogDirEnv is the environment variable that names the directory in which each node records
// the entries that it applies.
const appliedLogDirEnv = "LOCKD_AUDIT_DIR"

// configureRecording makes a node record its applied entries if appliedLogDirEnv is set.
func configureRecording(c *lockd.Config) error {
	dir := os.Getenv(appliedLogDirEnv)
	if dir == "" {
		return nil
	}
	a, err := checker.OpenEntryRecorder(filepath.Join(dir, c.Name), c.Name)
	if err == nil {
		c.Applied = a.Applied
	}
	return err
}

// startRecordingCluster starts one node for each of the hosts. The nodes record the entries that
// they apply. The returned function verifies that all nodes applied the same entry at each index
// and reached the same state.
func startRecordingCluster(
	t *testing.T,
	hosts ...testcluster.Placement,
) (c *testcluster.Processes, checkAgreement func()) {
	t.Helper()
	dir := t.TempDir()
	for i := range hosts {
		command := hosts[i].Command
		if command == nil {
			command = exec.CommandContext
		}
		hosts[i].Command = func(ctx context.Context, name string, args ...string) *exec.Cmd {
			cmd := command(ctx, name, args...)
			cmd.Env = append(os.Environ(), appliedLogDirEnv+"="+dir)
			return cmd
		}
	}
	return testcluster.StartAt(t, hosts), func() {
		t.Helper()
		files, err := filepath.Glob(filepath.Join(dir, "*"))
		if err != nil || len(files) < 2 {
			t.Fatalf("got %d applied logs and error %v, want at least 2 files", len(files), err)
		}
		first := map[uint64]checker.Entry{}
		compared := 0
		for _, file := range files {
			a, err := checker.ReadAppliedLog(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range a.Entries {
				want, seen := first[e.Index]
				if !seen {
					first[e.Index] = e
					continue
				}
				compared++
				if want.Term != e.Term || want.Hash != e.Hash || !bytes.Equal(want.Command, e.Command) {
					t.Fatalf("%s diverges at entry %d: terms %d and %d, hashes %x and %x",
						a.Node, e.Index, want.Term, e.Term, want.Hash, e.Hash)
				}
			}
		}
		if compared < grantsPerRound {
			t.Fatalf("compared only %d entries, want at least one round of grants", compared)
		}
		t.Logf("%d entries; compared %d copies from other nodes or restarts, and all states matched",
			len(first), compared)
	}
}

// fetchStatus returns the status of node i.
func fetchStatus(c *testcluster.Processes, i int) (lockd.NodeStatus, error) {
	return c.Status(http.DefaultClient, i, 5*time.Second)
}

// waitUntil polls condition until it returns true. After 20 seconds, it fails the test with
// message.
func waitUntil(t *testing.T, message string, condition func() bool) {
	t.Helper()
	timer, tick := time.NewTimer(20*time.Second), time.NewTicker(20*time.Millisecond)
	defer timer.Stop()
	defer tick.Stop()
	for !condition() {
		select {
		case <-tick.C:
		case <-timer.C:
			t.Fatal(message)
		}
	}
}

// awaitCatchUp waits until node i has applied all entries that the other nodes had applied at the
// time of the call. It returns false if the node exits first.
func awaitCatchUp(t *testing.T, c *testcluster.Processes, i int) bool {
	t.Helper()
	target := uint64(0)
	for other := range 3 {
		if s, err := fetchStatus(c, other); err == nil && other != i {
			target = max(target, s.Applied)
		}
	}
	running := true
	waitUntil(t, "timed out waiting for the node to catch up", func() bool {
		if running = c.Running(i); !running {
			return true
		}
		s, err := fetchStatus(c, i)
		return err == nil && target > 0 && s.Applied >= target
	})
	return running
}
