//go:build unix

package checkpoint_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
)

// exhaustDescriptors opens files until the process reaches its limit, and returns a function that
// closes them.
func exhaustDescriptors() (release func() error, err error) {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return nil, err
	}
	limit.Cur = min(limit.Cur, 512)
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return nil, err
	}
	var openFiles []io.Closer
	for {
		f, err := os.Open(os.DevNull)
		if errors.Is(err, syscall.EMFILE) {
			break
		}
		if err != nil {
			return nil, err
		}
		openFiles = append(openFiles, f)
	}
	return func() error {
		var err error
		for _, f := range openFiles {
			err = errors.Join(err, f.Close())
		}
		openFiles = nil
		return err
	}, nil
}

// lastExhaustedIndex is the last index that is flushed while descriptors are exhausted.
const lastExhaustedIndex = 25

// runWithoutDescriptors is a scenario for a child process. It calls each store operation while the
// process has no free file descriptors, and continues after releasing them.
func runWithoutDescriptors(d *checkpoint.Disk) error {
	if _, err := load(d); err != nil {
		return err
	}
	m := newModel()
	if err := d.Flush(m.step(1)); err != nil {
		return err
	}
	meta, stream, err := restoredSnapshot()
	if err != nil {
		return err
	}
	otherOptions := options(filepath.Join(os.Getenv(childDirEnv), "other"))
	otherDisk, err := checkpoint.Open(otherOptions)
	if err == nil {
		_, err = load(otherDisk)
	}
	if err == nil {
		err = errors.Join(otherDisk.Flush(newModel().step(1)), otherDisk.Close())
	}
	if err != nil {
		return err
	}
	release, err := exhaustDescriptors()
	if err != nil {
		return err
	}
	for i := raft.Index(2); i <= lastExhaustedIndex; i++ { // enough data to require new files
		if err := d.Flush(m.apply(i, bulkRecords(i)...)); err != nil {
			return fmt.Errorf("flush using reserved descriptors: %w", err)
		}
	}
	if _, err := d.Backup(nil); err == nil {
		return errors.New("backup succeeded without descriptors")
	}
	if _, err := d.Restore(meta, stream); err == nil {
		return errors.New("restore succeeded without descriptors")
	}
	if _, err := checkpoint.Open(otherOptions); !errors.Is(err, syscall.EMFILE) {
		return fmt.Errorf("open without descriptors: got error %w, want EMFILE", err)
	}
	if err := release(); err != nil {
		return err
	}
	if otherDisk, err = checkpoint.Open(otherOptions); err == nil {
		_, err = load(otherDisk)
	}
	if err == nil {
		err = errors.Join(otherDisk.Close(), d.Flush(m.step(lastExhaustedIndex+1)))
	}
	fmt.Println("durable", d.Head().Index)
	return err
}

// TestDescriptorExhaustion checks that Flush uses its reserved descriptors when the process has
// none left, and that other operations fail cleanly. The store must not report corruption or crash,
// and must work normally afterward.
func TestDescriptorExhaustion(t *testing.T) {
	tier.System(t)
	t.Parallel()
	dir := t.TempDir()
	out, err := childCommand(t, "starve", dir, 0).CombinedOutput()
	if err != nil || lastReported(string(out), "durable") != lastExhaustedIndex+1 {
		t.Fatalf("child did not complete the scenario: %v:\n%s", err, out)
	}
	m := modelAt(1)
	for i := raft.Index(2); i <= lastExhaustedIndex; i++ {
		m.apply(i, bulkRecords(i)...)
	}
	m.step(lastExhaustedIndex + 1)
	m.check(t, openDisk(t, dir), false)
}
