package checkpoint_test

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
)

// These environment variables make the test binary run as a child process. The child runs a
// scenario in a directory and prints its progress until it finishes or is killed.
const (
	childScenarioEnv = "LOCKD_CHECKPOINT_SCENARIO"
	childDirEnv      = "LOCKD_CHECKPOINT_DIR"
	childStepEnv     = "LOCKD_CHECKPOINT_STEP"
	// childReserveEnv makes the child use the production value of Options.Reserve.
	childReserveEnv = "LOCKD_CHECKPOINT_RESERVE"
)

var scenarios = map[string]func(*checkpoint.Disk) error{
	"lifecycle": lifecycle,
	"flush":     flushForever,
	"compact":   compactOnce,
	"rebuild":   rebuild,
	"fill":      fillDisk,
	"starve":    runWithoutDescriptors,
}

func TestMain(m *testing.M) {
	scenario := scenarios[os.Getenv(childScenarioEnv)]
	if scenario == nil {
		os.Exit(m.Run())
	}
	if err := runScenario(scenario); err != nil {
		fmt.Println("error", err)
		os.Exit(1)
	}
}

func runScenario(scenario func(*checkpoint.Disk) error) error {
	stepsLeft, err := strconv.Atoi(os.Getenv(childStepEnv))
	if err != nil {
		return err
	}
	o := options(os.Getenv(childDirEnv))
	if os.Getenv(childReserveEnv) != "" {
		o.Reserve = checkpoint.DefaultReserve
	}
	if os.Getenv(childScenarioEnv) == "compact" {
		o = o.WithCompaction(compactThreshold)
	}
	d, err := checkpoint.Open(o.WithTrace(func(string) {
		if stepsLeft--; stepsLeft == 0 {
			self, _ := os.FindProcess(os.Getpid())
			_ = self.Kill()
			select {}
		}
	}))
	if err != nil {
		return err
	}
	return errors.Join(scenario(d), d.Close())
}

func childCommand(t *testing.T, scenario, dir string, step int) *exec.Cmd {
	t.Helper()
	c := exec.Command(os.Args[0])
	c.Env = append(os.Environ(), childScenarioEnv+"="+scenario, childDirEnv+"="+dir,
		childStepEnv+"="+strconv.Itoa(step))
	return c
}

// runChild runs a scenario in a child process that kills itself before the given step. It returns
// the child's output and reports whether the scenario finished without reaching that step.
func runChild(t *testing.T, scenario, dir string, step int) (output string, finished bool) {
	t.Helper()
	out, err := childCommand(t, scenario, dir, step).Output()
	var exit *exec.ExitError
	if err == nil {
		return string(out), true
	}
	if !errors.As(err, &exit) {
		t.Fatal(err)
	}
	if status, ok := exit.Sys().(syscall.WaitStatus); !ok || status.Signal() != syscall.SIGKILL {
		t.Fatalf("step %d: child failed: %v: %s", step, err, out)
	}
	return string(out), false
}

const (
	localIndex    = 2 // index of the state before the restore
	restoredIndex = 40
)

// restoredState returns the state that the lifecycle and rebuild scenarios install as a snapshot.
func restoredState() (*model, checkpoint.ChangeSet) {
	m := modelAt(restoredIndex)
	return m, checkpoint.ChangeSet{Head: m.head, Records: allRecords(m)}
}

func restoredSnapshot() (raft.SnapshotMeta, *bytes.Reader, error) {
	_, set := restoredState()
	s := checkpoint.OpenMemory(&checkpoint.Media{})
	var b bytes.Buffer
	err := s.Load(func(checkpoint.Record) error { return nil })
	if err == nil {
		err = s.Flush(set)
	}
	if err != nil {
		return raft.SnapshotMeta{}, nil, err
	}
	snapshot, err := s.Snapshot()
	if err == nil {
		_, err = b.ReadFrom(snapshot)
	}
	return set.SnapshotMeta, bytes.NewReader(b.Bytes()), err
}

// lifecycle is a scenario for a child process. It flushes change sets, writes a backup, installs a
// snapshot and flushes again.
func lifecycle(d *checkpoint.Disk) error {
	if _, err := load(d); err != nil {
		return err
	}
	m := newModel()
	for i := raft.Index(1); i <= localIndex; i++ {
		if err := d.Flush(m.step(i)); err != nil {
			return err
		}
		fmt.Println("durable", i)
	}
	if _, err := d.Backup(nil); err != nil {
		return err
	}
	fmt.Println("backup", localIndex)
	if err := installSnapshot(d, os.Stdout); err != nil {
		return err
	}
	m, _ = restoredState()
	if err := d.Flush(m.step(restoredIndex + 1)); err != nil {
		return err
	}
	fmt.Println("durable", restoredIndex+1)
	return nil
}

