package raft

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// Engine schedules the output of a Core for the disk, the state machine and the network. It has no
// goroutines or clock and performs no I/O, so that the simulator can run the same code as Node. An
// Engine is not safe for concurrent use.
//
// The caller runs a disk worker and an apply worker, each of which performs one job at a time.
// After passing inputs, the caller calls NextWork and performs the returned Work. When a job
// finishes, it calls the matching Done method and then NextWork again.
type Engine struct {
	core      *Core
	opt       EngineOptions
	softState SoftState

	// Disk worker state.
	writes   writeQueue
	diskBusy bool

	// Apply worker state.
	applied   Index
	applyBusy bool
	applyErr  error // set once the state machine has failed
	install   *pendingInstall
	// applyDelay is the argument of SetApplyDelay. It counts from caughtUpAt, the last time at
	// which an apply job included all available entries.
	applyDelay   time.Duration
	caughtUpAt   time.Duration
	applyDelayed bool // entries are waiting for applyDelay to pass

	blockers  blockers
	waiters   proposalWaiters
	reads     readWaiters
	retention retention
	fatalErr  error
	work      Work
}

// EngineOptions configures an Engine. The zero value of each field selects the default.
type EngineOptions struct {
	// KeepEntries and KeepBytes limit how much of the log is retained for lagging peers, beyond
	// what the state machine needs. The defaults are 100,000 entries and 64 MiB.
	KeepEntries int
	KeepBytes   int
	// MaxApplyBytes limits the total size of the entries in one Batch. A larger entry is applied on
	// its own. The default is 1 MiB.
	MaxApplyBytes int
	// ApplyEarly applies committed entries before they are durable on this node. The caller must
	// pass the result of Engine.Synced to an EarlyApplier. Start sets the field if the state
	// machine implements that interface.
	ApplyEarly bool
}

// Work is the work that the caller of Engine.NextWork must perform. The caller may retain its
// slices.
type Work struct {
	// Send holds messages for the transport.
	Send []Message
	// Write is a job for the disk worker: call Storage.Write, send all Then messages, and call
	// WriteDone. If Idle is set, there is nothing to persist and Storage.Write is skipped.
	Write []Write
	Idle  bool
	// Compact, if not zero, is a job for the disk worker: call Storage.Compact and CompactDone.
	Compact Index
	// Apply, if its Last is not zero, is a job for the apply worker: apply the entries and call
	// ApplyDone.
	Apply ApplyJob
	// Install, if not nil, is a job for the apply worker: call Commit and InstallDone.
	Install Installation
	// Discard holds staged snapshots that were rejected and must be discarded.
	Discard []Installation
	// Fetches holds entries to read from the Storage. Pass each result to FetchDone.
	Fetches []Fetch
	// Snapshots holds snapshots to send. Pass each result to SnapshotDone.
	Snapshots []SnapshotRequest
	// Done holds the requests that have completed.
	Done []*Request
	// Standing is the new SoftState if the role, term, leader or configuration has changed, and nil
	// otherwise.
	Standing *SoftState
	// Fatal, if not nil, is the error with which the node must stop.
	Fatal error
}

// ApplyJob is a range of committed entries to apply. If Entries is nil, the caller reads the range
// [First, Last] from the Storage, and may apply only a prefix of it.
type ApplyJob struct {
	First, Last Index
	Entries     []Entry
	MaxBytes    int
	configs     []Config // configurations in effect from First onward, in log order
}

// Config returns the configuration in effect at index i, which must be within the job.
func (j ApplyJob) Config(i Index) Config {
	config := j.configs[0]
	for _, later := range j.configs[1:] {
		if later.Index <= i {
			config = later
		}
	}
	return config
}

// pendingInstall is a staged snapshot that has not been installed yet.
type pendingInstall struct {
	meta   SnapshotMeta
	staged Installation // nil once it has been passed to the apply worker
}

