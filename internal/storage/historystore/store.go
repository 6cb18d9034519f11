package historystore

import (
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/holdorder"
)

const (
	// MinSize is the smallest valid Options.MaxSize.
	MinSize = 1 << 20
	// ConfirmInterval is the intended time between calls to Store.Confirm.
	ConfirmInterval = 2 * time.Second

	// maxBacklog is the number of entries and events that are kept while the store is loading.
	maxBacklog = 1 << 15
	// dropLogInterval is the minimum time between log messages about dropped records.
	dropLogInterval = time.Minute
	// closeTimeout is how long Close waits for the disk.
	closeTimeout = time.Second
)

// Options configures a [Store].
type Options struct {
	FS        FS
	Retention time.Duration // age at which records are deleted
	MaxSize   int64         // maximum total size of the files in bytes; at least MinSize
	// MinFree is the free disk space, in bytes, that the store leaves for other files. Below it,
	// the store shrinks to as little as MinSize, and then stops writing.
	MinFree int64
	// RestoredFrom is the time of the backup from which this node creates a cluster, or of the last
	// write before a recovery. It bounds the start of forgotten holds. It is zero on other nodes.
	RestoredFrom time.Time
	Logger       *slog.Logger // nil disables logging
}

// Position identifies the state of the lock table after a log entry.
type Position struct {
	Incarnation [16]byte // incarnation of the cluster
	Index, Term uint64
	Clock       time.Duration // cluster time
}

// Stats holds the counters of a [Store] since it was opened, and its current size.
type Stats struct {
	Recorded   uint64 // holds and waits that were queued or summarized
	Overflowed uint64 // records dropped because the disk did not keep up
	Untimed    uint64 // records dropped because their wall-clock time was unknown
	Errors     uint64 // failed file operations and corrupt files
	Bytes      int64  // total size of the segments
}

// Store is the durable history of one node. See the package documentation for its usage.
type Store struct {
	opts    Options
	wg      sync.WaitGroup
	loaded  chan struct{}      // closed when the state of the previous run has been read
	indexed chan struct{}      // closed when all segments of earlier runs have been read
	tasks   chan func(*writer) // work for the writer's goroutine
	wake    chan struct{}      // signals that a queue is filling up; capacity 1
	closing chan struct{}      // closed when Close is called
	closed  chan struct{}      // closed when Close returns
	queries chan struct{}      // semaphore for concurrent queries

	mu       sync.Mutex // guards the fields below
	recorder *recorder
	segments [numTiers][]segment // oldest first
	errors   uint64
	// backlog holds the calls to the recorder that were deferred while isLoading was true.
	backlog     []func()
	backlogSize int
	isLoading   bool
	// Entries after confirmedIndex were committed after confirmedAt.
	confirmedIndex uint64
	confirmedAt    time.Time
	loggedDrops    uint64 // number of dropped records that have been logged
	dropsLoggedAt  time.Time
}

// Open returns a store and starts to load it in the background. The caller must call Close.
func Open(opts Options) *Store {
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Store{
		opts:      opts,
		loaded:    make(chan struct{}),
		indexed:   make(chan struct{}),
		tasks:     make(chan func(*writer)),
		wake:      make(chan struct{}, 1),
		closing:   make(chan struct{}),
		closed:    make(chan struct{}),
		queries:   make(chan struct{}, maxQueries),
		recorder:  newRecorder(opts.RestoredFrom),
		isLoading: true,
	}
	s.wg.Go(func() {
		w := &writer{store: s}
		segments := w.load()
		s.wg.Go(func() {
			defer close(s.indexed)
			s.loadSamples(segments)
		})
		w.run()
	})
	return s
}

// Close writes the queued records and stops the store. If the disk does not respond within a
// second, the records are lost. Close must be called only once.
func (s *Store) Close() {
	s.logDrops(0)
	close(s.closing)
	defer close(s.closed)
	done := make(chan struct{})
	go func() {
		s.wg.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(closeTimeout):
		s.opts.Logger.Warn("history disk is not responding; stopping without the latest records")
	}
}

func (s *Store) isClosing() bool { return isClosed(s.closing) }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// SkipTo reports that the lock table is at p without a call to Apply for the preceding entries.
// Call it before the first entry, and after a snapshot is installed.
func (s *Store) SkipTo(p Position) {
	now := time.Now().UnixNano()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isLoading {
		s.deferLocked(1, func() { s.recorder.skipTo(p, now) })
		return
	}
	s.recorder.skipTo(p, now)
}

// Apply records the events of the entry at p. It must be called for every entry, in log order. If
// isLeader is true, this node proposed the entry as the leader. The current time now may be zero if
// there are no events. Apply does not block, and does not retain events. It sets Waited in each
// HoldEnded event, to [UnknownWait] if necessary.
func (s *Store) Apply(p Position, events []locktable.Event, now time.Time, isLeader bool) {
	if s.apply(p, events, now, isLeader) {
		select {
		case s.wake <- struct{}{}:
		default: // a signal is already pending
		}
	}
}

