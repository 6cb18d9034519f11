package endurance

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/testdisk"
	"github.com/lockd/lockd/internal/test/tier"
)

// A corruption is a way to corrupt a file while its node is stopped. If apply is nil, the file is
// replaced with an old copy.
type corruption struct {
	name  string
	apply func(path string, rng *rand.Rand) error
}

var corruptions = []corruption{
	{"bit flip near the start", func(path string, rng *rand.Rand) error { return flipBit(path, rng, 0, 0.01) }},
	{"bit flip anywhere", func(path string, rng *rand.Rand) error { return flipBit(path, rng, 0, 1) }},
	{"truncated tail", func(path string, rng *rand.Rand) error {
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.Truncate(path, int64(float64(len(bytes.TrimRight(b, "\x00")))*rng.Float64()))
	}},
	{"emptied", func(path string, _ *rand.Rand) error { return os.Truncate(path, 0) }},
	{"deleted", func(path string, _ *rand.Rand) error { return os.RemoveAll(path) }},
	{"replaced with an old copy", nil},
}

// flipBit flips one bit of a random nonzero byte. The byte is chosen between the offsets from and
// to, which are fractions of the file size. Zero bytes are skipped because they may be unused
// space.
func flipBit(path string, rng *rand.Rand, from, to float64) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var nonzero []int
	for i := int(from * float64(len(b))); i < max(64, int(to*float64(len(b)))) && i < len(b); i++ {
		if b[i] != 0 {
			nonzero = append(nonzero, i)
		}
	}
	if len(nonzero) == 0 {
		return nil
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	i := nonzero[rng.IntN(len(nonzero))]
	_, err = f.WriteAt([]byte{b[i] ^ 1<<rng.IntN(8)}, int64(i))
	if e := f.Close(); err == nil {
		err = e
	}
	return err
}

// filesByKind returns one relative path for each kind of file or directory in a data directory. The
// kind is the path with each number replaced by "#".
func filesByKind(t *testing.T, dataDir string) map[string]string {
	t.Helper()
	numbers := regexp.MustCompile(`[0-9a-f]{6,}|[0-9]+`)
	files := map[string]string{}
	err := filepath.WalkDir(dataDir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name, err := filepath.Rel(dataDir, path)
		files[numbers.ReplaceAllString(name, "#")] = name
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// copyTree replaces dst with an exact copy of src, preserving sparse files.
func copyTree(t *testing.T, src, dst string) {
	t.Helper()
	if err := os.RemoveAll(dst); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), "cp", "-a", src, dst).CombinedOutput(); err != nil {
		t.Fatalf("copy %s: %v: %s", src, err, out)
	}
}

// TestDiskCorruptFiles repeatedly kills one of three nodes under load and corrupts one of its files
// or directories. The node must either exit with an error, or recover and reach the same state as
// the other nodes. No acknowledged grant may be lost. LOCKD_DAMAGES=6 applies every corruption to
// every kind of file.
func TestDiskCorruptFiles(t *testing.T) {
	tier.Full(t)
	testdisk.RequireRoot(t)
	home := t.TempDir()
	cluster, checkAgreement := startRecordingCluster(t, testcluster.Placement{}, testcluster.Placement{},
		testcluster.Placement{Dir: home})
	l := newGrantLog()
	reader := newClient(t, cluster.Endpoints())
	stop := l.startWorkers(t, cluster.Endpoints(), 2)
	defer stop()
	<-l.nextRound()
	const victim = 2
	v := &victimNode{
		t:          t,
		cluster:    cluster,
		node:       victim,
		dataDir:    filepath.Join(home, "data"),
		backupDir:  filepath.Join(home, "before"),
		oldCopyDir: filepath.Join(home, "old"),
	}
	cluster.Kill(victim)
	copyTree(t, v.dataDir, v.oldCopyDir)
	cluster.Run(victim)
	cluster.WaitReady()
	<-l.nextRound()
	rng := rand.New(rand.NewPCG(seeds.First(t), 1))
	for round := range seeds.EnvInt(t, "LOCKD_DAMAGES", 1) {
		for i, kind := range slices.Sorted(maps.Keys(filesByKind(t, v.dataDir))) {
			c := corruptions[(i+round)%len(corruptions)]
			v.corrupt(kind, c, rng)
		}
		l.check(t.Context(), t, reader)
	}
	<-l.nextRound()
	stop()
	if !awaitCatchUp(t, cluster, victim) {
		t.Errorf("the node exited unexpectedly:\n%s", cluster.Log(victim))
	}
	l.check(t.Context(), t, reader)
	checkAgreement()
	if v.failedStarts == 0 || v.recoveries == 0 {
		t.Errorf("got %d failed starts and %d recoveries, want at least one of each", v.failedStarts, v.recoveries)
	}
	t.Logf("%d cases: %d failed starts, %d recoveries; %d grants acknowledged",
		v.failedStarts+v.recoveries, v.failedStarts, v.recoveries, l.grants)
}

// A victimNode is the node whose files are corrupted.
type victimNode struct {
	t                              *testing.T
	cluster                        *testcluster.Processes
	node                           int
	dataDir, backupDir, oldCopyDir string
	failedStarts, recoveries       int
}

// corrupt kills the node, corrupts one of its files and restarts it. If the node fails to start,
// corrupt restores the uncorrupted files. That is safe because the node has sent no messages since
// it was killed.
func (v *victimNode) corrupt(kind string, c corruption, rng *rand.Rand) {
	v.t.Helper()
	v.cluster.Kill(v.node)
	copyTree(v.t, v.dataDir, v.backupDir)
	name, exists := filesByKind(v.t, v.dataDir)[kind]
	if !exists {
		v.t.Logf("%s: no such file at the moment", kind)
		v.start()
		return
	}
	path := filepath.Join(v.dataDir, name)
	info, err := os.Stat(path)
	old, hasOld := filesByKind(v.t, v.oldCopyDir)[kind]
	switch {
	case err != nil:
	case c.apply == nil && hasOld && kind != ".":
		copyTree(v.t, filepath.Join(v.oldCopyDir, old), path)
	case c.apply == nil || info.IsDir():
		c.name, err = "deleted", os.RemoveAll(path)
	default:
		err = c.apply(path, rng)
	}
	if err != nil {
		v.t.Fatalf("%s: %s: %v", name, c.name, err)
	}
	v.cluster.Run(v.node)
	if awaitCatchUp(v.t, v.cluster, v.node) {
		v.recoveries++
		v.t.Logf("%s: %s: recovered", name, c.name)
		return
	}
	log := v.cluster.Log(v.node)
	v.failedStarts++
	v.t.Logf("%s: %s: failed to start: %s", name, c.name, lastLine(log))
	if strings.Contains(log, "panic") || strings.Contains(log, "SIGBUS") || strings.Contains(log, "goroutine ") {
		v.t.Errorf("%s: %s: the node crashed, want an error exit:\n%s", name, c.name, log)
	}
	_ = v.cluster.Stop(v.node) // the node has already exited
	copyTree(v.t, v.backupDir, v.dataDir)
	v.start()
}

func (v *victimNode) start() {
	v.t.Helper()
	v.cluster.Run(v.node)
	v.cluster.WaitReady()
	if !awaitCatchUp(v.t, v.cluster, v.node) {
		v.t.Fatalf("the node exited unexpectedly:\n%s", v.cluster.Log(v.node))
	}
}

func lastLine(s string) string {
	lines := strings.Split(strings.TrimSpace(s), "\n")
	return fmt.Sprint(lines[len(lines)-1])
}
