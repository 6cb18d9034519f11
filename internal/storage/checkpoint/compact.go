package checkpoint

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/dgraph-io/badger/v4"
)

// Badger's own compactions are switched off: where one cannot write a table (no descriptor, no inode, a failing disk), badger 4.9 goes on
// without a word, and removes the tables that held the same records. So the tables of flushes gather; and when they hold much more than the
// state does, or are many, all of it is written to a new store.
const compactTables = 256 // maximum number of tables; each is an open file

// grown counts what a flush has written, and looks now and then whether the state should be compacted. It is called in a turn.
func (d *Disk) grown(s Set) {
	for _, r := range s.Records {
		d.written += len(r.Key) + len(r.Value)
	}
	if d.written < min(memTableBytes, d.opt.compactBytes) {
		return
	}
	d.written = 0
	levels, size := d.used.db.Levels(), int64(0)
	for _, l := range levels {
		size += l.Size
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.compacting || d.closed || size < 2*d.used.live+int64(d.opt.compactBytes) && levels[0].NumTables < compactTables {
		return
	}
	d.compacting = true
	d.busy.Add(1)
	go d.compactNow(size)
}

func (d *Disk) compactNow(size int64) {
	defer d.end()
	began := time.Now()
	switch err := d.compact(); {
	case err == nil:
		d.opt.Logger.Info("checkpoint: compacted", slog.Int64("bytes_before", size), slog.Duration("took", time.Since(began)))
	case !errors.Is(err, ErrClosed):
		d.opt.Logger.Warn("checkpoint: could not be compacted; it is tried again", slog.Any("error", err))
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.compacting = false
}

// compact writes the state to a new store, reads it back, and makes it the current one. Flushes go on meanwhile.
func (d *Disk) compact() (err error) {
	d.mu.Lock()
	g := d.used
	g.users++
	d.mu.Unlock()
	defer d.release(g)
	if err := d.free(d.opt.Reserve + uint64(g.live)); err != nil {
		return err
	}
	txn := g.db.NewTransaction(false)
	since := txn.ReadTs()
	head, err := readHead(txn)
	if err != nil {
		txn.Discard()
		return err
	}
	name := newName(head.Index)
	made, err := d.make(name, head, func(add func(Record) error) error {
		return readAll(newScan(txn, d.closing, func() {}), head, add)
	})
	if err != nil {
		return errors.Join(err, d.files.remove(name))
	}
	named := false
	defer func() {
		if !named {
			d.drop(made)
		}
	}()
	if err := made.load(d.closing, head, func(Record) error { return nil }); err != nil {
		return err
	}
	if since, err = copyChanges(made.db, g.db, since); err != nil {
		return err
	}
	named, err = d.replace(g, made, since)
	return err
}

// replace makes a copy current, with what has changed in the store since. From when CURRENT may name it, it stays.
func (d *Disk) replace(g, made *generation, since uint64) (named bool, err error) {
	if err := d.beginTurn(); err != nil {
		return false, err
	}
	defer d.endTurn()
	if d.used != g {
		return false, fmt.Errorf("%w: another state was installed meanwhile", ErrOrder)
	}
	if _, err := copyChanges(made.db, g.db, since); err != nil {
		return false, err
	}
	if err := d.rename(made.name); err != nil {
		return true, err
	}
	d.use(made, d.Head())
	return true, nil
}

// copyChanges writes what was committed to a store after a timestamp to another store, the head included. It returns the timestamp up to
// which it did.
func copyChanges(to, from *badger.DB, since uint64) (uint64, error) {
	txn := from.NewTransaction(false)
	defer txn.Discard()
	o := badger.DefaultIteratorOptions
	o.PrefetchValues, o.AllVersions, o.SinceTs = false, true, since
	changes := txn.NewIterator(o)
	defer changes.Close()
	out := to.NewTransaction(true)
	defer func() { out.Discard() }()
	var last []byte
	records, size := 0, 0
	for changes.Rewind(); changes.Valid(); changes.Next() {
		item := changes.Item()
		if bytes.Equal(item.Key(), last) {
			continue // an older version
		}
		last = item.KeyCopy(nil)
		value, err := item.ValueCopy(nil)
		if err != nil {
			return 0, err
		}
		n := len(last) + len(value) + recordOverhead
		if records++; records > MaxSetRecords || size+n > MaxSetBytes {
			if err := out.Commit(); err != nil {
				return 0, err
			}
			out, records, size = to.NewTransaction(true), 1, 0
		}
		size += n
		if item.IsDeletedOrExpired() {
			err = out.Delete(last)
		} else {
			err = out.Set(last, value)
		}
		if err != nil {
			return 0, err
		}
	}
	return txn.ReadTs(), out.Commit()
}
