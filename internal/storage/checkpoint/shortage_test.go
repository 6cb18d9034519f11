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
	var held []io.Closer
	for {
		f, err := os.Open(os.DevNull)
		if errors.Is(err, syscall.EMFILE) {
			break
		}
		if err != nil {
			return nil, err
		}
		held = append(held, f)
	}
	return func() error {
		var err error
		for _, f := range held {
			err = errors.Join(err, f.Close())
		}
		held = nil
		return err
	}, nil
}

// lastStarvedIndex is the last index that is flushed while descriptors are exhausted.
const lastStarvedIndex = 25

// starve is a child scenario that calls each store operation while the process has no free file
// descriptors, and continues after releasing them.
func starve(d *checkpoint.Disk) error {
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
	other := options(filepath.Join(os.Getenv(childDirEnv), "other"))
	second, err := checkpoint.Open(other)
	if err == nil {
		_, err = load(second)
	}
	if err == nil {
		err = errors.Join(second.Flush(newModel().step(1)), second.Close())
	}
	if err != nil {
		return err
	}
	release, err := exhaustDescriptors()
	if err != nil {
		return err
	}
	for i := raft.Index(2); i <= lastStarvedIndex; i++ { // enough data to require new files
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
	if _, err := checkpoint.Open(other); !errors.Is(err, syscall.EMFILE) {
		return fmt.Errorf("open without descriptors: got error %w, want EMFILE", err)
	}
	if err := release(); err != nil {
		return err
	}
	if second, err = checkpoint.Open(other); err == nil {
		_, err = load(second)
	}
	if err == nil {
		err = errors.Join(second.Close(), d.Flush(m.step(lastStarvedIndex+1)))
	}
	fmt.Println("durable", d.Head().Index)
	return err
}

// TestDescriptorExhaustion checks that Flush uses its reserved descriptors when the process has
// none left, and that other operations fail cleanly. The store must not report corruption or crash,
// and must work normally afterward.
func TestDescriptorExhaustion(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	out, err := childCommand(t, "starve", dir, 0).CombinedOutput()
	if err != nil || lastReported(string(out), "durable") != lastStarvedIndex+1 {
		t.Fatalf("child did not complete the scenario: %v:\n%s", err, out)
	}
	m := modelAt(1)
	for i := raft.Index(2); i <= lastStarvedIndex; i++ {
		m.apply(i, bulkRecords(i)...)
	}
	m.step(lastStarvedIndex + 1)
	m.check(t, openDisk(t, dir), false)
}