// NewEngine returns an Engine that resumes from the stored state s. See NewCore for the arguments
// and errors.
func NewEngine(now time.Duration, opt Options, engineOpt EngineOptions, s State, meta SnapshotMeta) (*Engine, error) {
	core, err := NewCore(now, opt, s, meta)
	if err != nil {
		return nil, err
	}
	core.appliesEarly = engineOpt.ApplyEarly
	e := &Engine{core: core, opt: engineOpt.withDefaults(), applied: meta.Index}
	e.reads.awaitingIndex = make(map[uint64]*Request)
	// Do not initialize retention.durableIndex from meta, because the state machine may still need
	// earlier entries. The index stays zero until Durable is called.
	e.retention.opt = e.opt
	return e, nil
}

// Receive handles messages from peers.
func (e *Engine) Receive(now time.Duration, ms []Message) {
	for _, m := range ms {
		if _, isInstall := m.Body.(Install); !isInstall { // only OfferSnapshot may create an Install
			e.core.Step(now, m)
		}
	}
}

// Wake handles expired timers. Call it once Deadline has passed, after passing all pending messages
// to Receive.
func (e *Engine) Wake(now time.Duration) { e.core.Wake(now) }

// Deadline returns the time at which Wake must be called next.
func (e *Engine) Deadline() time.Duration {
	d := e.core.Deadline()
	if e.writes.err != nil && !e.diskBusy {
		d = min(d, e.writes.retryAt)
	}
	if e.applyDelayed {
		d = min(d, e.caughtUpAt+e.applyDelay)
	}
	return d
}

// Suspect passes a hint that peer may have failed; see Core.Suspect.
func (e *Engine) Suspect(now time.Duration, peer PeerID, cause Cause) {
	e.core.Suspect(now, peer, cause)
}

// Transfer starts a leadership transfer; see Core.Transfer.
func (e *Engine) Transfer(now time.Duration, to PeerID) error { return e.core.Transfer(now, to) }

// Status returns the node's status and the index of the last entry applied to its state machine.
func (e *Engine) Status() (s Status, applied Index) { return e.core.Status(), e.applied }

// Synced returns the index up to which the log is both committed and durable on this node.
func (e *Engine) Synced() Index { return min(e.core.commit, e.core.log.stableIndex()) }

// SoftState returns the node's role, term, leader and configuration index.
func (e *Engine) SoftState() SoftState { return e.core.SoftState() }

// Config returns the current configuration.
func (e *Engine) Config() Config { return e.core.config() }

// OfferSnapshot passes a snapshot that has been fully received and staged. The Engine schedules it
// to be either installed or discarded.
func (e *Engine) OfferSnapshot(now time.Duration, header SnapshotHeader, staged Installation) {
	if e.install != nil {
		e.work.Discard = append(e.work.Discard, staged)
		return
	}
	e.collectOutput(now)
	e.install = &pendingInstall{meta: header.Mark, staged: staged}
	e.core.Step(now, Message{
		From: header.From,
		To:   header.To,
		Term: header.Term,
		Body: Install{Session: header.Session, Mark: header.Mark},
	})
	e.collectOutput(now)
	// The Core defers writes only if it accepts the snapshot, so discard the snapshot otherwise.
	if e.install != nil && !e.writes.awaitsInstall() {
		e.work.Discard = append(e.work.Discard, staged)
		e.install = nil
	}
}

// WriteDone reports the result of the last Work.Write. The write is retried if err wraps
// ErrDiskFull or ErrResourceExhausted. Any other error is fatal, because the contents of the disk
// are unknown after a failed sync (Rebello et al., "Can Applications Recover from fsync Failures?",
// 2020).
func (e *Engine) WriteDone(now time.Duration, err error) {
	e.diskBusy = false
	switch {
	case err == nil:
		e.core.Persisted(now, e.writes.complete())
	case retryableCause(err) != nil:
		e.writes.retry(now, retryableCause(err))
	default:
		e.fail(fmt.Errorf("raft: write log: %w", err))
	}
}

// CompactDone reports the result of the last Work.Compact. If err is nil, the log now starts after
// base.
func (e *Engine) CompactDone(base Position, err error) {
	e.diskBusy = false
	if err != nil && retryableCause(err) == nil {
		e.fail(fmt.Errorf("raft: compact log: %w", err))
		return
	}
	if err == nil {
		e.core.Compacted(base)
	}
}

