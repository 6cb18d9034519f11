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

// takeDescriptors opens what the process may open, and returns what gives it back.
func takeDescriptors() (giveBack func() error, err error) {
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

// starved is how many sets a store writes without descriptors.
const starved = 25

// starve asks everything of a store while its process has no descriptor left, and asks again when it has some.
func starve(d *checkpoint.Disk) error {
	if _, err := load(d); err != nil {
		return err
	}
	m := newModel()
	if err := d.Flush(m.step(1)); err != nil {
		return err
	}
	mark, stream, err := streamOfRestored()
	if err != nil {
		return err
	}
	other := options(filepath.Join(os.Getenv(childDir), "other"))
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
	giveBack, err := takeDescriptors()
	if err != nil {
		return err
	}
	for i := raft.Index(2); i <= starved; i++ { // needs new files
		if err := d.Flush(m.set(i, bulk(i)...)); err != nil {
			return fmt.Errorf("flush with the descriptors that were kept for it: %w", err)
		}
	}
	if _, err := d.Backup(nil); err == nil {
		return errors.New("kept a copy without descriptors")
	}
	if _, err := d.Restore(mark, stream); err == nil {
		return errors.New("restored without descriptors")
	}
	if _, err := checkpoint.Open(other); !errors.Is(err, syscall.EMFILE) {
		return fmt.Errorf("open without descriptors: %w", err)
	}
	if err := giveBack(); err != nil {
		return err
	}
	if second, err = checkpoint.Open(other); err == nil {
		_, err = load(second)
	}
	if err == nil {
		err = errors.Join(second.Close(), d.Flush(m.step(starved+1)))
	}
	fmt.Println("durable", d.Head().Index)
	return err
}

// TestNoDescriptors requires that a store whose process has no descriptor left flushes with its own, refuses what it cannot do, and goes on
// later. Nothing is taken for damaged, and the process does not end.
func TestNoDescriptors(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	out, err := child(t, "starve", dir, 0).CombinedOutput()
	if err != nil || told(string(out), "durable") != starved+1 {
		t.Fatalf("%v:\n%s", err, out)
	}
	m := at(1)
	for i := raft.Index(2); i <= starved; i++ {
		m.set(i, bulk(i)...)
	}
	m.step(starved + 1)
	m.check(t, openDisk(t, dir), false)
}
