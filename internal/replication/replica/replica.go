package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
)

// Options configures a Replica.
type Options struct {
	// Store holds the checkpoint. It must be open but not yet loaded. The Replica does not close
	// it.
	Store checkpoint.Store
	// Logger receives log messages. If it is nil, nothing is logged.
	Logger *slog.Logger
	Events Events
	// FlushInterval is how long changes accumulate before they are written. If it is zero, the
	// interval varies from 0.1 s to 1 s, and is longer when flushes are slow.
	FlushInterval time.Duration
	// BackupBytes is the number of log bytes after which a cluster's only voter writes a new
	// backup. Zero means 256 MiB.
	BackupBytes int64
	// Applied is called after every entry, on the goroutine of Apply and with the table locked. It
	// must not block or call View.
	Applied func(Applied)
	// Installed is called after a snapshot has replaced the state, on the goroutine of Apply and
	// with no lock held. Applied is not called for the entries that the snapshot covers, so its
	// consumers must resynchronize from the table.
	Installed func()
}

// Events holds optional callbacks that report a Replica's activity. They must not block.
type Events struct {
	// Flushed is called when a change set has become durable.
	Flushed func(records int, took time.Duration)
	// Delayed is called with the time for which Apply was blocked on the disk.
	Delayed func(time.Duration)
	// BackedUp is called after each attempt to write a backup of the checkpoint.
	BackedUp func(took time.Duration, err error)
	// Failed is called after a fatal error, and the node must then stop. Run returns the same
	// error.
	Failed func(error)
}

// Applied describes an applied entry. Its slices and Table are valid only during the callback.
type Applied struct {
	Index raft.Index
	Term  raft.Term
	// Time is the time at which the entry was applied. Consecutive entries can share one reading.
	Time time.Time
	// Data is the encoded command. It is nil for a configuration change or a new leader's first
	// entry.
	Data []byte
	// Account is the authenticated identity on whose behalf the command was sent. It is empty if
	// none was given.
	Account string
	Effects []locktable.Effect
	Timings []locktable.Timing
	Events  []locktable.Event
	Table   *locktable.Table // state after the entry; read-only

	AcquiresOrReleases bool // see [locktable.Applied]
}

// Outcome is the result of applying a command, which Raft returns to the proposer.
type Outcome struct {
	Reply locktable.Reply
	Cycle []locktable.DeadlockStep // the cycle, if the reply is Deadlock
	// Started and Ended are the start and end times of the batch that contained the command.
	Started, Ended time.Time

	waitsEnded int // number of queued requests that the command granted or failed
}

// FollowUps implements raft.BatchHint. A queued request leaves its client blocked, whereas a
// release also unblocks the next waiter. The commands of both clients then share a batch, so that a
// contended lock needs one commit per holder instead of two.
func (o *Outcome) FollowUps() int {
	if o.Reply.Code == locktable.Queued {
		return o.waitsEnded
	}
	return 1 + o.waitsEnded
}

// backupStore is a Store that can write a backup of its state.
type backupStore interface {
	Backup(stop <-chan struct{}) (raft.SnapshotMeta, error)
	OpenBackup() (raft.Snapshot, error)
}

var _ backupStore = (*checkpoint.Disk)(nil)

// Replica is the replicated state on one node. See the package documentation for its usage.
type Replica struct {
	opts       Options
	log        *slog.Logger
	store      checkpoint.Store
	backups    backupStore // nil if the store does not support backups
	corruption error

	flushSem   chan struct{} // semaphore held while writing change sets to the store
	backlog    backlog
	waiters    waitList
	synced     waitList      // entries that are durable in the log; see LogSynced
	followsLog atomic.Bool   // LogSynced has been called
	changed    chan struct{} // signals that an entry was applied
	backupNow  chan struct{} // requests an immediate backup
	failedCh   chan struct{} // closed when failure is set

	mu           sync.RWMutex // guards the fields below
	table        *locktable.Table
	meta         raft.SnapshotMeta // position and configuration of table
	lastCutIndex raft.Index        // index of the latest change set, or of the loaded checkpoint
	started      bool              // Apply has been called or a snapshot was installed
	lastBackup   raft.SnapshotMeta // latest verified backup; zero if there is none
	logBytes     int64             // bytes of log applied since that backup
	failure      error
}

var (
	_ raft.StateMachine = (*Replica)(nil)
	_ raft.EarlyApplier = (*Replica)(nil)
)

// Open loads the state from the store.
//
// A corrupt checkpoint is not an error; see Corruption. The state is then restored from the backup
// or starts empty, and the log or the leader supplies the rest. An error means that the state
// cannot be read, because the disk failed or a newer version of lockd wrote it.
func Open(opts Options) (*Replica, error) {
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	r := &Replica{
		opts:      opts,
		log:       opts.Logger,
		store:     opts.Store,
		flushSem:  make(chan struct{}, 1),
		changed:   make(chan struct{}, 1),
		backupNow: make(chan struct{}, 1),
		failedCh:  make(chan struct{}),
		backlog:   newBacklog(),
	}
	r.backups, _ = opts.Store.(backupStore)
	table, head, err := load(opts.Store)
	if errors.Is(err, checkpoint.ErrCorrupt) {
		r.corruption = err
		table, head, err = r.rebuild()
	}
	if err != nil {
		return nil, fmt.Errorf("replica: load state: %w", err)
	}
	r.table = table
	r.meta = head.SnapshotMeta
	r.lastCutIndex = head.Index
	r.waiters.advance(head.Index)
	return r, nil
}

