package checkpoint

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/lockd/lockd/internal/platform/dirlock"
	"github.com/lockd/lockd/internal/platform/diskspace"
	"github.com/lockd/lockd/raft"
)

// Default values for [Options].
const (
	DefaultTimeout = 10 * time.Second
	// DefaultReserve is the default for Options.Reserve. It is the maximum disk space that Badger
	// may need at one time: for its memtables, the tables that they are flushed to, and two
	// compactions.
	DefaultReserve = 128 << 20
)

// ErrInUse is wrapped by the error that Open returns if another process has locked the directory.
var ErrInUse = errors.New("checkpoint: directory is in use by another process")

// Options configures a [Disk].
type Options struct {
	// Dir is a directory dedicated to the checkpoint. If it does not exist, it is created with mode
	// 0700.
	Dir string
	// Logger receives messages from this package and from Badger. If nil, nothing is logged.
	Logger *slog.Logger
	// Timeout limits each Badger commit and close. A commit that times out makes the store
	// unusable, but a commit does not time out while the disk is stalled. If zero, DefaultTimeout
	// is used.
	Timeout time.Duration
	// Reserve is the number of free bytes that Flush and Restore require on the file system. With
	// less, they return raft.ErrDiskFull. The check is necessary because Badger memory-maps its
	// files, so a full disk would crash the process. Open requires the smaller of Reserve and 32
	// MiB.
	//
	// If zero, DefaultReserve is used, or a smaller value on a small volume; see VolumeLimits.
	Reserve uint64

	trace func(step string)
	// commit commits a change set. If nil, badger.Txn.Commit is used.
	commit func(*badger.Txn) error
	// compactBytes is the amount of obsolete data that triggers a compaction. If zero,
	// VolumeLimits.MaxGarbage is used.
	compactBytes int
}

// Disk is a [Store] that is backed by Badger.
type Disk struct {
	opt         Options
	files       files
	lock        *os.File
	writeSem    chan struct{} // semaphore of size 1; held while changing the state
	backupSem   chan struct{} // semaphore of size 1; held during Backup
	activeCalls sync.WaitGroup
	closing     chan struct{} // closed by Close
	fds         fdReserve     // guarded by writeSem
	// bytesSinceCheck is the number of bytes flushed since the last compaction check. It is guarded
	// by writeSem.
	bytesSinceCheck int

	mu      sync.Mutex // guards the fields below; never held during I/O
	current *generation
	head    Head
	loaded  bool
	closed  bool
	// compacting is true while a compaction is running.
	compacting bool
	failure    error              // first permanent failure
	corruption *CorruptError      // found by Open, to be reported by Load
	dependents map[dependent]bool // snapshots and staged states that Close must shut down
}

// dependent is an open snapshot or a staged state. It must be shut down before the Disk closes.
type dependent interface{ shutdown() }

// generation is one Badger store, in its own subdirectory.
type generation struct {
	db        *badger.DB
	name      string
	liveBytes int64 // size of all records at the last load
	refCount  int   // guarded by Disk.mu
	obsolete  bool  // guarded by Disk.mu; if true, the last user removes the store
}

// Open opens the store in o.Dir, creating an empty one if necessary. Open does not fail if the
// state is corrupt; Load reports the corruption.
func Open(o Options) (_ *Disk, err error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Timeout == 0 {
		o.Timeout = DefaultTimeout
	}
	if o.commit == nil {
		o.commit = (*badger.Txn).Commit
	}
	limits := LimitsFor(o.Dir)
	if o.Reserve == 0 {
		o.Reserve = limits.Reserve
	}
	if o.compactBytes == 0 {
		o.compactBytes = limits.MaxGarbage
	}
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("checkpoint: %w", err)
	}
	d := &Disk{
		opt:        o,
		files:      files{o.Dir, o.trace},
		writeSem:   make(chan struct{}, 1),
		backupSem:  make(chan struct{}, 1),
		closing:    make(chan struct{}),
		dependents: map[dependent]bool{},
	}
	if d.lock, err = os.Open(o.Dir); err != nil {
		return nil, fmt.Errorf("checkpoint: %w", err)
	}
	if err = dirlock.Lock(d.lock, ErrInUse); err == nil {
		err = d.openCurrent()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("checkpoint: open %s: %w", o.Dir, err), dirlock.Close(d.lock))
	}
	return d, nil
}

