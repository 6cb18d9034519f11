package checkpoint

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/dgraph-io/badger/v4"
)

// maxTables is the number of Badger table files that triggers a compaction.
//
// Badger's own compaction is disabled because it can lose data. If Badger 4.9 fails to write a
// table, for lack of descriptors or inodes or because of a disk error, it silently continues and
// deletes the input tables. This package therefore lets flushed tables accumulate until they are
// too numerous or much larger than the live state. Disk.compact then copies the state to a new
// store.
const maxTables = 256 // each table is an open file

// maybeCompact is called after s has been flushed. At intervals that depend on the number of bytes
// flushed, it checks whether a compaction is due, and if so starts one in the background. The
// caller must hold writeSem.
func (d *Disk) maybeCompact(s ChangeSet) {
	for _, r := range s.Records {
		d.bytesSinceCheck += len(r.Key) + len(r.Value)
	}
	if d.bytesSinceCheck < min(memTableBytes, d.opt.compactBytes) {
		return
	}
	d.bytesSinceCheck = 0
	levels, size := d.current.db.Levels(), int64(0)
	for _, l := range levels {
		size += l.Size
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.compacting || d.closed ||
		(size < 2*d.current.liveBytes+int64(d.opt.compactBytes) && levels[0].NumTables < maxTables) {
		return
	}
	d.compacting = true
	d.activeCalls.Add(1)
	go d.runCompaction(size)
}

func (d *Disk) runCompaction(size int64) {
	defer d.finishCall()
	start := time.Now()
	switch err := d.compact(); {
	case err == nil:
		d.opt.Logger.Info("checkpoint: compacted",
			slog.Int64("bytes_before", size), slog.Duration("took", time.Since(start)))
	case !errors.Is(err, ErrClosed):
		d.opt.Logger.Warn("checkpoint: compaction failed; will retry", slog.Any("error", err))
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.compacting = false
}

// compact copies the state to a new store, verifies the copy and makes it current. Flushes may run
// concurrently.
func (d *Disk) compact() (err error) {
	d.mu.Lock()
	g := d.current
	g.refCount++
	d.mu.Unlock()
	defer d.release(g)
	if err := d.checkFreeSpace(d.opt.Reserve + uint64(g.liveBytes)); err != nil {
		return err
	}
	txn := g.db.NewTransaction(false)
	sinceTS := txn.ReadTs()
	head, err := readHead(txn)
	if err != nil {
		txn.Discard()
		return err
	}
	name := newStoreName(head.Index)
	dst, err := d.createGeneration(name, head, func(add func(Record) error) error {
		return readAll(newScan(txn, d.closing, func() {}), head, add)
	})
	if err != nil {
		return errors.Join(err, d.files.remove(name))
	}
	keepCopy := false
	defer func() {
		if !keepCopy {
			d.drop(dst)
		}
	}()
	if err := dst.load(d.closing, head, func(Record) error { return nil }); err != nil {
		return err
	}
	if sinceTS, err = d.copyChanges(dst.db, g.db, sinceTS); err != nil {
		return err
	}
	keepCopy, err = d.switchToCopy(g, dst, sinceTS)
	return err
}

// switchToCopy copies the changes after the timestamp sinceTS from g to dst, and makes dst the
// current store. If keepCopy is true, CURRENT may refer to dst, so the caller must not remove dst
// even after an error.
func (d *Disk) switchToCopy(g, dst *generation, sinceTS uint64) (keepCopy bool, err error) {
	if err := d.startWrite(); err != nil {
		return false, err
	}
	defer d.finishWrite()
	if d.current != g {
		return false, fmt.Errorf("%w: a snapshot was installed during compaction", ErrOutOfOrder)
	}
	if _, err := d.copyChanges(dst.db, g.db, sinceTS); err != nil {
		return false, err
	}
	if err := d.switchCurrent(dst.name); err != nil {
		return true, err
	}
	d.activate(dst, d.Head())
	return true, nil
}

// copyChanges copies all changes that were committed to src after the timestamp sinceTS, including
// the head, to dst. It returns the timestamp up to which dst is now current.
func (d *Disk) copyChanges(dst, src *badger.DB, sinceTS uint64) (uint64, error) {
	txn := src.NewTransaction(false)
	defer txn.Discard()
	o := badger.DefaultIteratorOptions
	o.PrefetchValues = false
	o.AllVersions = true
	o.SinceTs = sinceTS
	changes := txn.NewIterator(o)
	defer changes.Close()
	dstTxn := dst.NewTransaction(true)
	defer func() { dstTxn.Discard() }()
	var key []byte
	records, size := 0, 0
	for changes.Rewind(); changes.Valid(); changes.Next() {
		item := changes.Item()
		if bytes.Equal(item.Key(), key) {
			continue // older version of the same key
		}
		key = item.KeyCopy(nil)
		value, err := item.ValueCopy(nil)
		if err != nil {
			return 0, err
		}
		n := len(key) + len(value) + recordOverhead
		records++
		if records > MaxSetRecords || size+n > MaxSetBytes {
			if err := d.commitCopy(dst, dstTxn); err != nil {
				return 0, err
			}
			dstTxn = dst.NewTransaction(true)
			records = 1
			size = 0
		}
		size += n
		if item.IsDeletedOrExpired() {
			err = dstTxn.Delete(key)
		} else {
			err = dstTxn.Set(key, value)
		}
		if err != nil {
			return 0, err
		}
	}
	return txn.ReadTs(), d.commitCopy(dst, dstTxn)
}

// commitCopy commits a transaction of a compaction's new store if the disk has room for it, and for
// the table that the commit may flush. It requires less than the reserve, because a compaction that
// completes frees space.
func (d *Disk) commitCopy(db *badger.DB, txn *badger.Txn) error {
	if err := allocateLog(db.Opts().Dir); err != nil {
		return err
	}
	if err := d.checkFreeSpace(min(memTableLogBytes, d.opt.Reserve)); err != nil {
		return err
	}
	return txn.Commit()
}