// ApplyDone reports that the state machine has applied entries, with one result for each.
func (e *Engine) ApplyDone(entries []Entry, results []any) {
	e.applyBusy = false
	e.work.Done = e.waiters.completeApplied(entries, results, e.work.Done)
	e.applied = entries[len(entries)-1].Index()
	e.work.Done = e.reads.completeApplied(e.applied, e.work.Done)
}

// ApplyFailed is called instead of ApplyDone if the state machine has failed permanently.
func (e *Engine) ApplyFailed(err error) {
	// applyBusy stays set, so that no further jobs are scheduled.
	e.applyErr = fmt.Errorf("%w: state machine failed: %w", ErrClosed, err)
	e.work.Done = e.waiters.failAll(e.applyErr, e.work.Done)
	e.work.Done = e.reads.failUnapplied(e.applyErr, e.work.Done)
}

// InstallDone reports the result of the last Work.Install.
func (e *Engine) InstallDone(err error) {
	e.applyBusy = false
	if err != nil {
		e.fail(fmt.Errorf("raft: install snapshot: %w", err))
		return
	}
	e.applied = max(e.applied, e.install.meta.Index)
	e.writes.releaseDeferred()
	e.install = nil
	e.work.Done = e.waiters.failUpTo(e.applied, e.work.Done)
	e.work.Done = e.reads.completeApplied(e.applied, e.work.Done)
}

// FetchDone passes the result of a Fetch. An error is ignored if this node is no longer the leader
// of f.Term, because the entries may have been truncated before they were read.
func (e *Engine) FetchDone(now time.Duration, f Fetch, entries []Entry, err error) {
	s := e.core.SoftState()
	if err != nil && !errors.Is(err, ErrCompacted) && s.Role == Leader && s.Term == f.Term {
		e.fail(fmt.Errorf("raft: read log: %w", err))
		return
	}
	e.core.Fetched(now, f, entries)
}

// SnapshotDone reports the result of a SnapshotRequest; see Core.SnapshotSent.
func (e *Engine) SnapshotDone(now time.Duration, req SnapshotRequest, index Index, err error) {
	e.core.SnapshotSent(now, req, index, err)
}

// Durable reports that the state machine has made its state durable up to index i, so the log may
// be compacted up to i.
func (e *Engine) Durable(i Index) { e.retention.durableIndex = max(e.retention.durableIndex, i) }

// LowDisk sets whether the disk that holds the log is low on space.
func (e *Engine) LowDisk(low bool) { e.retention.lowDisk = low }

// SetApplyDelay sets the minimum interval between the apply jobs of a follower, so that it applies
// fewer and larger batches. The delay does not apply while a read or proposal is waiting for an
// entry, or while the node has no leader. The default is zero.
func (e *Engine) SetApplyDelay(d time.Duration) { e.applyDelay = d }

// SetWantsCommit calls [Core.SetWantsCommit].
func (e *Engine) SetWantsCommit(wants bool) { e.core.SetWantsCommit(wants) }

// fail records the first fatal error.
func (e *Engine) fail(err error) {
	if e.fatalErr == nil {
		e.fatalErr = err
	}
}

// NextWork returns the work that has accumulated since the previous call. Once it has returned a
// Fatal error, there is no further work.
func (e *Engine) NextWork(now time.Duration) Work {
	e.collectOutput(now)
	e.scheduleDisk(now)
	e.scheduleApply(now)
	e.core.blockedSince = e.blockedSince()
	w := e.work
	e.work = Work{}
	if e.fatalErr != nil {
		// A failed node must not send messages or start new jobs.
		return Work{Done: w.Done, Discard: w.Discard, Fatal: e.fatalErr}
	}
	return w
}