func (s *Store) apply(p Position, events []locktable.Event, now time.Time, isLeader bool) (needsWrite bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var notBefore int64
	switch {
	case len(events) == 0:
	case isLeader:
		notBefore = now.UnixNano()
	case p.Index > s.confirmedIndex && now.Sub(s.confirmedAt) <= holdorder.MaxEntryDelay:
		notBefore = s.confirmedAt.UnixNano()
	}
	if s.isLoading {
		s.deferApplyLocked(p, slices.Clone(events), now.UnixNano(), notBefore)
		for i := range events {
			if events[i].Kind == locktable.HoldEnded {
				events[i].Waited = UnknownWait
			}
		}
		return false
	}
	queuedBytes := func() int { return s.recorder.queues[notable].sealedBytes + s.recorder.queues[busy].sealedBytes }
	before := queuedBytes()
	s.recorder.apply(p, events, now.UnixNano(), notBefore)
	return before < wakeBytes && queuedBytes() >= wakeBytes
}

func (s *Store) deferApplyLocked(p Position, events []locktable.Event, now, notBefore int64) {
	if s.deferLocked(1+len(events), func() { s.recorder.apply(p, events, now, notBefore) }) {
		return
	}
	for i := range events {
		if e := &events[i]; e.Kind == locktable.HoldEnded || e.IsFailedWait() {
			s.recorder.overflowed++
		}
	}
}

// deferLocked adds a call to the backlog, and reports whether there was capacity.
func (s *Store) deferLocked(size int, call func()) bool {
	if s.backlogSize >= maxBacklog {
		return false
	}
	s.backlogSize += size
	s.backlog = append(s.backlog, call)
	return true
}

// Confirm reports that every entry that was committed before asOf has an index of at most index,
// and has been applied. It extends the coverage while the cluster is idle, and establishes that the
// following entries are recent.
func (s *Store) Confirm(index uint64, asOf time.Time) {
	s.logDrops(dropLogInterval) // not left to the writer, which may be blocked
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if asOf.After(s.confirmedAt) {
		s.confirmedIndex, s.confirmedAt = index, asOf
	}
	confirm := func() {
		if s.recorder.index >= index { // otherwise, the backlog overflowed
			s.recorder.confirm(asOf.UnixNano(), now.UnixNano())
		}
	}
	if s.isLoading {
		s.deferLocked(1, confirm)
		return
	}
	confirm()
}

// logDrops logs newly dropped records, unless it has done so within the given interval.
func (s *Store) logDrops(interval time.Duration) {
	s.mu.Lock()
	dropped := s.recorder.overflowed - s.loggedDrops
	isDue := dropped > 0 && time.Since(s.dropsLoggedAt) >= interval
	if isDue {
		s.loggedDrops, s.dropsLoggedAt = s.recorder.overflowed, time.Now()
	}
	s.mu.Unlock()
	if isDue {
		s.opts.Logger.Warn("history records were dropped because the disk did not keep up",
			slog.Uint64("records", dropped))
	}
}

// TimeOf returns the wall-clock time of an event with the given cluster time, even if the event
// predates this run. If the time is unknown, it returns false and an upper bound, or the Unix epoch
// if there is none. It performs no I/O.
func (s *Store) TimeOf(cluster time.Duration) (time.Time, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, exact := s.recorder.clock.timeOf(cluster)
	return time.Unix(0, at), exact
}

// Waited returns the queue time of the current hold with the given token, and whether it is known.
// It performs no I/O.
func (s *Store) Waited(token uint64) (waited time.Duration, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	waited = s.recorder.waitOf(token)
	return max(waited, 0), waited != UnknownWait
}

// SetWorkEnd adds the details of how the work ended to the record of a hold that started at the
// cluster time since. It performs no I/O.
func (s *Store) SetWorkEnd(r *Record, since time.Duration, isRetained bool, e *locktable.WorkEnd) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recorder.setWorkEnd(r, since, isRetained, e)
}

// FirstBreak returns the first break of the current hold with the given token. It returns nil if
// that break is unknown or the same as last. It performs no I/O.
func (s *Store) FirstBreak(token uint64, last *locktable.BreakMark) *Break {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.recorder.firstBreak(token, last)
}

// Stats returns the store's counters.
func (s *Store) Stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.recorder
	stats := Stats{Recorded: r.recorded, Overflowed: r.overflowed, Untimed: r.untimed, Errors: s.errors}
	for _, segments := range s.segments {
		stats.Bytes += diskUsage(segments)
	}
	return stats
}

func (s *Store) countError() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.errors++
}
