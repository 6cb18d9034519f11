package rolling

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/releases"
	"github.com/lockd/lockd/lockd/locktable"
)

// fixedListRelease returns release 0.2.0, the last one whose --initial-cluster list must stay
// the same for the life of a data directory.
func fixedListRelease(t *testing.T) releases.Release {
	t.Helper()
	all := releases.All(t)
	i := slices.IndexFunc(all, func(r releases.Release) bool { return r.Version == "0.2.0" })
	if i < 0 {
		t.Fatal("release 0.2.0 is not listed")
	}
	needHistory(t, all[i].Commit)
	return all[i]
}

// TestReplaceDeadNodeAfterUpgrade replaces a node of a cluster that 0.2.0 created and that was
// upgraded with --max-cluster-version. It then rolls all nodes back, and upgrades them again.
// The load runs throughout.
func TestReplaceDeadNodeAfterUpgrade(t *testing.T) {
	forEachReplacement(t, func(t *testing.T, r replacement) {
		t.Helper()
		release := fixedListRelease(t)
		x := &mix{fleet: newFleet(t, 3, false), old: programAt(t, release.Commit)}
		for _, m := range x.machines {
			m.program = x.old
		}
		x.found()
		x.awaitVersion(x.leader(x.machines), release.ClusterVersion)
		x.load = startLoad(t, clientsOf(x.machines))
		for _, m := range x.machines {
			m.flags = append(m.flags, "--max-cluster-version", fmt.Sprint(release.ClusterVersion))
			x.change(m, program)
		}
		x.awaitHealthyVoters()

		next := r.run(x)
		usual := next.flags
		x.rollBack(next)

		next.flags = usual
		for _, m := range x.machines {
			m.flags = withoutFlag(m.flags, "--max-cluster-version")
			x.change(m, program)
		}
		for _, m := range x.machines {
			x.awaitVersion(m, locktable.VersionMax)
		}
		x.awaitHealthyVoters()
		t.Logf("%d requests", x.load.finish())
	})
}

// rollBack restarts all nodes with 0.2.0. That release opens the directory of a node that has
// joined a running cluster only without --initial-cluster.
func (x *mix) rollBack(joined *machine) {
	x.t.Helper()
	if slices.Contains(joined.flags, "--initial-cluster") {
		x.terminate(joined)
		joined.program = x.old
		x.start(joined)
		if err := x.awaitEnd(joined); err == nil || !strings.Contains(tail(joined.log), "belongs to another node") {
			x.t.Fatalf("0.2.0 with --initial-cluster exited with %v, want a rejected data directory", err)
		}
		joined.flags = append(withoutFlag(joined.flags, "--initial-cluster"), joinFlags(joined, x.machines[0])...)
		x.start(joined)
		x.awaitWell(joined)
	}
	for len(x.on(program)) > 0 {
		x.change(x.on(program)[0], x.old)
	}
	for _, m := range x.machines {
		x.awaitHealthyVoters()
		x.lead(m)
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

// TestMixedBootstrap creates a cluster from a list of 0.2.0 nodes and current nodes. The first
// listed node, which creates the cluster, runs one build and the other nodes run the other.
func TestMixedBootstrap(t *testing.T) {
	if os.Getenv("LOCKD_OLD") == "" {
		t.Skip("builds release 0.2.0; run make upgrade")
	}
	release := fixedListRelease(t)
	old := programAt(t, release.Commit)
	for name, programs := range map[string][]string{
		"old-first": {old, program, program},
		"new-first": {program, old, old},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, len(programs), false)
			for i, m := range f.machines {
				m.program = programs[i]
			}
			f.found()
			f.awaitVoters(f.machines...)
			for _, m := range f.machines {
				f.awaitVersion(m, release.ClusterVersion)
				f.must(f.run("lock", "-e", m.client(), "mixed", "--", "true"))
			}
		})
	}
}
