package recovery_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/cluster/recovery"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

func dialClient(t *testing.T, endpoints ...string) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{Endpoints: endpoints, Identity: "the-test"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithCancel(context.Background())
		cancel() // the nodes have stopped, so do not wait to release locks
		_ = c.Close(ctx)
	})
	return c
}

// lostCluster describes a three-node cluster whose nodes have all crashed. The last entry of dirs
// is the data directory of the survivor, from which the cluster is recovered.
type lostCluster struct {
	dirs       []string
	config     lockd.Config // configuration of the first node
	leaseToken uint64
	lockToken  uint64
}

// loseCluster starts three nodes, acquires a lease and a lock, and crashes the nodes. Only the
// survivor and the nodes in alsoOnDisk have a data directory, because creating one is slow.
func loseCluster(t *testing.T, alsoOnDisk ...int) lostCluster {
	t.Helper()
	lost := lostCluster{}
	c := testcluster.Start(t, 3, func(i int, c *lockd.Config) {
		if i != 2 && !slices.Contains(alsoOnDisk, i) {
			c.Memory, c.DataDir = true, ""
		}
		lost.dirs = append(lost.dirs, c.DataDir)
		if i == 0 {
			lost.config = *c
		}
	})
	cl := dialClient(t, c.Endpoints()[2])
	lease, err := cl.AcquireLease(t.Context(), "lease", time.Hour, client.Value([]byte("payload")))
	if err != nil {
		t.Fatal(err)
	}
	// Crash a follower other than the survivor. The survivor is then needed for the quorum, so the
	// next grant is certain to be in its log.
	follower := 0
	if s, err := c.Server(0).Status(t.Context()); err == nil && s.Role == "leader" {
		follower = 1
	}
	c.Crash(follower)
	lock, err := cl.Lock(t.Context(), "lock")
	if err != nil {
		t.Fatal(err)
	}
	lost.leaseToken, lost.lockToken = lease.Token(), lock.Token()
	_, err = lockd.Recover(t.Context(), lockd.RecoverOptions{DataDir: lost.dirs[2]})
	if !errors.Is(err, lockd.ErrDataDirInUse) {
		t.Errorf("Recover of a running node: got error %v, want ErrDataDirInUse", err)
	}
	c.Crash(1 - follower)
	c.Crash(2)
	return lost
}

// copyDataDir returns a copy of a data directory.
func copyDataDir(t *testing.T, dir string) string {
	t.Helper()
	dst := filepath.Join(t.TempDir(), "data")
	if err := recovery.CopyNode(dst, dir); err != nil {
		t.Fatal(err)
	}
	return dst
}

// checkRecovered starts the recovered node in dir and checks that it still has the lease.
func (l *lostCluster) checkRecovered(t *testing.T, dir string) *testcluster.Cluster {
	t.Helper()
	c := testcluster.Start(t, 1, func(_ int, c *lockd.Config) { c.Name, c.DataDir = "n3", dir })
	info, err := dialClient(t, c.Endpoints()...).Get(t.Context(), "lease")
	if err != nil || len(info.Holders) != 1 || info.Holders[0].Token != l.leaseToken ||
		string(info.Holders[0].Value) != "payload" {
		t.Errorf("lease with token %d is missing from the recovered cluster: got %+v, %v", l.leaseToken, info, err)
	}
	return c
}

