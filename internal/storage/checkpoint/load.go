package checkpoint

import (
	"errors"
	"fmt"
	"log/slog"
)

// readAll passes each record from src to add and verifies the records against head. If add fails,
// readAll still verifies the remaining records. A failed verification means that the state is
// corrupt; otherwise the records are intact and the error from add is returned.
func readAll(src recordSource, head Head, add func(Record) error) error {
	defer src.close()
	var hasher stateHasher
	var addErr error
	for {
		r, ok, err := src.next()
		if errors.Is(err, ErrClosed) {
			return err
		}
		if err != nil {
			return &CorruptError{Err: err}
		}
		if !ok {
			break
		}
		hasher.add(r)
		if addErr == nil {
			addErr = add(r)
		}
	}
	if err := hasher.verify(head); err != nil {
		return &CorruptError{Err: err}
	}
	return addErr
}

// load calls readAll on the generation's store and updates liveBytes. It reports a panic in Badger
// as corruption.
func (g *generation) load(stop <-chan struct{}, head Head, add func(Record) error) (err error) {
	inAdd := false
	defer func() {
		if inAdd {
			return // do not recover from a panic in add
		}
		if p := recover(); p != nil {
			err = &CorruptError{Err: fmt.Errorf("read: panic: %v", p)}
		}
	}()
	g.liveBytes = 0
	return readAll(newScan(g.db.NewTransaction(false), stop, func() {}), head, func(r Record) error {
		g.liveBytes += int64(len(r.Key) + len(r.Value))
		inAdd = true
		err := add(r)
		inAdd = false
		return err
	})
}

// Load implements State.
func (d *Disk) Load(add func(Record) error) error {
	if err := d.startWrite(); err != nil {
		return err
	}
	defer d.finishWrite()
	d.mu.Lock()
	g := d.current
	head := d.head
	loaded := d.loaded
	d.mu.Unlock()
	if loaded {
		return fmt.Errorf("%w: Load called twice", ErrOutOfOrder)
	}
	corruption := d.corruption
	if corruption == nil {
		err := g.load(nil, head, add)
		if !errors.As(err, &corruption) && err != nil {
			return err
		}
		if corruption != nil {
			if err := d.abandonCorrupt(g, corruption.Err); err != nil {
				return d.fail(err)
			}
			corruption = d.corruption
		}
	}
	if corruption == nil {
		corruption = d.checkQuarantine(head)
	}
	d.mu.Lock()
	d.loaded = true
	d.mu.Unlock()
	if corruption != nil {
		return corruption
	}
	return nil
}

// abandonCorrupt closes and quarantines the current store g, and replaces it with an empty one.
func (d *Disk) abandonCorrupt(g *generation, cause error) error {
	if err := RunWithTimeout(d.opt.Timeout, "close", func() error { return d.closeBadger(g.db) }); err != nil {
		// Continue anyway. The directory can be renamed even if the store is still open.
		d.opt.Logger.Warn("checkpoint: failed to close corrupt store", slog.Any("error", err))
	}
	return d.replaceCorrupt(g.name, cause)
}

// checkQuarantine handles stores that were quarantined before the last restart. If the current
// state is empty, the corrupt state has not been replaced yet, and checkQuarantine reports the
// corruption again. Otherwise it removes the quarantined stores.
func (d *Disk) checkQuarantine(head Head) *CorruptError {
	paths := d.quarantinedPaths()
	switch {
	case len(paths) == 0:
	case head.Index == 0:
		return &CorruptError{
			QuarantinePath: paths[0],
			Err:            errors.New("corruption was detected before the last restart"),
		}
	default:
		if err := d.removeQuarantined(); err != nil {
			d.opt.Logger.Warn("checkpoint: failed to remove quarantined store", slog.Any("error", err))
		}
	}
	return nil
}