// load builds a lock table from a checkpoint.
func load(s checkpoint.State) (*locktable.Table, checkpoint.Head, error) {
	head := s.Head()
	if head.Index == 0 {
		return locktable.NewTable(), head, s.Load(func(checkpoint.Record) error { return locktable.ErrCorrupt })
	}
	loader, err := locktable.NewLoader(uint64(head.Index), uint64(head.Term), head.Meta)
	if err != nil {
		return nil, head, err
	}
	loader.Expect(head.Count)
	if err := s.Load(func(r checkpoint.Record) error { return loader.Add(locktable.Record(r)) }); err != nil {
		return nil, head, err
	}
	table, err := loader.Done(head.Hash, head.Count)
	return table, head, err
}

// rebuild restores the state from the backup. If there is no valid backup, it returns an empty
// state.
func (r *Replica) rebuild() (*locktable.Table, checkpoint.Head, error) {
	table, head, err := r.restoreBackup(0)
	switch {
	case errors.Is(err, errNoBackup):
		r.log.Warn("checkpoint is corrupt and no backup is usable",
			slog.Any("damage", r.corruption), slog.Any("copy", err))
		return locktable.NewTable(), checkpoint.Head{}, nil
	case err == nil:
		r.log.Warn("checkpoint is corrupt; restored the backup and will replay the log",
			slog.Any("damage", r.corruption), slog.Uint64("copy", uint64(head.Index)))
	}
	return table, head, err
}

var errNoBackup = errors.New("no usable backup")

// restoreBackup replaces the store's state with the backup, if the backup is valid and newer than
// the given index.
func (r *Replica) restoreBackup(after raft.Index) (*locktable.Table, checkpoint.Head, error) {
	if r.backups == nil {
		return nil, checkpoint.Head{}, errNoBackup
	}
	backup, err := r.backups.OpenBackup()
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, checkpoint.ErrBadStream) {
		return nil, checkpoint.Head{}, fmt.Errorf("%w: %w", errNoBackup, err)
	}
	if err != nil {
		return nil, checkpoint.Head{}, err
	}
	meta := backup.Mark()
	if meta.Index <= after {
		return nil, checkpoint.Head{}, errors.Join(fmt.Errorf("%w: the backup is at entry %d", errNoBackup, meta.Index),
			backup.Close())
	}
	staged, err := r.store.Restore(meta, backup)
	if err = errors.Join(err, backup.Close()); err != nil {
		return nil, checkpoint.Head{}, err
	}
	table, head, err := load(staged)
	if err == nil {
		err = staged.Commit()
	}
	if err != nil {
		staged.Discard()
		return nil, checkpoint.Head{}, err
	}
	r.lastBackup = meta
	return table, head, nil
}

// Recover restores the backup if it is newer than the loaded state, and reports whether it did. Use
// it when there is a gap between the state and the log, which occurs if the store silently lost its
// latest writes. Call it immediately after Open.
func (r *Replica) Recover() (bool, error) {
	table, head, err := r.restoreBackup(r.AppliedIndex())
	if errors.Is(err, errNoBackup) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("replica: recover: %w", err)
	}
	r.log.Warn("checkpoint is older than the log; restored the backup", slog.Uint64("copy", uint64(head.Index)))
	r.mu.Lock()
	r.table = table
	r.meta = head.SnapshotMeta
	r.lastCutIndex = head.Index
	r.mu.Unlock()
	r.waiters.advance(head.Index)
	return true, nil
}

// Corruption returns the corruption that Open found in the checkpoint, or nil.
func (r *Replica) Corruption() error { return r.corruption }

// View calls f with read access to the table. Calls to View may run concurrently. They block Apply,
// so f must be fast and must not block. It may retain the values that the table's methods return.
func (r *Replica) View(f func(t *locktable.Table)) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	f(r.table)
}

// Mark implements raft.StateMachine. It returns the last durable entry, up to which Raft may
// compact the log. On a running sole voter, the result is never later than the latest backup, so
// that Raft retains the log from there.
func (r *Replica) Mark() raft.SnapshotMeta {
	durable := r.store.Head().SnapshotMeta
	r.mu.RLock()
	defer r.mu.RUnlock()
	if r.started && r.backups != nil && isSoleVoter(r.meta.Config) && r.lastBackup.Index < durable.Index {
		return r.lastBackup
	}
	return durable
}

func isSoleVoter(c raft.Config) bool { return len(c.Voters) == 1 && !c.Joint() }

// Snapshot implements raft.StateMachine. It returns the current checkpoint.
func (r *Replica) Snapshot() (raft.Snapshot, error) { return r.store.Snapshot() }

// fail records a fatal error. No further entries are applied.
func (r *Replica) fail(err error) {
	r.mu.Lock()
	first := r.failure == nil
	if first {
		r.failure = err
		close(r.failedCh)
	}
	r.mu.Unlock()
	if !first {
		return
	}
	r.backlog.close()
	r.waiters.fail(err)
	r.synced.fail(err)
	r.log.Error("replicated state has failed; the node must stop", slog.Any("error", err))
	if r.opts.Events.Failed != nil {
		r.opts.Events.Failed(err)
	}
}

func (r *Replica) fatalError() error {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.failure
}
