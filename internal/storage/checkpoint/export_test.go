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

// LaterHead gives the store a head of a later version, with more behind what this one knows.
func (d *Disk) LaterHead() error {
	return d.used.db.Update(func(txn *badger.Txn) error {
		b := append(d.head.encode(false), "more"...)
		b[0] = headVersion + 1
		binary.LittleEndian.PutUint32(b[len(b)-headSum:], crc32.Checksum(b[:len(b)-headSum], castagnoli))
		return txn.Set(headKey, b)
	})
}

// WithTrace returns options whose store tells of each step on the disk before it takes it.
func (o Options) WithTrace(trace func(step string)) Options {
	o.trace = trace
	return o
}

// SetDeadline gives a store that has failed the time to close.
func (d *Disk) SetDeadline(deadline time.Duration) { d.opt.Deadline = deadline }

// Lock returns the descriptor that keeps other processes out.
func (d *Disk) Lock() *os.File { return d.lock }

// CheckTable looks at the end of a table.
func CheckTable(path string) error { return checkTable(path) }

// Patience reports after which of the steps, each of which took so long, the patience with a disk ends; -1 if it does not.
func Patience(limit time.Duration, took ...time.Duration) int {
	p := newPatience(limit)
	for i, d := range took {
		if p.ends(d) {
			return i
		}
	}
	return -1
}

// WithCompaction returns options whose store is compacted when its tables take so many bytes more than twice the state.
func (o Options) WithCompaction(bytes int) Options {
	o.compactBytes = bytes
	return o
}

// Tables returns how many tables badger has in a directory, by level.
func Tables(dir string) (levels []int, err error) {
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
