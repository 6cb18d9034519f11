package raft

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"
)

// Request is a proposal, read or configuration change in an Engine. The caller sets Proposal if
// needed and passes the Request to the Engine once. The other fields are valid when the Request is
// returned in Work.Done.
type Request struct {
	Proposal Proposal

	At     Position // position of the entry; for a read, only the index is set
	Result any      // the state machine's result
	Err    error

	abandoned atomic.Bool // the caller has stopped waiting
	done      chan struct{}
	waiter    Waiter // if not nil, notified instead of done
}

// Propose starts a proposal. The request is returned in Work.Done once its entry is applied, it is
// rejected, or its outcome can no longer be determined.
func (e *Engine) Propose(now time.Duration, r *Request) {
	switch {
	case e.applyErr != nil:
		r.Err = e.applyErr
	case e.writes.err != nil:
		r.Err = e.writes.err
	default:
		r.At, r.Err = e.core.Propose(now, r.Proposal)
	}
	if r.Err != nil {
		e.work.Done = append(e.work.Done, r)
		return
	}
	r.Proposal.Data = nil // the core has copied the data
	e.waiters.queue = append(e.waiters.queue, r)
}

// Reconfigure starts a configuration change; see Core.Reconfigure. The request completes like a
// proposal. A change of voters completes once the joint configuration is committed.
func (e *Engine) Reconfigure(now time.Duration, base Index, next Config, r *Request) {
	r.At, r.Err = e.core.Reconfigure(now, base, next)
	if r.Err != nil {
		e.work.Done = append(e.work.Done, r)
		return
	}
	e.waiters.queue = append(e.waiters.queue, r)
}

// Read starts a linearizable read. The request is returned in Work.Done once the state machine has
// applied all entries that were committed at the time of the call. If no leader is known, the read
// waits for one.
func (e *Engine) Read(now time.Duration, r *Request) {
	e.reads.lastID++
	e.reads.awaitingIndex[e.reads.lastID] = r
	e.core.Read(now, e.reads.lastID)
}

// abort fails all pending requests with reason and returns them. It also returns the staged
// snapshot, if any, which the caller must discard.
func (e *Engine) abort(reason error) ([]*Request, Installation) {
	for _, r := range e.waiters.queue {
		r.Err = fmt.Errorf("%w: %w", ErrUnknown, reason)
	}
	reads := slices.Concat(slices.Collect(maps.Values(e.reads.awaitingIndex)), e.reads.awaitingApply,
		e.reads.awaitingLeader)
	for _, r := range reads {
		r.Err = reason
	}
	var staged Installation
	if e.install != nil {
		staged = e.install.staged
	}
	return append(e.waiters.queue, reads...), staged
}

// pendingProposals returns the number of proposals that are in the log but have not completed.
func (e *Engine) pendingProposals() int { return len(e.waiters.queue) }

// extraFollowUps returns the number of proposals that the newly completed requests are expected to
// cause, minus the default of one each.
func (e *Engine) extraFollowUps() (extra int) {
	for _, r := range e.work.Done {
		if hint, ok := r.Result.(BatchHint); ok {
			extra += hint.FollowUps() - 1
		}
	}
	return extra
}

// diskWaitDeadline returns the time until which new proposals should wait for the write in
// progress, or zero if there is none.
//
// Proposals that wait share the next write and one message per peer. Waiting adds little latency,
// because this node cannot apply them before they are on its own disk anyway. The wait is limited
// so that peers can write the entries while this node's disk is slow.
func (e *Engine) diskWaitDeadline() time.Duration {
	const maxWait = 20 * time.Millisecond
	if issuedAt, writing := e.core.log.oldestWrite(); writing && e.diskBusy {
		return issuedAt + maxWait
	}
	return 0
}

// proposalWaiters holds the requests whose entries are in the log, in log order.
type proposalWaiters struct{ queue []*Request }

