package checkpoint

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/dgraph-io/badger/v4"

	"github.com/lockd/lockd/raft"
)

const (
	// spareFiles are kept for the files that badger makes.
	spareFiles = 32
	// spareLeast is how many it may need at once: a log, a table, and a directory for each.
	spareLeast = 8
)

// prepare looks at a directory before badger opens it. Badger takes some of what a crash leaves for damage, turns errors of the system into
// text, and ends the process over a file that it cannot open.
func prepare(o badger.Options) error {
	entries, err := os.ReadDir(o.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var held []*os.File
	for _, e := range entries {
		if e.IsDir() {
			continue
		}
		path := filepath.Join(o.Dir, e.Name())
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err == nil {
			held = append(held, f)
			err = removeEmptyLog(f)
		}
		if err != nil {
			return errors.Join(err, closeAll(held))
		}
	}
	if err := errors.Join(mayOpen(o.Dir), closeAll(held)); err != nil {
		return err
	}
	return checkTables(o)
}

// removeEmptyLog removes a log of badger's that a crash has left without a byte: one that was just made, or emptied to be removed.
func removeEmptyLog(f *os.File) error {
	if name := f.Name(); !strings.HasSuffix(name, ".mem") && !strings.HasSuffix(name, ".vlog") {
		return nil
	}
	s, err := f.Stat()
	if err != nil || s.Size() > 0 {
		return err
	}
	return os.Remove(f.Name())
}

// spare holds descriptors that badger may need at once, so that there are some whatever else the process opens.
type spare struct{ held []*os.File }

// fill takes what is missing. The error tells that there are too few, and wraps raft.ErrShortage.
func (s *spare) fill(dir string) error {
	var err error
	for err == nil && len(s.held) < spareFiles {
		var f *os.File
		if f, err = os.Open(dir); err == nil {
			s.held = append(s.held, f)
		}
	}
	if len(s.held) < spareLeast {
		return fmt.Errorf("checkpoint: %w: %w", raft.ErrShortage, err)
	}
	return nil
}

// lend gives them all back, right before badger may need them.
func (s *spare) lend() error {
	held := s.held
	s.held = nil
	return closeAll(held)
}

// mayOpen reports whether the process can open as many files as badger may need at once. The error wraps raft.ErrShortage.
func mayOpen(dir string) error {
	var s spare
	return errors.Join(s.fill(dir), s.lend())
}

func closeAll(files []*os.File) error {
	var err error
	for _, f := range files {
		err = errors.Join(err, f.Close())
	}
	return err
}

// environment tells an error that says nothing about the files: another process, permissions, no room, no memory. Of what badger returns
// only the text is left.
func environment(err error) bool {
	for _, e := range []error{raft.ErrDiskFull, raft.ErrShortage, errFault, fs.ErrPermission} {
		if errors.Is(err, e) {
			return true
		}
	}
	for _, e := range []syscall.Errno{
		syscall.EWOULDBLOCK, syscall.EMFILE, syscall.ENFILE, syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG, syscall.ENOMEM, syscall.EROFS,
		syscall.EACCES, syscall.EPERM, syscall.EINTR,
	} {
		if errors.Is(err, e) || strings.Contains(err.Error(), e.Error()) {
			return true
		}
	}
	return false
}
