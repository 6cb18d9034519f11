package rolling

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/test/releases"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// TestMixedVersionUpgrade upgrades a cluster under load, rolls it back and upgrades it again. This
// covers every combination of old and new leaders, followers and clients. Jobs of the old CLI must
// succeed only once across the second upgrade.
func TestMixedVersionUpgrade(t *testing.T) {
	tier.System(t)
	t.Parallel()
	oldBinary := oldBuild(t).path
	size := 5
	if testing.Short() {
		size = 3
	}
	mf := &mixedFleet{fleet: newFleet(t, size, true), oldBinary: oldBinary}
	for _, m := range mf.machines {
		m.binaryPath = oldBinary
		mf.start(m)
	}
	for _, m := range mf.machines {
		mf.awaitReady(m)
	}
	mf.load = startLoad(t, clientAddrs(mf.machines))
	mf.load.addFeatureClients()
	mf.load.awaitProgress()
	g := startGateway(t, clientAddrs(mf.machines))
	mf.addOldGateway()
	checkKeysWork(t, g)

	mf.isPinned = true
	mf.restartFollowerWith(mf.currentBinary)
	mf.transferLeadership(mf.machinesRunning(oldBinary)[0])
	for len(mf.machinesRunning(oldBinary)) > 1 {
		mf.restartWith(mf.machinesRunning(oldBinary)[0], mf.currentBinary)
	}
	mf.transferLeadership(mf.machinesRunning(mf.currentBinary)[0])
	checkKeysWork(t, g)
	mf.restartWith(mf.machinesRunning(oldBinary)[0], mf.currentBinary)
	checkKeysWork(t, g)
	mf.restartFollowerWith(oldBinary)
	for len(mf.machinesRunning(mf.currentBinary)) > 0 {
		mf.restartWith(mf.machinesRunning(mf.currentBinary)[0], oldBinary)
	}
	mf.isPinned = false
	jobs := startOldJobs(mf)
	mf.restartWith(mf.machines[0], mf.currentBinary)
	jobs.checkScheduleIsRejected(mf.machines[0], mf.machines[1])
	for len(mf.machinesRunning(oldBinary)) > 0 {
		mf.restartWith(mf.machinesRunning(oldBinary)[0], mf.currentBinary)
	}
	checkKeysWork(t, g)
	for _, m := range mf.machines {
		mf.awaitVersion(m, locktable.MaxVersion)
		mf.awaitHealthy(m)
	}
	mf.load.awaitProgress()
	requests := mf.load.finish()
	jobs.checkAfterUpgrade()
	checkOldKey(t, g)
	t.Logf("%d restarts with another binary, %d requests", mf.restarts, requests)
}

// TestMixedBootstrap creates a cluster from a mix of old nodes and current nodes. The first node in
// --initial-cluster creates the cluster. It runs one of the two versions, and the remaining nodes
// run the other version.
func TestMixedBootstrap(t *testing.T) {
	tier.System(t)
	t.Parallel()
	old, current := oldBuild(t).path, testcluster.Binary(t)
	for name, binaries := range map[string][]string{
		"old-first": {old, current, current},
		"new-first": {current, old, old},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, len(binaries), false)
			for i, m := range f.machines {
				m.binaryPath = binaries[i]
			}
			f.bootstrap()
			f.awaitVoters(f.machines...)
			for _, m := range f.machines {
				f.awaitReady(m)
				f.must(f.run("lock", "-e", m.clientAddr(), "mixed", "--", "true"))
			}
		})
	}
}

// TestMixedUpgradeThatSkipsARelease restarts one node of a 0.4.0 cluster with the current build.
// That node must name the upgrade path instead of serving, and the other two must keep serving. The
// same upgrade must succeed if all nodes are stopped first.
func TestMixedUpgradeThatSkipsARelease(t *testing.T) {
	tier.System(t)
	t.Parallel()
	releases.SkipUnlessSelected(t)
	const upgradePath = "through 0.5.0"
	all := releases.All(t)
	release := all[slices.IndexFunc(all, func(r releases.Release) bool { return r.Version == "0.4.0" })]
	old := testcluster.BinaryAt(t, release.Commit)
	f := newFleet(t, 3, false)
	for _, m := range f.machines {
		m.binaryPath = old
	}
	f.bootstrap()
	for _, m := range f.machines {
		f.awaitVersion(m, release.ClusterVersion)
	}
	endpoints := strings.Join(clientAddrs(f.machines), ",")
	lease, err := exec.CommandContext(t.Context(), old, "-e", endpoints, "--timeout", stepTimeout.String(),
		"lease", "acquire", "kept", "--ttl", "2h").Output()
	if err != nil {
		t.Fatalf("acquire a lease with the old CLI: %v", err)
	}

	upgraded := f.follower(f.machines)
	f.terminate(upgraded)
	upgraded.binaryPath = f.currentBinary
	f.start(upgraded)
	f.await("the health check and the log name the upgrade path", func() error {
		out, err := f.run("health", "--ready", "--http", upgraded.httpAddr())
		if err == nil {
			t.Fatalf("%s is ready in a cluster of version %d", upgraded.name, release.ClusterVersion)
		}
		if !strings.Contains(out+err.Error(), upgradePath) {
			return err
		}
		if log, err := os.ReadFile(upgraded.logFile); !strings.Contains(string(log), upgradePath) {
			return errors.Join(fmt.Errorf("the log lacks %q", upgradePath), err)
		}
		return nil
	})
	for _, m := range f.machines {
		if m != upgraded {
			f.awaitReady(m)
			checkOldClient(t, old, m)
		}
	}
	if f.get(upgraded, "/ready", nil) == nil {
		t.Errorf("%s became ready in a cluster of version %d", upgraded.name, release.ClusterVersion)
	}

	for _, m := range f.machines {
		f.terminate(m)
		m.binaryPath = f.currentBinary
	}
	f.bootstrap()
	for _, m := range f.machines {
		f.awaitVersion(m, locktable.MaxVersion)
	}
	f.must(f.run("-e", endpoints, "lease", "renew", strings.TrimSpace(string(lease))))
}

// A mixedFleet is a fleet under load whose nodes run either an old binary or the current one.
type mixedFleet struct {
	*fleet
	oldBinary string
	load      *load
	restarts  int
	isPinned  bool // restarted nodes keep the cluster at locktable.MinVersion, which permits a rollback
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
	pin := fmt.Sprint("--max-cluster-version=", locktable.MinVersion)
	m.flags = slices.DeleteFunc(m.flags, func(flag string) bool { return flag == pin })
	if mf.isPinned {
		m.flags = append(m.flags, pin)
	}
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
