package checkpoint

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"time"

	"github.com/dgraph-io/badger/v4"
)

// WriteNewerHead overwrites the stored head with one that has a newer version and additional data.
func (d *Disk) WriteNewerHead() error {
	return d.current.db.Update(func(txn *badger.Txn) error {
		b := append(d.head.encode(false), "more"...)
		b[0] = headVersion + 1
		binary.LittleEndian.PutUint32(b[len(b)-headChecksumBytes:],
			crc32.Checksum(b[:len(b)-headChecksumBytes], castagnoli))
		return txn.Set(headKey, b)
	})
}

// WithTrace returns a copy of o that calls trace before each file operation.
func (o Options) WithTrace(trace func(step string)) Options {
	o.trace = trace
	return o
}

// WithStalledCommits returns a copy of o whose commits do not return until resume is closed.
func (o Options) WithStalledCommits(resume <-chan struct{}) Options {
	o.commit = func(txn *badger.Txn) error {
		defer func() { <-resume }()
		return txn.Commit()
	}
	return o
}

// SetTimeout changes the timeout of an open store, so that Close can succeed after a forced
// timeout.
func (d *Disk) SetTimeout(timeout time.Duration) { d.opt.Timeout = timeout }

// LockFile returns the file that holds the directory lock.
func (d *Disk) LockFile() *os.File { return d.lock }

// CheckTable validates the footer of a Badger table.
func CheckTable(path string) error { return checkTable(path) }

// ExpiryStep returns the index of the step at which timeout expires, given the duration of each
// step. It returns -1 if the timeout does not expire.
func ExpiryStep(timeout time.Duration, steps ...time.Duration) int {
	tracker := newTimeoutTracker(timeout)
	for i, d := range steps {
		if tracker.consume(d) {
			return i
		}
	}
	return -1
}

// WithCompaction returns a copy of o that compacts when the tables exceed twice the state size by
// the given number of bytes.
func (o Options) WithCompaction(bytes int) Options {
	o.compactBytes = bytes
	return o
}

// TablesPerLevel returns the number of tables at each level of the Badger store in dir.
func TablesPerLevel(dir string) (levels []int, err error) {
	f, err := os.Open(filepath.Join(dir, badger.ManifestFilename))
	if err != nil {
		return nil, err
	}
	m, _, err := badger.ReplayManifestFile(f, 0, badger.DefaultOptions(dir))
	for _, l := range m.Levels {
		levels = append(levels, len(l.Tables))
	}
	return levels, errors.Join(err, f.Close())
}

// CopyToNewStore runs the catch-up step of a compaction on an empty store, and then drops that
// store. It calls onOpen before the step.
func (d *Disk) CopyToNewStore(onOpen func()) error {
	dst, err := d.createGeneration(newStoreName(0), d.head, func(func(Record) error) error { return nil })
	if err != nil {
		return err
	}
	defer d.drop(dst)
	onOpen()
	_, err = d.copyChanges(dst.db, d.current.db, 0)
	return err
}
