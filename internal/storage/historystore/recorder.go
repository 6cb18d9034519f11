package historystore

import (
	"cmp"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/session"
)

// maxWaitedHolds is the number of current holds whose queue time is remembered.
const maxWaitedHolds = 1 << 16

// UnknownWait is the Waited of a HoldEnded event if the store did not observe the grant.
const UnknownWait time.Duration = -1

// maxFirstBreaks is the number of current holds whose first break is remembered. Each requires at
// most 1.5 KiB.
const maxFirstBreaks = 1 << 12

// recorder turns log entries into queued frames. It reads no clock and performs no I/O. Wall-clock
// times are in Unix nanoseconds.
type recorder struct {
	incarnation [16]byte
	index       uint64 // last entry seen in this run
	confirmedAt int64  // the entries after index were committed after this time
	clock       clockMap
	queues      [numTiers]queue
	holds       summarizer
	waits       summarizer
	quiet       quietFilter
	samples     samples
	waited      map[uint64]time.Duration // queue time of current holds, by token
	// observedFrom is the token from which waited has every current hold that was queued, or 0 if
	// the recorder has not observed a grant yet.
	observedFrom uint64
	// firstBreaks has the first break of current holds, by token. The lock table keeps only the
	// last.
	firstBreaks map[uint64]*locktable.BreakMark
	// restoredFrom is Options.RestoredFrom, until skipTo converts it to restoredLag. That is an
	// upper bound for the lag of cluster time before the restore, or 0.
	restoredFrom time.Time
	restoredLag  int64
	// publicRefs caches public refs by session index, because deriving one requires a hash.
	publicRefs [256]struct{ private, public session.Ref }

	// The following counters are the numbers of records since Open.
	recorded, overflowed, untimed uint64
	skips                         uint64 // calls to skipTo

	missed chan struct{} // signals that untimed or skips has increased; capacity 1
}

func newRecorder(restoredFrom time.Time) *recorder {
	return &recorder{
		restoredFrom: restoredFrom,
		missed:       make(chan struct{}, 1),
		holds:        summarizer{kind: HoldSummary},
		waits:        summarizer{kind: WaitSummary},
		samples:      make(samples),
		waited:       make(map[uint64]time.Duration),
		firstBreaks:  make(map[uint64]*locktable.BreakMark),
	}
}

// moveTo prepares for the entries after index, and ends the period of each tier that has not
// accounted for the entries up to it. It reports whether no tier has.
func (r *recorder) moveTo(incarnation [16]byte, index uint64) (skipped bool) {
	if incarnation != r.incarnation {
		// The indexes and times of a restored cluster are unrelated to the earlier ones.
		r.incarnation, r.clock = incarnation, clockMap{}
	}
	if index != r.index {
		// Some of these holds may have ended.
		clear(r.waited)
		r.observedFrom = 0
		clear(r.firstBreaks)
	}
	skipped = true
	for t := range numTiers {
		if f := &r.queues[t].open; f.incarnation != incarnation || f.index < index {
			r.interrupt(t)
			f.incarnation, f.index = incarnation, index
		} else {
			skipped = false
		}
	}
	return skipped
}

// skipTo continues at p without the entries up to it, which were committed before now.
func (r *recorder) skipTo(p Position, now int64) {
	if p.Incarnation == r.incarnation && p.Index > r.index {
		// Entries that arrived late have extended the periods over the skipped entries.
		end := max(r.clock.correctLatest(p, now), r.confirmedAt)
		for t := range numTiers {
			r.queues[t].trim(end)
		}
	}
	r.clock.advance(p, r.moveTo(p.Incarnation, p.Index))
	r.clock.observe(p, p.Clock, now, 0)
	r.index = p.Index
	r.skips++
	sleep.Wake(r.missed)
	if !r.restoredFrom.IsZero() {
		r.restoredLag, r.restoredFrom = r.restoredFrom.UnixNano()-int64(p.Clock), time.Time{}
	}
}