// collectOutput moves the Core's output into the Engine's queues.
func (e *Engine) collectOutput(now time.Duration) {
	out := e.core.Output()
	if out.Fatal != nil {
		e.fail(out.Fatal)
	}
	e.retention.recordWrites(out.Writes)
	e.work.Send = appendOrTake(e.work.Send, out.Send)
	e.work.Fetches = append(e.work.Fetches, out.Fetches...)
	e.work.Snapshots = append(e.work.Snapshots, out.Snapshots...)
	e.writes.add(out.Writes, out.Install.Index > 0)
	e.work.Done = e.reads.handleResults(out.Reads, e.applied, e.work.Done)
	if e.applyErr != nil {
		e.work.Done = e.reads.failUnapplied(e.applyErr, e.work.Done)
	}
	if s := e.core.SoftState(); s != e.softState {
		e.updateSoftState(now, s)
	}
}

// appendOrTake is like append(a, b...), but avoids the copy if a is empty. It takes ownership of b.
func appendOrTake[T any](a, b []T) []T {
	if len(a) == 0 {
		return b
	}
	return append(a, b...)
}

// updateSoftState handles a change of role, term, leader or configuration.
func (e *Engine) updateSoftState(now time.Duration, s SoftState) {
	if s.Role != Leader || s.Term != e.softState.Term {
		e.work.Done = e.waiters.failUncommitted(e.core.commit, e.work.Done)
	}
	e.softState = s
	e.work.Standing = &s // report the new soft state
	if reads := e.reads.takeAwaitingLeader(s.Leader); len(reads) > 0 {
		for _, r := range reads {
			e.Read(now, r)
		}
		e.collectOutput(now)
	}
}

// scheduleDisk passes all queued writes to an idle disk worker as one job with a single sync.
// Compaction takes priority, because the write queue is never empty under load.
func (e *Engine) scheduleDisk(now time.Duration) {
	if e.diskBusy || e.fatalErr != nil {
		return
	}
	e.maybeCompact()
	if e.diskBusy || !e.writes.isReady(now) {
		return
	}
	e.work.Write, e.diskBusy = e.writes.start(), true
	e.work.Idle = !slices.ContainsFunc(e.work.Write, func(w Write) bool { return !w.Empty() })
}

// maybeCompact schedules a compaction if it would discard enough of the log.
func (e *Engine) maybeCompact() {
	if e.install != nil {
		return
	}
	minEntries := e.retention.minCompactionEntries()
	if e.writes.err != nil {
		minEntries = 1 // any freed space may let the rejected writes succeed
	}
	if i := e.retention.nextCompaction(e.core, minEntries); i > 0 {
		e.work.Compact, e.diskBusy = i, true
	}
}

// scheduleApply passes entries that are both committed and locally durable to an idle apply worker.
// A persistent state machine therefore never runs ahead of the log. Otherwise, a healthy node would
// appear to have lost entries after a power failure. An EarlyApplier enforces that rule itself.
func (e *Engine) scheduleApply(now time.Duration) {
	e.applyDelayed = false
	if e.applyBusy || e.fatalErr != nil {
		return
	}
	e.blockers.applyStartedAt = now
	if e.install != nil {
		if e.writes.awaitsInstall() {
			e.work.Install = e.install.staged
			e.install.staged = nil
			e.applyBusy = true
		}
		return
	}
	last := e.Synced()
	if e.opt.ApplyEarly && e.applied+1 >= e.core.log.firstCached { // the Storage has only durable entries
		last = e.core.commit
	}
	if e.core.stateLost || e.applied >= last {
		return
	}
	e.applyDelayed = e.shouldDelayApply(now)
	if e.applyDelayed {
		return
	}
	job := ApplyJob{
		First:    e.applied + 1,
		Last:     last,
		MaxBytes: e.opt.MaxApplyBytes,
		configs:  slices.Clone(e.core.configs),
	}
	job.Entries = e.core.log.slice(job.First, last, e.opt.MaxApplyBytes)
	if job.Entries != nil {
		job.Last = job.Entries[len(job.Entries)-1].Index()
	}
	if job.Entries != nil && job.Last == last {
		e.caughtUpAt = now
	}
	e.work.Apply, e.applyBusy = job, true
}

func (e *Engine) shouldDelayApply(now time.Duration) bool {
	return now < e.caughtUpAt+e.applyDelay && e.softState.Role == Follower && !e.softState.Leader.IsZero() &&
		len(e.reads.awaitingApply) == 0 && e.pendingProposals() == 0
}