// startCall registers a call in progress, which Close waits for. It fails if the store is closed or
// unusable. After a successful startCall, the caller must call finishCall.
func (d *Disk) startCall() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.closed:
		return ErrClosed
	case d.failure != nil:
		return d.failure
	}
	d.activeCalls.Add(1)
	return nil
}

func (d *Disk) finishCall() { d.activeCalls.Done() }

// startWrite is like startCall, but also acquires writeSem. It is paired with finishWrite.
func (d *Disk) startWrite() error {
	d.writeSem <- struct{}{}
	if err := d.startCall(); err != nil {
		<-d.writeSem
		return err
	}
	return nil
}

func (d *Disk) finishWrite() {
	d.finishCall()
	<-d.writeSem
}

// fail makes the store unusable, because the contents of the disk are unknown after a failed write.
// It returns the first error that was passed to it.
func (d *Disk) fail(err error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failure == nil {
		d.failure = err
	}
	return d.failure
}

// checkReserve returns an error if the file system has less free space than Options.Reserve.
func (d *Disk) checkReserve() error { return d.checkFreeSpace(d.opt.Reserve) }

// checkTableSpace returns an error if the file system may have no room for the files that Badger
// writes when it opens or closes a store.
func (d *Disk) checkTableSpace() error {
	return d.checkFreeSpace(min(maxOpenWriteBytes, d.opt.Reserve))
}

// checkFreeSpace returns an error wrapping raft.ErrDiskFull if fewer than required bytes are free.
func (d *Disk) checkFreeSpace(required uint64) error {
	free, err := diskspace.Free(d.opt.Dir)
	if errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	if err == nil && free < required {
		err = fmt.Errorf("checkpoint: %w: %d MiB free, %d MiB required", raft.ErrDiskFull, free>>20, required>>20)
	}
	return err
}

// Head implements State.
func (d *Disk) Head() Head {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.head
}

// Flush implements Store.
func (d *Disk) Flush(s ChangeSet) error {
	if err := d.startWrite(); err != nil {
		return err
	}
	defer d.finishWrite()
	if err := d.prepareFlush(s); err != nil {
		return err
	}
	txn := d.current.db.NewTransaction(true)
	err := txn.Set(headKey, s.encode(false))
	for i := 0; err == nil && i < len(s.Records); i++ {
		if r := s.Records[i]; r.Value == nil {
			err = txn.Delete(r.Key)
		} else {
			err = txn.Set(r.Key, r.Value)
		}
	}
	if err != nil { // unexpected, since our limits are below Badger's
		txn.Discard()
		return d.fail(fmt.Errorf("checkpoint: write change set at index %d: %w", s.Index, err))
	}
	if err := d.fds.release(); err != nil {
		txn.Discard()
		return d.fail(err)
	}
	// Do not discard txn after a timeout. Commit may still be using it, and discards it when done.
	commit := func() error { return d.opt.commit(txn) }
	if err := runWhileDiskWorks(d.opt.Timeout, "commit", commit, d.probeDisk); err != nil {
		return d.fail(fmt.Errorf("checkpoint: write change set at index %d: %w", s.Index, err))
	}
	s.Installed = false
	s.Meta = append([]byte(nil), s.Meta...)
	d.mu.Lock()
	d.head = s.Head
	d.mu.Unlock()
	d.maybeCompact(s)
	_ = d.fds.refill(d.opt.Dir) // on error, the next Flush retries the refill
	return nil
}

func (d *Disk) prepareFlush(s ChangeSet) error {
	d.mu.Lock()
	head, loaded := d.head, d.loaded
	d.mu.Unlock()
	if !loaded {
		return fmt.Errorf("%w: Flush called before Load", ErrOutOfOrder)
	}
	if err := s.validate(head.SnapshotMeta); err != nil {
		return err
	}
	if err := d.checkReserve(); err != nil {
		return err
	}
	return errors.Join(allocateLog(d.files.path(d.current.name)), d.fds.refill(d.opt.Dir))
}