// apply records an entry that was applied at now. See clockMap.observe for notBefore.
func (r *recorder) apply(p Position, events []locktable.Event, now, notBefore int64) {
	skipped := r.moveTo(p.Incarnation, p.Index-1)
	previous := r.clock.latest
	r.clock.advance(p, skipped)
	r.index = p.Index
	var at int64
	var exact bool
	if len(events) > 0 {
		r.clock.observe(p, previous, now, notBefore)
		at, exact = r.clock.timeAt(p, p.Clock)
	}
	for i := range events {
		switch e := &events[i]; e.Kind {
		case locktable.HoldStarted:
			r.noteGrant(e)
		case locktable.BreakStarted:
			if r.firstBreaks[e.Token] == nil && len(r.firstBreaks) < maxFirstBreaks {
				r.firstBreaks[e.Token] = e.Broken
			}
		case locktable.HoldEnded, locktable.WaitFailed:
			if e.Kind == locktable.HoldEnded {
				e.Waited = r.waitOf(e.Token)
			}
			if e.Kind == locktable.HoldEnded || e.IsFailedWait() {
				r.add(p, e)
			}
			// The events of a hold with several names are adjacent.
			if i+1 == len(events) || events[i+1].Token != e.Token {
				delete(r.waited, e.Token)
				delete(r.firstBreaks, e.Token)
			}
		default:
		}
	}
	for t := range numTiers {
		q := &r.queues[t]
		if q.open.index >= p.Index {
			continue
		}
		q.open.index, q.open.clock = p.Index, p.Clock
		if exact {
			q.cover(at, at)
		}
		if len(q.open.payload) >= frameBytes {
			r.seal(t)
		}
	}
}

// noteGrant remembers the queue time of a hold until it ends.
func (r *recorder) noteGrant(e *locktable.Event) {
	r.observedFrom = cmp.Or(r.observedFrom, e.Token)
	switch {
	case e.Waited == 0:
	case len(r.waited) < maxWaitedHolds:
		r.waited[e.Token] = r.elapsed(e.At-e.Waited, e.At)
	default:
		r.observedFrom = e.Token + 1
	}
}

// waitOf returns the queue time of a current hold, or UnknownWait.
func (r *recorder) waitOf(token uint64) time.Duration {
	waited, ok := r.waited[token]
	if !ok && (r.observedFrom == 0 || token < r.observedFrom) {
		return UnknownWait
	}
	return waited
}

// elapsed returns the time between two cluster times. It includes the pauses of cluster time during
// leader changes, if they are known.
func (r *recorder) elapsed(from, to time.Duration) time.Duration {
	start, isStartExact := r.clock.timeOf(from)
	end, isEndExact := r.clock.timeOf(to)
	if isStartExact && isEndExact {
		return max(to-from, time.Duration(end-start))
	}
	return to - from
}

// setWorkEnd adds the details of how the work ended to the record of a hold that started at the
// cluster time since.
func (r *recorder) setWorkEnd(rec *Record, since time.Duration, isRetained bool, e *locktable.WorkEnd) {
	rec.Retained = isRetained
	if e == nil {
		return
	}
	rec.Result, rec.Liveness = e.Result, e.Liveness
	if isRetained {
		rec.Worked = max(r.elapsed(since, e.At), 1)
	}
}

// confirm records that all entries that were committed before asOf have been applied by now.
func (r *recorder) confirm(asOf, now int64) {
	r.confirmedAt = max(r.confirmedAt, asOf)
	for t := range numTiers {
		r.queues[t].cover(now, asOf)
	}
}

