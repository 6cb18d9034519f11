package rolling

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/releases"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd/locktable"
)

// TestMixedVersionReplacement creates a cluster with version 0.2.0, upgrades it with
// --max-cluster-version, and replaces a node. It then rolls all nodes back and upgrades them again.
// The load runs throughout. Version 0.2.0 is the last version that does not allow --initial-cluster
// to change once the data directory exists.
func TestMixedVersionReplacement(t *testing.T) {
	tier.System(t)
	versions := oldVersions(t)
	i := slices.IndexFunc(versions, func(r releases.Release) bool { return r.Version == "0.2.0" })
	if i < 0 || testing.Short() {
		t.Skip("replaces a node in six clusters of release 0.2.0; run make soak SUITE=upgrade")
	}
	release := buildOld(t, versions[i])
	forEachReplacement(t, func(t *testing.T, r replacement) {
		t.Helper()
		mf := &mixedFleet{fleet: newFleet(t, 3, false), oldBinary: release.path}
		for _, m := range mf.machines {
			m.binaryPath = mf.oldBinary
		}
		mf.bootstrap()
		mf.awaitVersion(mf.leader(mf.machines), release.ClusterVersion)
		mf.load = startLoad(t, clientAddrs(mf.machines))
		for _, m := range mf.machines {
			m.flags = append(m.flags, "--max-cluster-version", fmt.Sprint(release.ClusterVersion))
			mf.restartWith(m, mf.currentBinary)
		}
		mf.awaitHealthyVoters()

		next := r.run(mf)
		originalFlags := next.flags
		mf.rollBack(next)

		next.flags = originalFlags
		for _, m := range mf.machines {
			m.flags = withoutFlag(m.flags, "--max-cluster-version")
			mf.restartWith(m, mf.currentBinary)
		}
		for _, m := range mf.machines {
			mf.awaitVersion(m, locktable.MaxVersion)
		}
		mf.awaitHealthyVoters()
		t.Logf("%d requests", mf.load.finish())
	})
}

// rollBack restarts all nodes with version 0.2.0. The argument is the node that joined the running
// cluster. Version 0.2.0 rejects that node's data directory if --initial-cluster is set, so
// rollBack removes the flag.
func (mf *mixedFleet) rollBack(newNode *machine) {
	mf.t.Helper()
	if slices.Contains(newNode.flags, "--initial-cluster") {
		mf.terminate(newNode)
		newNode.binaryPath = mf.oldBinary
		mf.start(newNode)
		if err := newNode.Wait(); err == nil ||
			!strings.Contains(testcluster.LogTail(newNode.logFile), "belongs to another node") {
			mf.t.Fatalf("0.2.0 with --initial-cluster exited with %v, want a rejected data directory", err)
		}
		newNode.flags = append(withoutFlag(newNode.flags, "--initial-cluster"), joinFlags(newNode, mf.machines[0])...)
		mf.start(newNode)
		mf.awaitHealthy(newNode)
	}
	for len(mf.machinesRunning(mf.currentBinary)) > 0 {
		mf.restartWith(mf.machinesRunning(mf.currentBinary)[0], mf.oldBinary)
	}
	for _, m := range mf.machines {
		mf.awaitHealthyVoters()
		mf.transferLeadership(m)
	}
}

// withoutFlag returns a copy of flags without the named flag and its value.
func withoutFlag(flags []string, name string) []string {
	i := slices.Index(flags, name)
	if i < 0 {
		return slices.Clone(flags)
	}
	return slices.Concat(flags[:i], flags[i+2:])
}

// TestMixedBootstrap creates a cluster from a mix of old nodes and current nodes. The first node in
// --initial-cluster creates the cluster. It runs one of the two versions, and the remaining nodes
// run the other version.
func TestMixedBootstrap(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forEachOldVersion(t, testMixedBootstrap)
}

func testMixedBootstrap(t *testing.T, release binary) {
	if release.ClusterVersion <= locktable.VersionFirst {
		t.Skip("this version does not report its cluster version")
	}
	old, current := release.path, testcluster.Binary(t)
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
				f.awaitVersion(m, release.ClusterVersion)
				f.must(f.run("lock", "-e", m.clientAddr(), "mixed", "--", "true"))
			}
		})
	}
}
