package rolling

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/lockd/locktable"
)

// supportsGossip reports whether the binary at path supports gossip.
func supportsGossip(t *testing.T, path string) bool {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), path, "help", "serve").CombinedOutput()
	if err != nil {
		t.Fatalf("%s help serve: %v: %s", path, err, out)
	}
	return bytes.Contains(out, []byte("--bootstrap-expect"))
}

// TestMixedVersionUpgrade upgrades a cluster under load, rolls it back and upgrades it again. This
// covers every combination of old and new leaders, followers and clients.
func TestMixedVersionUpgrade(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forEachOldVersion(t, testUpgradeFrom)
}

func testUpgradeFrom(t *testing.T, release binary) {
	oldBinary := release.path
	size := 5
	if testing.Short() {
		size = 3
	}
	mf := &mixedFleet{fleet: newFleet(t, size, supportsGossip(t, oldBinary)), oldBinary: oldBinary}
	for _, m := range mf.machines {
		m.binaryPath = oldBinary
		mf.start(m)
	}
	for _, m := range mf.machines {
		mf.awaitReady(m)
	}
	mf.load = startLoad(t, clientAddrs(mf.machines))
	if release.ClusterVersion >= locktable.VersionBreak {
		mf.awaitVersion(mf.leader(mf.machines), release.ClusterVersion)
		mf.load.addVersion3Clients()
	}
	mf.load.awaitProgress()
	g := startGateway(t, clientAddrs(mf.machines))
	checkKeys := checkKeysUnsupported
	if release.ClusterVersion >= locktable.VersionKeys {
		checkKeys = checkKeysWork
		mf.addOldGateway()
	}
	checkKeys(t, g)

	mf.restartFollowerWith(mf.currentBinary)
	mf.transferLeadership(mf.machinesRunning(oldBinary)[0])
	for len(mf.machinesRunning(oldBinary)) > 1 {
		mf.restartWith(mf.machinesRunning(oldBinary)[0], mf.currentBinary)
	}
	mf.transferLeadership(mf.machinesRunning(mf.currentBinary)[0])
	checkKeys(t, g)
	raisesVersion := release.ClusterVersion < locktable.MaxVersion
	if lastOldNode := mf.machinesRunning(oldBinary)[0]; raisesVersion {
		mf.upgradeWithVersionLimit(lastOldNode, release.ClusterVersion)
	} else {
		mf.restartWith(lastOldNode, mf.currentBinary)
	}
	checkKeys(t, g)
	mf.restartFollowerWith(oldBinary)
	for len(mf.machinesRunning(mf.currentBinary)) > 0 {
		mf.restartWith(mf.machinesRunning(mf.currentBinary)[0], oldBinary)
	}
	for len(mf.machinesRunning(oldBinary)) > 0 {
		mf.restartWith(mf.machinesRunning(oldBinary)[0], mf.currentBinary)
	}
	for _, m := range mf.machines {
		mf.awaitVersion(m, locktable.MaxVersion)
	}
	checkKeysWork(t, g)
	if raisesVersion {
		mf.checkLateRollbackFails()
	}
	for _, m := range mf.machines {
		mf.awaitHealthy(m)
	}
	mf.load.awaitProgress()
	requests := mf.load.finish()
	if release.ClusterVersion >= locktable.VersionKeys {
		checkOldKey(t, g)
	}
	t.Logf("%d restarts with another binary, %d requests", mf.restarts, requests)
}

// A mixedFleet is a fleet under load whose nodes run either an old binary or the current one.
type mixedFleet struct {
	*fleet
	oldBinary string
	load      *load
	restarts  int
}

// machinesRunning returns the machines that run the binary at path.
func (mf *mixedFleet) machinesRunning(path string) (list []*machine) {
	for _, m := range mf.machines {
		if m.binaryPath == path {
			list = append(list, m)
		}
	}
	return list
}

// restartWith restarts a node with the binary at path, and checks that it serves the old CLI.
func (mf *mixedFleet) restartWith(m *machine, path string) {
	mf.t.Helper()
	mf.terminate(m)
	m.binaryPath = path
	mf.start(m)
	mf.awaitReady(m)
	mf.load.awaitProgress()
	checkOldClient(mf.t, mf.oldBinary, m)
	mf.restarts++
}

