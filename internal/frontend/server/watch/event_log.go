package watch

import (
	"cmp"
	"math"
	"sort"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	maxLogEvents = 100_000
	maxLogBytes  = 16 << 20
	pageSize     = 131           // number of records that are allocated together; fills a size class
	framesBytes  = 24 * pageSize // size of page.frames
	maxPages     = maxLogEvents/pageSize + 2

	// maxScan is the maximum number of records that a reader examines while it holds the event
	// log's mutex. It bounds how long a reader can block the application of the next Raft log
	// entry.
	maxScan = 256

	// clockSampleInterval is the minimum cluster time between two updates of eventLog.lastClock. It
	// saves a busy node from reading the local clock for every entry.
	clockSampleInterval = time.Millisecond
)

// revision is the position of an event in the event stream. It is the same on every node.
type revision struct {
	index uint64 // index of the Raft log entry
	event uint64 // position among the events of that entry, starting at 1
}

func (r revision) compare(other revision) int {
	return cmp.Or(cmp.Compare(r.index, other.index), cmp.Compare(r.event, other.event))
}

// endOfEntry returns a revision that sorts after all events of the entry at index.
func endOfEntry(index uint64) revision { return revision{index, math.MaxUint64} }

// page holds consecutive records.
type page struct {
	// frames holds the encoded messages of the records. It and each of its elements are nil until a
	// watcher needs them.
	frames  *[pageSize][]byte
	records [pageSize]record
}

// eventLog is a ring buffer of recent events. It is updated for every Raft log entry, so appending
// does not allocate once the buffer is full, and readers hold the mutex only briefly.
//
// Records have sequence numbers. Unlike revisions, these are local to the process.
type eventLog struct {
	maxEvents int
	maxBytes  int

	encodeMu     sync.Mutex // ensures that each event is encoded once; acquired before mu
	encodedCount int        // number of events encoded so far; guarded by encodeMu

	mu                sync.Mutex // guards the fields below
	pages             [maxPages]*page
	details           detailsPool
	sparePage         *page    // empty page, kept for reuse
	firstSeq          uint64   // sequence number of the oldest record
	next              uint64   // sequence number of the next record to be appended
	bytes             int      // total size of the records and frames
	lastIndex         uint64   // index of the last Raft log entry
	compactedRevision revision // events up to and including this revision are unavailable

	lastClock time.Duration // cluster time of a recent entry that had events
	lastTime  time.Time     // local time at which that entry was appended
}

func newEventLog() *eventLog {
	return &eventLog{maxEvents: maxLogEvents, maxBytes: maxLogBytes, firstSeq: 1, next: 1}
}

func (l *eventLog) recordLocked(seq uint64) *record {
	return &l.pageLocked(seq).records[seq%pageSize]
}

func (l *eventLog) pageLocked(seq uint64) *page { return l.pages[seq/pageSize%maxPages] }

// frameLocked returns the encoded message of a record, or nil if it has not been encoded.
func (l *eventLog) frameLocked(seq uint64) []byte {
	if frames := l.pageLocked(seq).frames; frames != nil {
		return frames[seq%pageSize]
	}
	return nil
}

// sizeLocked returns the memory used by the log, including the data that it references.
func (l *eventLog) sizeLocked() int { return l.bytes + l.details.bytes }

// append adds the events of the Raft log entry at index. If entries were skipped, it discards all
// earlier events first.
func (l *eventLog) append(index uint64, clock time.Duration, events []locktable.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if index != l.lastIndex+1 {
		l.resetLocked(index - 1)
	}
	l.lastIndex = index
	if len(events) > 0 && (l.lastTime.IsZero() || (clock-l.lastClock).Abs() >= clockSampleInterval) {
		l.lastClock, l.lastTime = clock, time.Now()
	}
	for i := range events {
		slot := &l.pages[l.next/pageSize%maxPages]
		if *slot == nil {
			*slot, l.sparePage = l.sparePage, nil
			if *slot == nil {
				*slot = new(page)
			}
		}
		e, r := &events[i], l.recordLocked(l.next)
		*r = newRecord(e, revision{index, uint64(i) + 1}, l.details.get(e))
		l.next++
		l.bytes += r.size()
		l.trimLocked()
	}
}

// trimLocked drops the oldest records until the log is within its limits.
func (l *eventLog) trimLocked() {
	for l.next-l.firstSeq > uint64(l.maxEvents) || l.sizeLocked() > l.maxBytes {
		p, i := l.pageLocked(l.firstSeq), l.firstSeq%pageSize
		r := &p.records[i]
		l.bytes -= r.size()
		l.compactedRevision = r.revision()
		l.details.release(r.details)
		*r = record{}
		if p.frames != nil {
			l.bytes -= len(p.frames[i])
			p.frames[i] = nil
		}
		if i == pageSize-1 {
			if p.frames != nil {
				l.bytes -= framesBytes
			}
			l.sparePage = p
			p.frames = nil
			l.pages[l.firstSeq/pageSize%maxPages] = nil
		}
		l.firstSeq++
	}
}