func (w *proposalWaiters) completeApplied(entries []Entry, results []any, done []*Request) []*Request {
	first, last := entries[0].Index(), entries[len(entries)-1].Index()
	n := 0
	for ; n < len(w.queue) && w.queue[n].At.Index <= last; n++ {
		r := w.queue[n]
		switch i := r.At.Index - first; {
		case r.At.Index < first || entries[i].Term() != r.At.Term:
			r.Err = ErrUnknown
		default:
			r.Result = results[i]
		}
		done = append(done, r)
	}
	w.drop(n)
	return done
}

// failUncommitted fails the uncommitted proposals with ErrUnknown when leadership ends. The next
// leader may either commit or overwrite them.
func (w *proposalWaiters) failUncommitted(commit Index, done []*Request) []*Request {
	n := len(w.queue)
	for n > 0 && w.queue[n-1].At.Index > commit {
		n--
		w.queue[n].Err = ErrUnknown
		done = append(done, w.queue[n])
	}
	clear(w.queue[n:])
	w.queue = w.queue[:n]
	return done
}

// failUpTo fails the proposals up to index i with ErrUnknown after a snapshot has been installed.
// Their results are not available on this node.
func (w *proposalWaiters) failUpTo(i Index, done []*Request) []*Request {
	n := 0
	for ; n < len(w.queue) && w.queue[n].At.Index <= i; n++ {
		w.queue[n].Err = ErrUnknown
		done = append(done, w.queue[n])
	}
	w.drop(n)
	return done
}

// failAll fails all proposals with ErrUnknown, because this node will never apply their entries.
func (w *proposalWaiters) failAll(err error, done []*Request) []*Request {
	for _, r := range w.queue {
		r.Err = fmt.Errorf("%w: %w", ErrUnknown, err)
	}
	done = append(done, w.queue...)
	w.drop(len(w.queue))
	return done
}

func (w *proposalWaiters) drop(n int) {
	clear(w.queue[:n])
	w.queue = w.queue[n:]
}

// readWaiters holds this node's pending reads.
type readWaiters struct {
	lastID         uint64
	awaitingIndex  map[uint64]*Request // waiting for a read index, by ID
	awaitingApply  []*Request          // waiting for the state machine to apply At.Index
	awaitingLeader []*Request          // waiting for a leader
}

func (w *readWaiters) handleResults(reads []ReadResult, applied Index, done []*Request) []*Request {
	for _, result := range reads {
		r := w.awaitingIndex[result.Read]
		delete(w.awaitingIndex, result.Read)
		switch {
		case r.abandoned.Load():
			r.Err = result.Err
			done = append(done, r)
		case result.Err != nil:
			w.awaitingLeader = appendRead(w.awaitingLeader, r)
		case result.Index > applied:
			r.At.Index = result.Index
			w.awaitingApply = appendRead(w.awaitingApply, r)
		default:
			r.At.Index = result.Index
			done = append(done, r)
		}
	}
	return done
}

func (w *readWaiters) completeApplied(i Index, done []*Request) []*Request {
	keep := w.awaitingApply[:0]
	for _, r := range w.awaitingApply {
		if r.At.Index <= i {
			done = append(done, r)
		} else {
			keep = append(keep, r)
		}
	}
	clear(w.awaitingApply[len(keep):])
	w.awaitingApply = keep
	return done
}

// failUnapplied fails the reads that are waiting for the state machine.
func (w *readWaiters) failUnapplied(err error, done []*Request) []*Request {
	for _, r := range w.awaitingApply {
		r.Err = err
	}
	done = append(done, w.awaitingApply...)
	clear(w.awaitingApply)
	w.awaitingApply = w.awaitingApply[:0]
	return done
}

// appendRead appends r to a list in which reads may wait for a long time. Before it grows a large
// list, it removes the reads whose callers have stopped waiting.
func appendRead(list []*Request, r *Request) []*Request {
	const pruneThreshold = 1024
	if len(list) >= pruneThreshold && len(list) == cap(list) {
		list = slices.DeleteFunc(list, func(r *Request) bool { return r.abandoned.Load() })
	}
	return append(list, r)
}

