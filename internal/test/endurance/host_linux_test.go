package endurance

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/testdisk"
	"github.com/lockd/lockd/internal/test/tier"
)

// newCgroup creates a version 1 cgroup with the given limits. It returns the cgroup's directory and
// a function that runs a command in it.
func newCgroup(
	t *testing.T,
	controller string,
	limits map[string]string,
) (dir string, command func(context.Context, string, ...string) *exec.Cmd) {
	t.Helper()
	text, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		t.Fatal(err)
	}
	parent := ""
	for line := range strings.Lines(string(text)) {
		if f := strings.SplitN(strings.TrimSpace(line), ":", 3); len(f) == 3 && f[1] == controller {
			parent = f[2]
		}
	}
	dir = filepath.Join("/sys/fs/cgroup", controller, parent, fmt.Sprintf("lockd-%d-%s", os.Getpid(), t.Name()))
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatalf("create cgroup: %v", err)
	}
	t.Cleanup(func() { // runs after the nodes have exited
		if err := os.Remove(dir); err != nil {
			t.Errorf("remove cgroup: %v", err)
		}
	})
	for name, limit := range limits {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(limit), 0o600); err != nil {
			t.Fatalf("set %s: %v", name, err)
		}
	}
	return dir, func(ctx context.Context, name string, args ...string) *exec.Cmd {
		enter := []string{"-c", `echo $$ > "$0" && exec "$@"`, filepath.Join(dir, "cgroup.procs"), name}
		return exec.CommandContext(ctx, "bash", append(enter, args...)...)
	}
}

// TestHostSlowCPU limits one node to 5% of a CPU. That node may fall behind, but it must not block
// the other nodes.
func TestHostSlowCPU(t *testing.T) {
	tier.Full(t)
	testdisk.RequireRoot(t)
	dir, slow := newCgroup(t, "cpu", map[string]string{"cpu.cfs_period_us": "100000", "cpu.cfs_quota_us": "5000"})
	testConstrainedHost(t, testcluster.Placement{Command: slow},
		func() bool { return !strings.Contains(readCgroupFile(t, dir, "cpu.stat"), "nr_throttled 0\n") })
}

// TestHostSmallMemory limits one node to 48 MiB of memory, including its page cache.
func TestHostSmallMemory(t *testing.T) {
	tier.Full(t)
	testdisk.RequireRoot(t)
	dir, small := newCgroup(t, "memory", map[string]string{"memory.limit_in_bytes": "48M"})
	testConstrainedHost(t, testcluster.Placement{Command: small},
		func() bool { return readCgroupFile(t, dir, "memory.failcnt") != "0\n" })
}

func readCgroupFile(t *testing.T, dir, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// testConstrainedHost runs three nodes under load, with the last one on a resource-limited host.
// Once limitHit returns true, it kills and restarts that node.
func testConstrainedHost(t *testing.T, constrained testcluster.Placement, limitHit func() bool) {
	t.Helper()
	cluster, checkAgreement := startRecordingCluster(t, testcluster.Placement{}, testcluster.Placement{}, constrained)
	l := newGrantLog()
	reader := newClient(t, cluster.Endpoints())
	stop := l.startWorkers(t, cluster.Endpoints(), numWorkers)
	defer stop()
	<-l.nextRound()
	<-l.nextRound()
	for end := time.Now().Add(time.Minute); !limitHit(); <-l.nextRound() {
		if time.Now().After(end) {
			t.Fatal("the resource limit was not reached within a minute")
		}
	}
	if !cluster.Running(2) {
		t.Errorf("the node exited unexpectedly:\n%s", cluster.Log(2))
	}
	cluster.Kill(2)
	cluster.Run(2)
	cluster.WaitReady()
	<-l.nextRound()
	stop()
	if !awaitCatchUp(t, cluster, 2) {
		t.Errorf("the node exited unexpectedly:\n%s", cluster.Log(2))
	}
	l.check(t.Context(), t, reader)
	checkAgreement()
}

// TestHostUptimeChangesAcrossRestarts restarts every node with its boot and monotonic clocks
// shifted by hours or days in either direction. No stored value may depend on these clocks, so
// leases with a TTL of one hour must still be held.
func TestHostUptimeChangesAcrossRestarts(t *testing.T) {
	tier.Full(t)
	testdisk.RequireRoot(t)
	starts := 0
	command := func(ctx context.Context, name string, args ...string) *exec.Cmd {
		starts++
		shift := fmt.Sprint([]int{0, 1_000_000, 30_000, 5_000_000, 10}[starts%5])
		return exec.CommandContext(ctx, "unshare",
			append([]string{"--time", "--boottime", shift, "--monotonic", shift, "--fork", "--kill-child", "--", name},
				args...)...)
	}
	var first, second float64
	for _, uptime := range []*float64{&first, &second} {
		out, err := command(t.Context(), "cat", "/proc/uptime").Output()
		if _, scanErr := fmt.Sscan(string(out), uptime); err != nil || scanErr != nil {
			t.Fatalf("%q: %v, %v", out, err, scanErr)
		}
	}
	if first-second < 900_000 {
		t.Fatalf("got uptimes of %.0fs and %.0fs, want a difference of at least 900,000s", first, second)
	}
	host := testcluster.Placement{Command: command}
	cluster, checkAgreement := startRecordingCluster(t, host, host, host)
	l := newGrantLog()
	reader := newClient(t, cluster.Endpoints())
	stop := l.startWorkers(t, cluster.Endpoints(), numWorkers)
	defer stop()
	for range 3 {
		<-l.nextRound()
		cluster.Kill(0, 1, 2)
		for i := range 3 {
			cluster.Run(i)
		}
		cluster.WaitReady()
		l.check(t.Context(), t, reader)
	}
	<-l.nextRound()
	stop()
	l.check(t.Context(), t, reader)
	checkAgreement()
}