// TestRecoverAfterQuorumLoss permanently loses two of three nodes and recovers from the third.
func TestRecoverAfterQuorumLoss(t *testing.T) {
	tier.System(t)
	lost := loseCluster(t, 0, 1)
	embargoDir := copyDataDir(t, lost.dirs[2])
	var plan lockd.Recovery
	o := lockd.RecoverOptions{DataDir: lost.dirs[2], Name: "n3", NoWait: true, Confirm: func(r lockd.Recovery) error {
		plan = r
		return nil
	}}
	result, err := lockd.Recover(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if len(plan.Voters) != 3 || plan.Needed != 2 || !plan.Votes || plan.Index < plan.Checkpoint ||
		plan.Index != result.Index || plan.Heard < plan.Term {
		t.Errorf("unexpected plan passed to Confirm: %+v", plan)
	}
	if result.Wait || result.Token < lost.lockToken || result.Seed <= result.Token || result.Locks != 2 ||
		result.Sessions == 0 {
		t.Errorf("unexpected result %+v; last granted token was %d", result, lost.lockToken)
	}
	c := lost.checkRecovered(t, lost.dirs[2])
	cl := dialClient(t, c.Endpoints()...)
	l, err := cl.TryLock(t.Context(), "lock")
	if err != nil || l.Token() <= result.Seed || l.Previous().How != client.EndForgotten {
		t.Errorf("TryLock of a lock held in the old cluster = %+v, %v; want a new token and a forgotten previous hold",
			l, err)
	}
	if _, err := cl.TryLock(t.Context(), "lease"); !errors.Is(err, client.ErrNotAcquired) {
		t.Errorf("TryLock of the leased lock: got error %v, want ErrNotAcquired", err)
	}
	for i := range 2 { // nodes cannot rejoin with their old data
		oldConfig := lost.config
		oldConfig.DataDir, oldConfig.InitialCluster, oldConfig.Join = lost.dirs[i], nil, []string{c.Addresses(0).Raft}
		oldConfig.Name = []string{"n1", "n2"}[i]
		const anyPort = "127.0.0.1:0"
		oldConfig.ListenClient, oldConfig.ListenRaft, oldConfig.ListenGossip = anyPort, anyPort, anyPort
		oldConfig.ListenHTTP = lockd.Off
		old := testcluster.Launch(t, oldConfig)
		var status lockd.NodeStatus
		for status.Cluster == "" && !old.Exited() {
			status, _ = old.Status(t.Context()) // fails until the node runs
			runtime.Gosched()
		}
		if old.Crash(); status.Cluster != plan.OldClusterID {
			t.Errorf("old node is in cluster %q, want the old cluster %s", status.Cluster, plan.OldClusterID)
		}
	}
	_, err = os.Stat(filepath.Join(result.Before, "node.json"))
	if err != nil || result.Before != lost.dirs[2]+".before-recovery-1" {
		t.Errorf("got archive directory %q, %v; want a sibling with the old identity", result.Before, err)
	}

	// By default, the recovered cluster starts with an embargo.
	result, err = lockd.Recover(t.Context(), lockd.RecoverOptions{DataDir: embargoDir})
	if err != nil || !result.Wait {
		t.Fatalf("unexpected Recover result: %+v, %v", result, err)
	}
	c = lost.checkRecovered(t, embargoDir)
	_, err = dialClient(t, c.Endpoints()...).TryLock(t.Context(), "lock")
	if err == nil || !strings.Contains(err.Error(), "until an operator runs lockd cluster end-wait") {
		t.Errorf("TryLock during the embargo: got error %v, want an embargo error", err)
	}
}

// TestRecoverCrashes interrupts a recovery at each step. The old files must be intact until
// FirstSwapStep, and repeating the recovery must complete it.
func TestRecoverCrashes(t *testing.T) {
	tier.System(t)
	t.Parallel()
	lost := loseCluster(t)
	oldIdentity, err := os.ReadFile(filepath.Join(lost.dirs[2], "node.json"))
	if err != nil {
		t.Fatal(err)
	}
	errCrashed := errors.New("crashed")
	for step := range recovery.RecoverSteps {
		dir := copyDataDir(t, lost.dirs[2])
		o := recovery.RecoverOptions{DataDir: dir, NoWait: true}
		o.CrashAfter(step, errCrashed)
		if _, err := recovery.Recover(t.Context(), o); !errors.Is(err, errCrashed) {
			t.Fatalf("step %d: got error %v, want the simulated crash", step, err)
		}
		identity, err := os.ReadFile(filepath.Join(dir, "node.json"))
		hasOldIdentity := err == nil && bytes.Equal(identity, oldIdentity)
		result, err := lockd.Recover(t.Context(), lockd.RecoverOptions{DataDir: dir, NoWait: true})
		switch replaced := errors.Is(err, lockd.ErrNoRecovery); {
		case step == recovery.RecoverSteps-1:
			if hasOldIdentity || !replaced {
				t.Errorf("last step: old identity kept = %v, second Recover = %v; want false, ErrNoRecovery",
					hasOldIdentity, err)
			}
		case err != nil || hasOldIdentity != (step < recovery.FirstSwapStep) || result.Index == 0 || result.Seed == 0:
			t.Errorf("step %d: unexpected result: old identity kept = %v, second Recover = %+v, %v",
				step, hasOldIdentity, result, err)
		}
		siblings, err := filepath.Glob(dir + ".*")
		if err != nil || len(siblings) != 1 || !strings.HasSuffix(siblings[0], ".before-recovery-1") {
			t.Errorf("step %d: sibling directories = %v, %v; want only the archive", step, siblings, err)
		}
		if archived := dirNames(t, dir+".before-recovery-1"); archived != "log node.json state" {
			t.Errorf("step %d: archive contains %s, want the log, identity and state", step, archived)
		}
		// Starting a node is slow, so most steps only inspect the resulting directory.
		info, err := lockd.Inspect(dir)
		files := dirNames(t, dir)
		if err != nil || info.Locks != 2 || info.Token != lost.lockToken || files != "node.json state" {
			t.Errorf("step %d: unexpected recovered directory with files %s: Inspect = %+v, %v", step, files, info, err)
		}
		if step == recovery.FirstSwapStep || step == recovery.RecoverSteps-1 {
			lost.checkRecovered(t, dir)
		}
	}
}

// dirNames returns the sorted names in dir, separated by spaces.
func dirNames(t *testing.T, dir string) string {
	t.Helper()
	names, err := fs.Glob(os.DirFS(dir), "*")
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(names, " ")
}

// TestStartDuringRecovery simulates a supervisor that restarts the node before the recovered files
// have been moved into the data directory. The node must not start as a new node, and a second
// recovery must succeed.
func TestStartDuringRecovery(t *testing.T) {
	tier.System(t)
	lost := loseCluster(t)
	// lockd 0.2.0 and earlier built the new files next to the data directory.
	useLegacyLayout := func(dir string) error {
		if _, err := lockd.Recover(t.Context(), lockd.RecoverOptions{DataDir: dir}); err != nil {
			return err
		}
		return os.Rename(dir, dir+".recovering")
	}
	for name, setup := range map[string]func(dir string) error{
		"staged":                      func(string) error { return nil },
		"legacy layout, no directory": useLegacyLayout,
		"legacy layout, empty directory": func(dir string) error {
			return errors.Join(useLegacyLayout(dir), os.Mkdir(dir, 0o700))
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := copyDataDir(t, lost.dirs[2])
			link := filepath.Join(t.TempDir(), "link")
			if err := os.Symlink(dir, link); err != nil {
				t.Fatal(err)
			}
			errCrashed := errors.New("crashed")
			o := recovery.RecoverOptions{DataDir: link, NoWait: true}
			o.CrashAfter(recovery.RecoverSteps-2, errCrashed)
			if _, err := recovery.Recover(t.Context(), o); !errors.Is(err, errCrashed) {
				t.Fatal(err)
			}
			if err := setup(dir); err != nil {
				t.Fatal(err)
			}
			for _, path := range []string{dir, link} {
				server, err := lockd.New(lockd.Config{
					Name:         "n3",
					DataDir:      path,
					ListenClient: "127.0.0.1:0",
					ListenRaft:   "127.0.0.1:0",
					ListenHTTP:   lockd.Off,
					Ready:        func(lockd.Addresses) { t.Error("node became ready, want it to exit") },
				})
				if err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				err = server.Run(ctx)
				if !errors.Is(err, lockd.ErrInterrupted) ||
					!strings.Contains(err.Error(), "lockd cluster recover --data-dir "+path) {
					t.Errorf("Run in %s: got error %v, want ErrInterrupted with the recovery command", path, err)
				}
				cancel()
			}
			result, err := lockd.Recover(t.Context(), lockd.RecoverOptions{DataDir: link, WaitFor: time.Hour})
			if err != nil || result.Index == 0 || result.WaitFor != time.Hour || result.Token < lost.lockToken {
				t.Fatalf("unexpected Recover result: %+v, %v", result, err)
			}
			if to, err := os.Readlink(link); err != nil || to != dir {
				t.Errorf("Readlink = %s, %v; want the original target", to, err)
			}
			lost.checkRecovered(t, dir)
		})
	}
}

