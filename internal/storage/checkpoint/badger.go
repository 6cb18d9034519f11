package checkpoint

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"

	"github.com/lockd/lockd/internal/platform/dirlock"
)

const (
	// memTableBytes must never decrease, because existing directories depend on it.
	memTableBytes = 8 << 20
	// baseTableBytes determines only how much memory Badger allocates to flush a memtable. It
	// starts with a buffer of twice this size, and adds a buffer of twice the size whenever one is
	// full.
	baseTableBytes = memTableBytes / 2
	valueLogBytes  = 1 << 20
	// maxOpenWriteBytes is the maximum amount of data that Badger writes during Open, for new
	// tables and new logs.
	maxOpenWriteBytes = 4 * memTableBytes
	// valueThreshold exceeds MaxValueBytes, so that the value log stays empty.
	valueThreshold = 1 << 20
)

// badgerOptions tunes Badger for infrequent, synced transactions from a single writer.
//
// SyncWrites ensures that each Badger log is complete before the next one is created, so a crash
// can lose only the most recent writes. Compression and caches are off, so tables are read directly
// from their memory mappings. Badger's compaction is off; see Disk.compact.
func badgerOptions(dir string, log *slog.Logger) badger.Options {
	return badger.DefaultOptions(dir).
		WithSyncWrites(true).
		WithMemTableSize(memTableBytes).
		WithNumMemtables(2).
		WithBaseTableSize(baseTableBytes).
		WithValueThreshold(valueThreshold).
		WithValueLogFileSize(valueLogBytes).
		WithNumVersionsToKeep(1).
		WithDetectConflicts(false).
		WithCompression(options.None).
		WithBlockCacheSize(0).
		WithIndexCacheSize(0).
		WithChecksumVerificationMode(options.OnTableRead).
		WithMetricsEnabled(false).
		WithNumCompactors(0).
		WithNumLevelZeroTablesStall(math.MaxInt32).
		WithNumGoroutines(2).
		WithCompactL0OnClose(false).
		WithBypassLockGuard(dirlock.Supported). // without flock, Badger's own lock excludes other processes
		WithLogger(badgerLogger{log})
}

// openBadger opens or creates a Badger store.
func openBadger(o badger.Options) (db *badger.DB, err error) {
	err = catchPanic(func() error {
		if err := preflight(o); err != nil {
			return err
		}
		db, err = badger.Open(o)
		return err
	})
	return db, err
}

// errFault reports a memory fault on a mapped file. With a mapped file, a full or failing disk
// causes a fault rather than a system call error.
var errFault = errors.New("disk is full or failing")