func installSnapshot(d *checkpoint.Disk, out io.Writer) error {
	meta, stream, err := restoredSnapshot()
	if err != nil {
		return err
	}
	staged, err := d.Restore(meta, stream)
	if err != nil {
		return err
	}
	if _, err := load(staged); err != nil {
		return err
	}
	fmt.Fprintln(out, "committing")
	if err := staged.Commit(); err != nil {
		return err
	}
	fmt.Fprintln(out, "durable", restoredIndex)
	return nil
}

// lastReported returns the number on the last line of out that starts with word, or 0 if there is
// no such line.
func lastReported(out, word string) (n raft.Index) {
	for line := range strings.Lines(out) {
		if rest, ok := strings.CutPrefix(line, word+" "); ok {
			v, _ := strconv.ParseUint(strings.TrimSpace(rest), 10, 64)
			n = raft.Index(v)
		}
	}
	return n
}

// TestCrashAtEveryStep kills a process before each step of the lifecycle scenario. The recovered
// state must be the one from before or after the interrupted operation.
func TestCrashAtEveryStep(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for step := 1; ; step++ {
		dir := t.TempDir()
		out, finished := runChild(t, "lifecycle", dir, step)
		d := openDisk(t, dir)
		head := d.Head()
		var m *model
		switch {
		case head.Index < lastReported(out, "durable"):
			t.Fatalf("step %d: recovered index %d, which is older than the child acknowledged:\n%s",
				step, head.Index, out)
		case head.Index <= localIndex:
			m = modelAt(head.Index)
		case !strings.Contains(out, "committing"):
			t.Fatalf("step %d: recovered index %d, but the child never called Commit:\n%s", step, head.Index, out)
		case head.Index == restoredIndex:
			m, _ = restoredState()
		default:
			m, _ = restoredState()
			m.step(restoredIndex + 1)
		}
		m.check(t, d, head.Index == restoredIndex)
		checkNoLeftovers(t, dir)
		if lastReported(out, "backup") > 0 {
			checkBackup(t, d, localIndex)
		}
		mustClose(t, d)
		if finished {
			if step < 15 {
				t.Errorf("the scenario finished after only %d steps, want at least 15", step)
			}
			return
		}
	}
}

func checkBackup(t *testing.T, d *checkpoint.Disk, index raft.Index) {
	t.Helper()
	backup, err := d.OpenBackup()
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, backup)
	if head, err := checkpoint.Verify(backup); err != nil || head.Index != index || backup.Mark().Index != index {
		t.Errorf("backup: got head index %d, metadata index %d and error %v; want index %d",
			head.Index, backup.Mark().Index, err, index)
	}
}

// rebuild is a scenario for a child process. It detects corruption and then installs a snapshot.
func rebuild(d *checkpoint.Disk) error {
	if _, err := load(d); !errors.Is(err, checkpoint.ErrCorrupt) {
		return fmt.Errorf("load: got error %w, want corruption", err)
	}
	return installSnapshot(d, os.Stdout)
}

// TestQuarantineSurvivesCrash kills a process before each step between detecting corruption and
// replacing the state. Until the replacement is durable, the corrupt store must be preserved and
// reported.
func TestQuarantineSurvivesCrash(t *testing.T) {
	tier.System(t)
	t.Parallel()
	corruptDir := t.TempDir()
	d := openDisk(t, corruptDir)
	mustLoad(t, d)
	mustFlush(t, d, newModel().step(1))
	mustClose(t, d)
	corruptFile(t, filepath.Join(currentDir(t, corruptDir), "MANIFEST"))
	manifest, err := os.ReadFile(filepath.Join(currentDir(t, corruptDir), "MANIFEST"))
	if err != nil {
		t.Fatal(err)
	}
	for step := 1; ; step++ {
		dir := t.TempDir()
		if err := os.CopyFS(dir, os.DirFS(corruptDir)); err != nil {
			t.Fatal(err)
		}
		out, finished := runChild(t, "rebuild", dir, step)
		d := openDisk(t, dir)
		m, _ := restoredState()
		if d.Head().Index == restoredIndex {
			m.check(t, d, true)
			checkNoLeftovers(t, dir)
		} else {
			var corruptErr *checkpoint.CorruptError
			if _, err := load(d); !errors.As(err, &corruptErr) {
				t.Fatalf("step %d: got error %v, want CorruptError; child output:\n%s", step, err, out)
			}
			found, err := os.ReadFile(filepath.Join(corruptErr.QuarantinePath, "MANIFEST"))
			if err != nil || !bytes.Equal(found, manifest) {
				t.Fatalf("step %d: %s does not contain the corrupt manifest: %v", step, corruptErr.QuarantinePath, err)
			}
			if lastReported(out, "durable") > 0 {
				t.Fatalf("step %d: got %v after the child acknowledged the replacement:\n%s", step, corruptErr, out)
			}
		}
		mustClose(t, d)
		if finished {
			return
		}
	}
}