// TestRecoveredNodeRequiresAdvertiseAddress checks that a recovered node rejects wildcard
// addresses. Other nodes will join it, and it has no member list that provides its address.
func TestRecoveredNodeRequiresAdvertiseAddress(t *testing.T) {
	tier.System(t)
	lost := loseCluster(t)
	if _, err := lockd.Recover(t.Context(), lockd.RecoverOptions{DataDir: lost.dirs[2], NoWait: true}); err != nil {
		t.Fatal(err)
	}
	c := lockd.Config{
		Name:         "n3",
		DataDir:      lost.dirs[2],
		ListenClient: "127.0.0.1:0",
		ListenRaft:   "127.0.0.1:0",
		ListenHTTP:   lockd.Off,
	}
	for setting, useWildcard := range map[string]func(c *lockd.Config){
		"AdvertiseRaft":   func(c *lockd.Config) { c.ListenRaft = "0.0.0.0:0" },
		"AdvertiseClient": func(c *lockd.Config) { c.ListenClient = "[::]:0" },
	} {
		bad := c
		bad.Insecure = true
		useWildcard(&bad)
		bad.Ready = func(lockd.Addresses) { t.Errorf("node became ready without %s, want it to exit", setting) }
		server, err := lockd.New(bad)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		if err := server.Run(ctx); err == nil || !strings.Contains(err.Error(), setting+" is required") {
			t.Errorf("got error %v, want it to require %s", err, setting)
		}
		cancel()
	}
	lost.checkRecovered(t, lost.dirs[2])
}

