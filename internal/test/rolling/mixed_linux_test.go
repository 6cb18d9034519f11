package rolling

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/releases"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/lockd/locktable"
)

// gossips reports whether a program knows gossip.
func gossips(t *testing.T, path string) bool {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), path, "help", "serve").CombinedOutput()
	if err != nil {
		t.Fatalf("%s help serve: %v: %s", path, err, out)
	}
	return bytes.Contains(out, []byte("--bootstrap-expect"))
}

// TestMixed upgrades a cluster under load, rolls it back and upgrades it again, so that old and new
// nodes follow old and new leaders and serve old and new clients. LOCKD_OLD is the commit to start
// from, or "releases" for every release.
func TestMixed(t *testing.T) {
	commit := os.Getenv("LOCKD_OLD")
	if commit == "" {
		t.Skip("upgrades real processes for a minute; run make upgrade")
	}
	from := []releases.Release{{Version: commit, Commit: commit}}
	if commit == "releases" {
		from = releases.All(t)
	}
	for _, release := range from {
		t.Run(release.Version, func(t *testing.T) {
			t.Parallel()
			testMixed(t, release)
		})
	}
}

func testMixed(t *testing.T, release releases.Release) {
	old := programAt(t, release.Commit)
	size := 5
	if testing.Short() {
		size = 3
	}
	x := &mix{fleet: newFleet(t, size, gossips(t, old)), old: old}
	for _, m := range x.machines {
		m.program = old
		x.start(m)
	}
	for _, m := range x.machines {
		x.awaitReady(m)
	}
	x.load = startLoad(t, clientsOf(x.machines))
	if release.ClusterVersion >= locktable.VersionSteering {
		x.awaitVersion(x.leader(x.machines), release.ClusterVersion)
		x.load.addVersion3()
	}
	x.load.more()

	x.changeFollower(program)
	x.lead(x.on(old)[0])
	for len(x.on(old)) > 1 {
		x.change(x.on(old)[0], program)
	}
	x.lead(x.on(program)[0])
	last := x.on(old)[0]
	version := x.awaitHeldBack(last)
	if release.ClusterVersion != 0 && version != release.ClusterVersion {
		t.Fatalf("cluster version = %d, want %d", version, release.ClusterVersion)
	}

	// One node with --max-cluster-version keeps the rollback possible; see docs/upgrade.md.
	flags := last.flags
	last.flags = append(slices.Clone(flags), "--max-cluster-version", fmt.Sprint(version))
	x.change(last, program)
	last.flags = flags
	if now := x.awaitHeldBack(last); now != version {
		t.Fatalf("cluster version = %d despite --max-cluster-version %d", now, version)
	}
	x.changeFollower(old)
	for len(x.on(program)) > 0 {
		x.change(x.on(program)[0], old)
	}
	for len(x.on(old)) > 0 {
		x.change(x.on(old)[0], program)
	}
	for _, m := range x.machines {
		x.awaitVersion(m, locktable.VersionMax)
	}
	x.tooLate()
	for _, m := range x.machines {
		x.awaitWell(m)
	}
	requests := x.load.finish()
	t.Logf("%d restarts with another binary, %d requests", x.changes, requests)
}

// mix is a fleet of two programs.
type mix struct {
	*fleet
	old     string
	load    *load
	changes int
}

// on returns the machines that run a program.
func (x *mix) on(program string) (list []*machine) {
	for _, m := range x.machines {
		if m.program == program {
			list = append(list, m)
		}
	}
	return list
}

// change restarts a node with another program.
func (x *mix) change(m *machine, to string) {
	x.t.Helper()
	x.terminate(m)
	m.program = to
	x.start(m)
	x.awaitReady(m)
	x.load.more()
	oldClient(x.t, x.old, m)
	x.changes++
}

// changeFollower changes a node that does not lead, and does not run the program yet.
func (x *mix) changeFollower(to string) {
	x.t.Helper()
	leader := x.leader(x.machines)
	i := slices.IndexFunc(x.machines, func(m *machine) bool { return m != leader && m.program != to })
	x.change(x.machines[i], to)
}

// lead lets a node lead the others, and be asked for a while.
func (x *mix) lead(m *machine) {
	x.t.Helper()
	if leader := x.leader(x.machines); leader != m {
		x.must(x.run("cluster", "transfer", m.name, "--http", leader.http()))
	}
	x.await(m.name+" leads", func() error {
		if leader := x.leader(x.machines); leader != m {
			return fmt.Errorf("%s leads", leader.name)
		}
		return nil
	})
	x.load.more()
}

// awaitHeldBack waits until the leader, which must run the new binary, reports m as the only node
// that holds the cluster version back. It returns that version.
func (x *mix) awaitHeldBack(m *machine) uint64 {
	x.t.Helper()
	var s lockd.NodeStatus
	x.await(m.name+" holds the cluster version back", func() error {
		s = lockd.NodeStatus{}
		if err := x.get(x.leader(x.machines), "/status", &s); err != nil {
			return err
		}
		if len(s.HeldBackBy) != 1 || !strings.HasPrefix(s.HeldBackBy[0], m.name+": ") {
			return fmt.Errorf("version %d, held back by %q", s.ClusterVersion, s.HeldBackBy)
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
			err = fmt.Errorf("it has version %d, held back by %q", s.ClusterVersion, s.HeldBackBy)
		}
		return err
	})
}

// tooLate starts the old program on a node of a cluster that has a version it does not know. It must end, or never be ready, and the new
// program goes on where it was.
func (x *mix) tooLate() {
	x.t.Helper()
	m := x.machines[0]
	x.terminate(m)
	m.program = x.old
	x.start(m)
	x.load.more()
	select {
	case <-m.ended:
		x.t.Logf("the old program ends: %v\n%s", m.end, tail(m.log))
		m.cmd = nil
	default:
		if err := x.get(m, "/ready", nil); err == nil {
			x.t.Errorf("%s is ready with a program that does not know the cluster version", m.name)
		}
		x.kill(m)
	}
	m.program = program
	x.start(m)
	x.awaitReady(m)
}

// oldClient takes a lock by the old program, at the node that was changed.
func oldClient(t testing.TB, old string, m *machine) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, old, "--endpoints", m.client(), "lock", "by-the-old", "--", "true")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("the old program takes a lock of %s: %v: %s", m.name, err, out)
	}
}