// restartFollowerWith calls restartWith on a follower that does not run that binary yet.
func (mf *mixedFleet) restartFollowerWith(path string) {
	mf.t.Helper()
	leader := mf.leader(mf.machines)
	i := slices.IndexFunc(mf.machines, func(m *machine) bool { return m != leader && m.binaryPath != path })
	mf.restartWith(mf.machines[i], path)
}

// transferLeadership makes m the leader and waits until it has served some of the load.
func (mf *mixedFleet) transferLeadership(m *machine) {
	mf.t.Helper()
	if leader := mf.leader(mf.machines); leader != m {
		mf.must(mf.run("cluster", "transfer", m.name, "--http", leader.httpAddr()))
	}
	mf.await(m.name+" is the leader", func() error {
		if leader := mf.leader(mf.machines); leader != m {
			return fmt.Errorf("the leader is %s", leader.name)
		}
		return nil
	})
	mf.load.awaitProgress()
}

// upgradeWithVersionLimit upgrades the last old node with --max-cluster-version, which keeps a
// rollback possible; see docs/upgrade.md. The cluster version must be want before and afterward.
// If want is zero, any version is accepted as long as it does not change.
func (mf *mixedFleet) upgradeWithVersionLimit(m *machine, want uint64) {
	mf.t.Helper()
	version := mf.awaitUpgradeBlockedBy(m)
	if want != 0 && version != want {
		mf.t.Fatalf("cluster version = %d, want %d", version, want)
	}
	flags := m.flags
	m.flags = append(slices.Clone(flags), "--max-cluster-version", fmt.Sprint(version))
	mf.restartWith(m, mf.currentBinary)
	m.flags = flags
	if got := mf.awaitUpgradeBlockedBy(m); got != version {
		mf.t.Fatalf("cluster version = %d despite --max-cluster-version %d", got, version)
	}
}

// awaitUpgradeBlockedBy waits until the leader reports m as the only node that prevents an increase
// of the cluster version. It returns the current cluster version. The leader must run the current
// binary.
func (mf *mixedFleet) awaitUpgradeBlockedBy(m *machine) uint64 {
	mf.t.Helper()
	var s lockd.NodeStatus
	mf.await(m.name+" is the only node that blocks the version upgrade", func() error {
		s = lockd.NodeStatus{}
		if err := mf.get(mf.leader(mf.machines), "/status", &s); err != nil {
			return err
		}
		if len(s.HeldBackBy) != 1 || !strings.HasPrefix(s.HeldBackBy[0], m.name+": ") {
			return fmt.Errorf("got version %d, held back by %q", s.ClusterVersion, s.HeldBackBy)
		}
		return nil
	})
	return s.ClusterVersion
}

func (f *fleet) awaitVersion(m *machine, version uint64) {
	f.t.Helper()
	f.await(fmt.Sprintf("%s has cluster version %d", m.name, version), func() error {
		var s lockd.NodeStatus
		err := f.get(m, "/status", &s)
		if err == nil && s.ClusterVersion != version {
			err = fmt.Errorf("got version %d, held back by %q", s.ClusterVersion, s.HeldBackBy)
		}
		return err
	})
}

// checkLateRollbackFails starts the old binary on one node after the cluster version has been
// raised beyond what that binary supports. The node must exit or stay unready, and must recover
// when it is restarted with the current binary.
func (mf *mixedFleet) checkLateRollbackFails() {
	mf.t.Helper()
	m := mf.machines[0]
	mf.terminate(m)
	m.binaryPath = mf.oldBinary
	mf.start(m)
	mf.load.awaitProgress()
	if !m.Running() {
		mf.t.Logf("the old binary exited: %v\n%s", m.Wait(), testcluster.LogTail(m.logFile))
	} else if err := mf.get(m, "/ready", nil); err == nil {
		mf.t.Errorf("%s became ready, want it to exit or stay unready because its binary is too old", m.name)
	}
	m.Kill()
	m.binaryPath = mf.currentBinary
	mf.start(m)
	mf.awaitReady(m)
}

// checkOldClient acquires a lock on m with the old CLI.
func checkOldClient(t testing.TB, oldBinary string, m *machine) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), requestTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, oldBinary, "--endpoints", m.clientAddr(), "lock", "old-client", "--", "true")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("lock with the old CLI on %s: %v: %s", m.name, err, out)
	}
}