// add records the end of a hold or wait.
func (r *recorder) add(p Position, e *locktable.Event) {
	ended, exact := r.clock.timeAt(p, e.At)
	began, beganExact := r.clock.timeOf(e.Since)
	if e.How == locktable.Forgotten {
		// The real end of the hold is unknown, so an upper bound is as good as an exact time.
		exact = ended != 0
		if r.restoredLag != 0 {
			began = min(began, int64(e.Since)+r.restoredLag)
		}
	}
	rec := Record{
		Kind:           FailedWait,
		Name:           e.Name,
		Began:          time.Unix(0, min(began, ended)),
		Ended:          time.Unix(0, ended),
		BeganEstimated: !beganExact,
		EndReason:      e.How,
		Token:          e.Token,
		Outcome:        e.Code,
	}
	t, summaries := busy, &r.waits
	if e.Kind == locktable.HoldEnded {
		rec.Kind, summaries = Hold, &r.holds
		rec.Waited, rec.WaitKnown = max(e.Waited, 0), e.Waited != UnknownWait
		r.setWorkEnd(&rec, e.Since, e.Retained, e.WorkEnd)
		held := e.At - e.Since
		if exact { // cluster time understates a hold that spans a change of leader
			held = max(held, time.Duration(ended-began))
		}
		if isNotable(e.How) || e.Broken != nil || held >= LongHold {
			t = notable
		}
	}
	if !exact {
		r.drop(p, t, &r.untimed)
		sleep.Wake(r.missed)
		if t == busy && rec.Kind == Hold {
			r.interruptUnlessReplayed(p, quiet)
		}
		return
	}
	if t == busy {
		// If either tier has accounted for a replayed hold, the hold may be on disk already.
		if rec.Kind == Hold && r.isReplayed(p, quiet) != r.isReplayed(p, busy) {
			r.interruptUnlessReplayed(p, quiet)
			r.interruptUnlessReplayed(p, busy)
			return
		}
		if r.isReplayed(p, busy) {
			return
		}
		if rec.maySummarize() && !r.queues[busy].isFull() && summaries.absorb(&rec, p.Clock) {
			r.recorded++
			return
		}
		if rec.Kind == Hold && r.quiet.admit(e.Name, rec.Result.Outcome.Unfinished(), rec.Ended) {
			t = quiet
		}
	}
	r.enqueue(p, t, &rec, e)
}

// enqueue completes rec from its event and adds it to the queue of a tier.
func (r *recorder) enqueue(p Position, t tier, rec *Record, e *locktable.Event) {
	q := &r.queues[t]
	if r.isReplayed(p, t) || q.isFull() {
		r.drop(p, t, &r.overflowed)
		return
	}
	rec.Session = r.publicRef(e.Session)
	rec.Mode = e.Mode
	rec.Metadata = e.Metadata
	rec.Account = e.Account
	rec.Seq = e.Seq
	if e.Broken != nil {
		rec.Break, rec.FirstBreak = r.newBreak(e.Broken), r.firstBreak(e.Token, e.Broken)
	}
	q.open.payload = appendRecord(q.open.payload, rec)
	r.recorded++
	if rec.Kind == Hold && !rec.BeganEstimated {
		r.samples.add(rec.Name, t, sampleOf(rec))
	}
}

func (r *recorder) newBreak(mark *locktable.BreakMark) *Break {
	at, _ := r.clock.timeOf(mark.At)
	return &Break{By: mark.By, Account: mark.Account, Reason: mark.Reason, At: time.Unix(0, at)}
}

// firstBreak returns the first break of a hold, or nil if it is unknown or the same as last.
func (r *recorder) firstBreak(token uint64, last *locktable.BreakMark) *Break {
	if first := r.firstBreaks[token]; first != nil && *first != *last {
		return r.newBreak(first)
	}
	return nil
}

// isReplayed reports whether an earlier run has accounted for the entry at p in a tier.
func (r *recorder) isReplayed(p Position, t tier) bool { return p.Index <= r.queues[t].open.index }

// drop counts a record that cannot be stored, and ends the period of its tier.
func (r *recorder) drop(p Position, t tier, counter *uint64) {
	if !r.isReplayed(p, t) {
		*counter++
		r.interrupt(t)
	}
}

func (r *recorder) interruptUnlessReplayed(p Position, t tier) {
	if !r.isReplayed(p, t) {
		r.interrupt(t)
	}
}

// interrupt ends the period of a tier, because records are missing after it.
func (r *recorder) interrupt(t tier) {
	if q := &r.queues[t]; !q.open.span.isZero() {
		r.seal(t)
		q.interruptedAt, q.open.span = q.open.span.to, span{}
	}
}

// seal queues the open frame of a tier. A frame of the busy tier includes the summaries so far,
// because its period would be incomplete without them.
func (r *recorder) seal(t tier) {
	q := &r.queues[t]
	if t == busy {
		q.open.payload = r.appendSummaries(q.open.payload)
		r.holds.open, r.waits.open = nil, nil
	}
	q.seal()
}

func (r *recorder) appendSummaries(b []byte) []byte { return r.waits.appendOpen(r.holds.appendOpen(b)) }

func (r *recorder) publicRef(ref session.Ref) session.Ref {
	if ref == (session.Ref{}) {
		return ref
	}
	cached := &r.publicRefs[ref.Index%uint64(len(r.publicRefs))]
	if cached.private != ref {
		cached.private, cached.public = ref, ref.PublicRef()
	}
	return cached.public
}