// TestRecoverRejectsInvalidDirectories checks that Recover fails, without moving any files, if the
// directory is not a usable survivor of a lost cluster.
func TestRecoverRejectsInvalidDirectories(t *testing.T) {
	tier.System(t)
	lost := loseCluster(t, 0, 1)
	checkRejected := func(name string, o lockd.RecoverOptions, wantText string) {
		t.Helper()
		before, _ := filepath.Glob(filepath.Join(o.DataDir, "*"))
		_, err := lockd.Recover(t.Context(), o)
		if err == nil || !strings.Contains(err.Error(), wantText) {
			t.Errorf("%s: got error %v, want it to contain %q", name, err, wantText)
		}
		after, _ := filepath.Glob(filepath.Join(o.DataDir, "*"))
		if len(after) < len(before) {
			t.Errorf("%s: files changed from %v to %v", name, before, after)
		}
		if siblings, _ := filepath.Glob(o.DataDir + ".*"); len(siblings) > 0 {
			t.Errorf("%s: leftover directories %v", name, siblings)
		}
	}
	checkRejected("missing directory",
		lockd.RecoverOptions{DataDir: filepath.Join(t.TempDir(), "none")}, "does not exist")
	checkRejected("empty directory", lockd.RecoverOptions{DataDir: t.TempDir()}, "never been part of a cluster")
	checkRejected("wrong node",
		lockd.RecoverOptions{DataDir: lost.dirs[0], Name: "n3"}, `contains node "n1" of cluster`)
	errDeclined := errors.New("declined")
	checkRejected("unconfirmed",
		lockd.RecoverOptions{DataDir: lost.dirs[0], Confirm: func(lockd.Recovery) error { return errDeclined }},
		"declined")

	dir := filepath.Join(t.TempDir(), "data")
	c := testcluster.Start(t, 1, func(_ int, c *lockd.Config) { c.DataDir = dir })
	c.Stop(0)
	checkRejected("single-node cluster", lockd.RecoverOptions{DataDir: dir}, "the only voter")

	for _, pattern := range []string{"log/*.wal", "state/sm-*/MANIFEST"} {
		dir := copyDataDir(t, lost.dirs[1])
		files, err := filepath.Glob(filepath.Join(dir, pattern))
		if err != nil || len(files) == 0 {
			t.Fatalf("Glob(%s) = %v, %v; want a match", pattern, files, err)
		}
		b, err := os.ReadFile(files[0])
		if err != nil {
			t.Fatal(err)
		}
		b[9] ^= 0xff
		if err := os.WriteFile(files[0], b, 0o600); err != nil {
			t.Fatal(err)
		}
		checkRejected("corrupt "+pattern, lockd.RecoverOptions{DataDir: dir}, "use another surviving node")
	}
}