// reset discards all records and continues after the entry at index.
func (l *eventLog) reset(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.resetLocked(index)
}

// skipTo is like reset, but does nothing if the log has already reached index.
func (l *eventLog) skipTo(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if index > l.lastIndex {
		l.resetLocked(index)
	}
}

func (l *eventLog) resetLocked(index uint64) {
	clear(l.pages[:])
	l.details = detailsPool{}
	l.next++ // skip a sequence number, so that watchers at the end of the log detect the gap
	l.firstSeq = l.next
	l.bytes = 0
	l.lastIndex = index
	l.compactedRevision = endOfEntry(index)
}

// appliedIndex returns the index of the last Raft log entry that the event log covers.
func (l *eventLog) appliedIndex() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastIndex
}

// estimateClock extrapolates the cluster time from a recent event. It returns 0 if there has been
// no event yet.
func (l *eventLog) estimateClock() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lastTime.IsZero() {
		return 0
	}
	return l.lastClock + time.Since(l.lastTime)
}

// seek returns the sequence number of the first record after the given revision. If the revision
// has been compacted or is ahead of the log, ok is false.
func (l *eventLog) seek(after revision) (seq uint64, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if after.compare(l.compactedRevision) < 0 || after.index > l.lastIndex {
		return 0, false
	}
	n := sort.Search(int(l.next-l.firstSeq), func(i int) bool {
		return l.recordLocked(l.firstSeq+uint64(i)).revision().compare(after) > 0
	})
	return l.firstSeq + uint64(n), true
}

// nextSeq returns the sequence number of the next record to be appended.
func (l *eventLog) nextSeq() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.next
}

// appendNames appends the lock names of up to maxScan records, starting at the sequence number
// fromSeq. It also returns the sequence number of the first record that it read, which is above
// fromSeq if records were compacted.
func (l *eventLog) appendNames(names []string, fromSeq uint64) (_ []string, firstSeq uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	firstSeq = max(fromSeq, l.firstSeq)
	for seq := firstSeq; seq < min(l.next, firstSeq+maxScan); seq++ {
		names = append(names, l.recordLocked(seq).name)
	}
	return names, firstSeq
}

// encode sets the frame of a record, unless the record already has one or has been compacted.
func (l *eventLog) encode(seq uint64) {
	l.encodeMu.Lock()
	defer l.encodeMu.Unlock()
	l.mu.Lock()
	if seq < l.firstSeq || l.frameLocked(seq) != nil {
		l.mu.Unlock()
		return
	}
	r := l.recordLocked(seq)
	e, rev := r.event(), r.revision()
	l.mu.Unlock()
	frame := appendFrame(nil, eventMessage(&e, rev))
	l.encodedCount++
	l.mu.Lock()
	defer l.mu.Unlock()
	if seq >= l.firstSeq {
		p := l.pageLocked(seq)
		if p.frames == nil {
			p.frames = new([pageSize][]byte)
			l.bytes += framesBytes
		}
		p.frames[seq%pageSize] = frame
		l.bytes += len(frame)
		l.trimLocked()
	}
}

// appendFrame appends the encoding of m to b. It panics if m exceeds a limit of the protocol, which
// cannot happen for data that the lock table has validated.
func appendFrame(b []byte, m wire.Message) []byte {
	b, err := wire.Append(b, m)
	if err != nil {
		panic(err)
	}
	return b
}

// eventMessage converts a lock table event to its protocol message.
func eventMessage(e *locktable.Event, rev revision) *wire.Changed {
	m := &wire.Changed{
		Kind: wire.EventKind(e.Kind), Index: rev.index, Position: rev.event, Clock: e.At, Name: e.Name,
		Session: e.Session.PublicRef(), Owner: e.Owner, Mode: e.Mode, StartedAt: e.Since, Token: e.Token, Seq: e.Seq,
		EndReason: e.How, Code: wire.Code(e.Code), Value: e.Value, Metadata: e.Metadata, Slots: e.Slots,
		Account: e.Account,
	}
	if e.Broken != nil {
		m.Operator = e.Broken.By
		m.Reason = e.Broken.Reason
		m.BreakDeadline = e.Broken.At + e.Broken.Grace
		m.OperatorAccount = e.Broken.Account
	}
	return m
}