// catchPanic calls f and converts a panic into an error, because Badger panics on some kinds of
// corruption. It also converts memory faults on mapped files, but only in the calling goroutine.
func catchPanic(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		switch p := recover().(type) {
		case nil:
		case interface{ Addr() uintptr }:
			err = fmt.Errorf("%w: memory fault at address %#x", errFault, p.Addr())
		default:
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	return f()
}

// readHead returns the head of a store, or the zero Head if the store is empty.
func readHead(txn *badger.Txn) (h Head, err error) {
	err = catchPanic(func() error {
		item, err := txn.Get(headKey)
		if errors.Is(err, badger.ErrKeyNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
		return item.Value(func(b []byte) (err error) {
			h, err = decodeHead(b)
			return err
		})
	})
	return h, err
}

// scan is a recordSource that iterates over a consistent view of a Badger store.
type scan struct {
	txn      *badger.Txn
	iter     *badger.Iterator // nil after close
	stop     <-chan struct{}  // cancels the scan when closed
	onClose  func()
	consumed bool // the current record has been returned
}

func newScan(txn *badger.Txn, stop <-chan struct{}, onClose func()) *scan {
	o := badger.DefaultIteratorOptions
	o.PrefetchValues = false // values are stored inline with their keys
	s := &scan{txn: txn, iter: txn.NewIterator(o), stop: stop, onClose: onClose}
	s.iter.Seek([]byte{headKey[0], 0})
	return s
}

func (s *scan) next() (r Record, ok bool, err error) {
	select {
	case <-s.stop:
		return Record{}, false, ErrClosed
	default:
	}
	if s.iter == nil {
		return Record{}, false, ErrClosed
	}
	if s.consumed {
		s.iter.Next()
	}
	s.consumed = s.iter.Valid()
	if !s.consumed {
		return Record{}, false, nil
	}
	item := s.iter.Item()
	r.Key = item.Key()
	err = item.Value(func(b []byte) error {
		r.Value = b
		return nil
	})
	return r, err == nil, err
}

func (s *scan) close() {
	if s.iter == nil {
		return
	}
	s.iter.Close()
	s.iter = nil
	s.txn.Discard()
	s.onClose()
}

// RunWithTimeout calls f in a new goroutine and returns its result, or an error that names op if f
// does not finish within timeout. In that case f keeps running. A timeout is needed because Badger
// retries some failures forever and a disk may hang.
func RunWithTimeout(timeout time.Duration, op string, f func() error) error {
	return runWhileDiskWorks(timeout, op, f, func() {})
}

// runWhileDiskWorks is like RunWithTimeout, but calls probeDisk while it waits, and restarts the
// timeout whenever that call is slow.
func runWhileDiskWorks(timeout time.Duration, op string, f func() error, probeDisk func()) error {
	const slowProbe = 100 * time.Millisecond
	done := make(chan error, 1)
	go func() { done <- catchPanic(f) }()
	tracker := newTimeoutTracker(timeout)
	timer := time.NewTimer(tracker.step)
	defer timer.Stop()
	for {
		start := time.Now()
		select {
		case err := <-done:
			return err
		case <-timer.C:
		}
		if tracker.consume(time.Since(start)) {
			return fmt.Errorf("checkpoint: %s timed out after %v", op, timeout)
		}
		if tracker.step >= slowProbe {
			start = time.Now()
			probeDisk()
			if time.Since(start) >= slowProbe {
				tracker.remaining = timeout
			}
		}
		timer.Reset(tracker.step)
	}
}

// probeDisk writes and syncs a small file, and therefore blocks while the disk is stalled. Errors
// are ignored, because only the duration matters.
func (d *Disk) probeDisk() {
	path := filepath.Join(d.opt.Dir, "probe")
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return
	}
	_, err = f.Write([]byte{0})
	_ = errors.Join(err, f.Sync(), f.Close(), os.Remove(path))
}

// timeoutTracker counts down a timeout in short steps. It excludes time during which the whole
// process was suspended, because that delay is not a disk failure.
type timeoutTracker struct{ step, remaining time.Duration }

func newTimeoutTracker(timeout time.Duration) *timeoutTracker {
	const steps = 10
	return &timeoutTracker{step: max(timeout/steps, 1), remaining: timeout}
}

// consume deducts the duration of one step and reports whether the timeout has expired. A step that
// took far longer than planned is ignored, on the assumption that the process was suspended.
func (t *timeoutTracker) consume(elapsed time.Duration) bool {
	const slack = 100 * time.Millisecond // timer delay on a busy machine
	if elapsed < 2*t.step+slack {
		t.remaining -= elapsed
	}
	return t.remaining <= 0
}

// badgerLogger adapts a slog.Logger to badger.Logger.
type badgerLogger struct{ log *slog.Logger }

func badgerAttr(format string, args []any) slog.Attr {
	return slog.String("badger", strings.TrimSpace(fmt.Sprintf(format, args...)))
}

// Errorf implements badger.Logger.
func (l badgerLogger) Errorf(format string, args ...any) {
	l.log.Error("checkpoint store", badgerAttr(format, args))
}

// Warningf implements badger.Logger.
func (l badgerLogger) Warningf(format string, args ...any) {
	l.log.Warn("checkpoint store", badgerAttr(format, args))
}

// Infof implements badger.Logger. It logs at debug level, because Badger's informational messages
// are not useful to operators.
func (l badgerLogger) Infof(format string, args ...any) {
	l.log.Debug("checkpoint store", badgerAttr(format, args))
}

// Debugf implements badger.Logger.
func (l badgerLogger) Debugf(string, ...any) {}