// Snapshot implements Store.
func (d *Disk) Snapshot() (raft.Snapshot, error) {
	if err := d.startCall(); err != nil {
		return nil, err
	}
	defer d.finishCall()
	d.mu.Lock()
	g, loaded := d.current, d.loaded
	g.refCount++
	d.mu.Unlock()
	txn := g.db.NewTransaction(false)
	head, err := readHead(txn)
	if err == nil && (!loaded || head.Index == 0) {
		err = fmt.Errorf("%w: cannot take a snapshot: state is empty or not loaded", ErrOutOfOrder)
	}
	if err != nil {
		txn.Discard()
		d.release(g)
		return nil, err
	}
	r := &diskSnapshot{disk: d}
	r.records = newStream(head, newScan(txn, nil, func() { d.release(g) }))
	d.attach(r)
	return r, nil
}

// diskSnapshot is an open snapshot of a Disk.
type diskSnapshot struct {
	records *stream
	disk    *Disk
	once    sync.Once
}

// Mark implements raft.Snapshot.
func (r *diskSnapshot) Mark() raft.SnapshotMeta { return r.records.Mark() }

// Read implements io.Reader.
func (r *diskSnapshot) Read(p []byte) (int, error) {
	if err := r.disk.startCall(); err != nil {
		return 0, err
	}
	defer r.disk.finishCall()
	return r.records.Read(p)
}

// Close implements io.Closer.
func (r *diskSnapshot) Close() error {
	r.disk.detach(r)
	r.shutdown()
	return nil
}

func (r *diskSnapshot) shutdown() { r.once.Do(r.records.close) }

func (d *Disk) attach(dep dependent) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.dependents[dep] = true
}

func (d *Disk) detach(dep dependent) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.dependents, dep)
}

// release drops a reference to g, and removes g if it is obsolete and has no other users.
func (d *Disk) release(g *generation) {
	d.mu.Lock()
	g.refCount--
	isLastRef := g.obsolete && g.refCount == 0
	d.mu.Unlock()
	if isLastRef {
		d.drop(g)
	}
}

// drop closes and removes an unused generation. If that fails, the next Open removes its files.
func (d *Disk) drop(g *generation) {
	err := RunWithTimeout(d.opt.Timeout, "close", func() error {
		// A store that closeBadger leaves open would keep its disk space. An empty store closes
		// without writing a table.
		if errors.Is(d.checkTableSpace(), raft.ErrDiskFull) {
			if err := g.db.DropAll(); err != nil {
				return err
			}
		}
		return g.db.Close()
	})
	if err = errors.Join(err, d.files.remove(g.name)); err != nil {
		d.opt.Logger.Warn("checkpoint: failed to remove old state; it will be removed at the next start",
			slog.String("dir", g.name), slog.Any("error", err))
	}
}

// closeBadger closes db, or abandons it if the disk is full.
//
// Badger's Close flushes the memtable to a memory-mapped table in a background goroutine, where a
// full disk kills the process with SIGBUS. An abandoned store loses nothing, because every commit
// is synced and the next Open replays the log. It writes nothing more, but keeps its memory,
// descriptors and idle goroutines until the process exits.
func (d *Disk) closeBadger(db *badger.DB) error {
	if err := d.checkTableSpace(); errors.Is(err, raft.ErrDiskFull) {
		d.opt.Logger.Warn("checkpoint: skipped the final table flush; no data is lost", slog.Any("reason", err))
		return nil
	}
	return db.Close()
}

// Close implements Store. Open snapshots then return ErrClosed, and staged states are removed.
func (d *Disk) Close() error {
	d.mu.Lock()
	if d.closed {
		d.mu.Unlock()
		return nil
	}
	d.closed = true
	close(d.closing)
	d.mu.Unlock()
	err := RunWithTimeout(d.opt.Timeout, "close", func() error {
		d.activeCalls.Wait()
		d.mu.Lock()
		remaining := slices.Collect(maps.Keys(d.dependents))
		d.mu.Unlock()
		for _, dep := range remaining {
			dep.shutdown()
		}
		return errors.Join(d.fds.release(), d.closeBadger(d.current.db))
	})
	return errors.Join(err, dirlock.Close(d.lock))
}