// TestInstallStepOrder checks that a new store is synced before CURRENT refers to it, and that the
// old store is removed only afterward.
func TestInstallStepOrder(t *testing.T) {
	var steps []string
	randomSuffix := regexp.MustCompile(`-[0-9a-f]{16}`)
	d, err := checkpoint.Open(options(t.TempDir()).WithTrace(func(step string) {
		steps = append(steps, randomSuffix.ReplaceAllString(step, ""))
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, d)
	mustLoad(t, d)
	mustFlush(t, d, newModel().step(1))
	if err := installSnapshot(d, io.Discard); err != nil {
		t.Fatal(err)
	}
	want := []string{
		// Initial store.
		"write CURRENT.tmp", "sync CURRENT.tmp", "rename CURRENT.tmp CURRENT", "sync .",
		"build sm-40", "sync-files sm-40", "sync sm-40", "sync .",
		"write CURRENT.tmp", "sync CURRENT.tmp", "rename CURRENT.tmp CURRENT", "sync .",
		"remove sm-0",
	}
	if diff := cmp.Diff(want, steps); diff != "" {
		t.Errorf("steps (-want +got):\n%s", diff)
	}
}

// flushForever is a scenario for a child process. It flushes until the process is killed.
func flushForever(d *checkpoint.Disk) error {
	m := modelAt(d.Head().Index)
	if _, err := load(d); err != nil {
		return err
	}
	for {
		if err := d.Flush(m.step(m.head.Index + 1)); err != nil {
			return err
		}
		fmt.Println("durable", m.head.Index)
	}
}

// TestKilledWhileFlushing repeatedly kills a flushing process. Every acknowledged change set must
// survive, and none may be partially applied.
func TestKilledWhileFlushing(t *testing.T) {
	tier.System(t)
	t.Parallel()
	dir := t.TempDir()
	durableIndex := raft.Index(0)
	for round := range 6 {
		c := childCommand(t, "flush", dir, 0)
		out, err := c.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		scanner := bufio.NewScanner(out)
		for lines := 0; scanner.Scan(); lines++ {
			if _, err := fmt.Sscanf(scanner.Text(), "durable %d", &durableIndex); err != nil {
				t.Fatalf("round %d: unexpected child output %q", round, scanner.Text())
			}
			if lines == 20+17*round {
				if err := c.Process.Kill(); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := c.Wait(); err == nil {
			t.Fatal("child exited before it was killed")
		}
		d := openDisk(t, dir)
		if got := d.Head().Index; got < durableIndex || got > durableIndex+1 {
			t.Fatalf("round %d: recovered index %d, want %d or the next index", round, got, durableIndex)
		}
		modelAt(d.Head().Index).check(t, d, false)
		mustClose(t, d)
	}
}

// fillDisk is a scenario for a child process. It flushes until it has received 20 disk-full errors.
func fillDisk(d *checkpoint.Disk) error {
	if _, err := load(d); err != nil {
		return err
	}
	m := newModel()
	for fullErrors := 0; fullErrors < 20; {
		next := m.clone()
		set := next.apply(m.head.Index+1, bulkRecords(m.head.Index+1)...)
		switch err := d.Flush(set); {
		case err == nil:
			m = next
			fmt.Println("durable", m.head.Index)
		case errors.Is(err, raft.ErrDiskFull):
			fullErrors++
		default:
			return err
		}
	}
	fmt.Println("full", m.head.Index)
	return nil
}

// bulkRecords returns about 1 MB of records whose keys are unique to index.
func bulkRecords(index raft.Index) []checkpoint.Record {
	records := make([]checkpoint.Record, 1000)
	for i := range records {
		records[i] = put(fmt.Sprintf("%06d/%06d", index, i), strings.Repeat(fmt.Sprint(i%10), 1000))
	}
	return records
}