// takeAwaitingLeader removes and returns the reads that are waiting for a leader. It returns nil if
// leader is zero.
func (w *readWaiters) takeAwaitingLeader(leader PeerID) []*Request {
	if leader.IsZero() {
		return nil
	}
	list := w.awaitingLeader
	w.awaitingLeader = nil
	return list
}

// retention decides how much of the log to retain.
type retention struct {
	opt          EngineOptions
	durableIndex Index // the state machine does not need the log up to this index
	lowDisk      bool  // the disk is low on space
	// requestedIndex is the last index passed to Storage.Compact, which may discard fewer entries.
	requestedIndex Index
	totalBytes     int // total bytes written to the log
	samples        []sizeSample
}

// sizeSample records the total number of bytes written up to a log index.
type sizeSample struct {
	index      Index
	totalBytes int
}

// sampleIntervalBytes is the minimum number of bytes between two samples.
const sampleIntervalBytes = 1 << 20

// recordWrites adds the entries in ws to the total size and samples it.
func (r *retention) recordWrites(ws []Write) {
	for _, w := range ws {
		for _, e := range w.Entries {
			r.totalBytes += e.Size()
		}
		n := len(w.Entries)
		if n > 0 &&
			(len(r.samples) == 0 || r.totalBytes >= r.samples[len(r.samples)-1].totalBytes+sampleIntervalBytes) {
			r.samples = append(r.samples, sizeSample{w.Entries[n-1].Index(), r.totalBytes})
		}
	}
}

// nextCompaction returns the index up to which to compact the log. It returns zero if compaction is
// not worthwhile, that is, if it would discard fewer than minEntries entries and also less than
// KeepBytes/compactionDivisor bytes.
//
// Entries for a peer that is receiving a snapshot are retained unless the disk is low on space,
// because the peer might otherwise never catch up. Entries for other slow peers are retained up to
// KeepEntries and KeepBytes.
func (r *retention) nextCompaction(c *Core, minEntries Index) Index {
	hardLimit, softLimit := c.KeepFrom()
	if r.lowDisk {
		hardLimit = ^Index(0)
	}
	keepFrom := max(softLimit, c.log.last-min(c.log.last, Index(r.opt.KeepEntries))+1)
	for _, sample := range r.samples {
		if sample.totalBytes+r.opt.KeepBytes < r.totalBytes {
			keepFrom = max(keepFrom, sample.index+1)
		}
	}
	i := min(r.durableIndex, hardLimit-1, keepFrom-1, c.log.stableIndex())
	numDropped := 0 // number of samples that the compaction would remove
	for numDropped < len(r.samples) && r.samples[numDropped].index <= i {
		numDropped++
	}
	base := max(r.requestedIndex, c.log.base.Index)
	if i <= base || (i < base+minEntries && numDropped*sampleIntervalBytes < r.opt.KeepBytes/compactionDivisor) {
		return 0
	}
	r.requestedIndex, r.samples = i, r.samples[numDropped:]
	return i
}

// compactionDivisor determines the smallest compaction, which discards
// KeepEntries/compactionDivisor entries or KeepBytes/compactionDivisor bytes.
const compactionDivisor = 8

// minCompactionEntries returns the number of entries that makes a compaction worthwhile.
func (r *retention) minCompactionEntries() Index {
	return Index(max(1, r.opt.KeepEntries/compactionDivisor))
}

func (o EngineOptions) withDefaults() EngineOptions {
	o.KeepEntries = cmp.Or(o.KeepEntries, 100_000)
	o.KeepBytes = cmp.Or(o.KeepBytes, 64<<20)
	o.MaxApplyBytes = cmp.Or(o.MaxApplyBytes, 1<<20)
	return o
}
