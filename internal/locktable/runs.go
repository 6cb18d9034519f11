package locktable

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// This file keeps the outcome of the last hold of each lock, which requires cluster version 7. The
// record is independent of the lock, which exists only while it is held or awaited.

// MaxRunsPerOutcome limits the run records of the locks that are not jobs. Each outcome has its own
// limit, so that a flood of successes cannot evict a failure. Beyond it, the record that was
// updated longest ago is evicted.
const MaxRunsPerOutcome = 8192

// minSuccessAge is how long a success is kept before a newer one can evict it. A flood of names
// would otherwise add two writes to the checkpoint for each release.
const minSuccessAge = time.Minute

// run records how the last hold of a lock ended. It exists if that hold had an outcome, or if the
// lock is a job.
type run struct {
	name   string
	key    uint64        // orders the records by their last update
	at     time.Duration // cluster time of that update
	token  uint64        // token of the hold; 0 if none has ended yet
	result Result        // without the message
	// succeededAt is the Unix time of the last success in milliseconds, or 0. job supersedes it.
	succeededAt uint64
	job         *job // set only with isJob; see jobState
	isJob       bool
	pinned      bool // only an exclusive hold replaces the record; see lastend.go
	removed     bool
	row         rowState
}

type runs struct {
	byName map[string]*run
	// order has the records of each outcome, by key. The jobs that only a prefix selects take the
	// place of NoOutcome.
	order      [locktypes.Interrupted + 1]orderedList[run]
	declared   orderedList[run] // the jobs with a schedule or an interval, by key
	sortedJobs []*run           // all jobs, by name
}

// jobIndex returns the position of the first job in sortedJobs whose name is not less than name.
func (s *runs) jobIndex(name string) int {
	i, _ := slices.BinarySearchFunc(s.sortedJobs, name,
		func(r *run, name string) int { return cmp.Compare(r.name, name) })
	return i
}

// indexJob adds r to sortedJobs or removes it.
func (s *runs) indexJob(r *run, isJob bool) {
	if i := s.jobIndex(r.name); isJob {
		s.sortedJobs = slices.Insert(s.sortedJobs, i, r)
	} else {
		s.sortedJobs = slices.Delete(s.sortedJobs, i, i+1)
	}
}

func (s *runs) listOf(r *run) *orderedList[run] {
	if r.isDeclared() {
		return &s.declared
	}
	if r.isJob {
		return s.jobs()
	}
	return &s.order[r.result.Outcome]
}

// updateRun calls update with the record of a lock, which it creates if necessary.
func (t *Table) updateRun(name string, update func(*run)) {
	r := t.runs.byName[name]
	if r == nil {
		r = &run{name: name}
		t.runs.byName[name] = r
	} else {
		t.runs.listOf(r).remove(r.key)
	}
	wasJob := r.isJob
	update(r)
	if r.isJob != wasJob {
		t.runs.indexJob(r, r.isJob)
	}
	r.key, r.at = t.entry.nextOrdinal(), t.clock
	t.runs.listOf(r).push(r.key, r)
	t.touch(r)
}

func (t *Table) removeRun(r *run) {
	if r.isJob {
		t.runs.indexJob(r, false)
	}
	r.removed = true
	delete(t.runs.byName, r.name)
	t.runs.listOf(r).remove(r.key)
	t.touch(r)
}

// pruneRuns evicts the records beyond the limits, as far as the entry's budget allows.
func (t *Table) pruneRuns() {
	for t.evictsOldestJob() && t.runs.jobs().len() > MaxJobs && t.hasBudget(deadlineBudget) {
		t.removeJob(t.runs.jobs().first())
	}
	for outcome := locktypes.Succeeded; outcome <= locktypes.Interrupted; outcome++ {
		for list := &t.runs.order[outcome]; list.len() > MaxRunsPerOutcome && t.hasBudget(deadlineBudget); {
			t.removeRun(list.first())
		}
	}
}

// recordRun records the end of a hold for each of its locks. The details may be nil. After a
// success, the caller must call processFreed.
func (t *Table) recordRun(h *hold, reason EndReason, endTime time.Duration, details *WorkEnd) {
	e := details.OrZero()
	// The work under a retained hold has ended earlier, and that under a takeover continues.
	isTakeover := reason == HandedOver && e.Result.Outcome == locktypes.NoOutcome
	isKept := details != nil && details == h.details().workEnd
	endsWork := t.recordsJobDetails() && !isKept && !isTakeover
	c, result := h.details().claim, e.Result.After(reason)
	if c != nil && c.isScheduled && result.Outcome == locktypes.NoOutcome {
		result = Result{Outcome: locktypes.Interrupted, Message: "the run reported no outcome"}
	}
	outcome := result.Outcome
	// A standby without an outcome may have missed its grant, so it must not hide a failure.
	isUnreported := outcome == locktypes.NoOutcome && (h.details().retryFailed || (c.hasPeriod() && c.attempts != 1))
	// An operator who breaks a run without a schedule permits another one at once.
	if endsWork && c.hasPeriod() && (c.isScheduled || reason != Broken || outcome == locktypes.Succeeded) {
		t.recordAttempt(h.lock.name, c, outcome)
	}
	for l := range h.locks {
		r := t.runs.byName[l.name]
		endsRun := endsWork && !isUnreported && t.isRun(l, h)
		if endsRun {
			r.setLastRun(h, result, endTime, e.UnixMilli)
		}
		if !t.replacesPrevious(l, h) {
			if endsRun {
				t.touch(r)
			}
			continue
		}
		if endsWork && h.mode == Exclusive && details.isSuccess() && (c != nil || t.predatesClaims(h)) {
			t.skipStandbys(l)
		}
		if e.Result.Outcome == locktypes.NoOutcome && (r == nil || !r.isJob) {
			if r != nil {
				t.removeRun(r)
			}
			continue
		}
		if r == nil && e.Result.Outcome == locktypes.Succeeded && !t.hasRoomForSuccess() {
			continue
		}
		t.updateRun(l.name, func(r *run) {
			r.token, r.result = h.token, e.Result.After(reason)
			r.result.Message = ""
			r.pinned = r.result.Outcome.Unfinished() && t.canPin(h)
			if r.result.Outcome == locktypes.Succeeded {
				r.succeededAt = max(r.succeededAt, e.UnixMilli)
			}
		})
	}
	if endsWork && c != nil {
		h.extra.details.claim = nil
	}
}

func (t *Table) hasRoomForSuccess() bool {
	list := &t.runs.order[locktypes.Succeeded]
	return list.len() < MaxRunsPerOutcome || t.clock-list.first().at >= minSuccessAge
}

// previousOf returns how the previous hold of a lock ended, and the result of its work.
func (t *Table) previousOf(l *lock) (end HoldEnd, result Result) {
	if l.expanded != nil {
		end = t.lastHoldEnd(l.expanded)
	}
	return t.withResult(l, end)
}

// withResult completes the last end of a lock with its run record. The end reason stays as it is
// without that record, but the token of unfinished work is added so that it can be cleaned up.
func (t *Table) withResult(l *lock, end HoldEnd) (HoldEnd, Result) {
	if !t.recordsOutcomes() {
		return end, Result{}
	}
	r := t.runs.byName[l.name]
	if r == nil || r.result.Outcome == locktypes.NoOutcome || (isAbnormal(end.How) && end.Token != r.token) {
		return end, Result{}.After(end.How)
	}
	if r.result.Outcome.Unfinished() {
		end.Token = r.token
	}
	return end, r.result
}

// setPrevious sets the fields of a grant that describe the previous hold. For several locks, it
// selects the most severe end and, separately, the most severe result. Unless that end is abnormal,
// the token is that of the unfinished work, if there is any.
func (t *Table) setPrevious(r *Reply, locks []*lock) {
	var resultToken uint64
	for i, l := range locks {
		end, result := t.previousOf(l)
		if moreSevere(end.How, r.Previous.How) {
			r.Previous = end
		}
		if i == 0 || result.Outcome.MoreSevere(r.PreviousResult.Outcome) {
			r.PreviousResult, resultToken = result, end.Token
		}
	}
	if r.PreviousResult.Outcome.Unfinished() && !isAbnormal(r.Previous.How) {
		r.Previous.Token = resultToken
	}
}

func (r *run) state() *rowState          { return &r.row }
func (r *run) exists() bool              { return !r.removed }
func (r *run) appendKey(b []byte) []byte { return append(append(b, keyRun), r.name...) }

// size reports no memory usage. No request frees a run record, so the records would otherwise keep
// a small state budget exhausted forever. Their number is bounded instead.
func (r *run) size() (encoded, memory int) { return 56 + len(r.name) + r.job.size(), 0 }

// runPinned is the version of a pinned run record. It has the same fields as version 1.
const runPinned = 2

// runWithJob is the version of a run record that consists of a job followed by a complete record of
// one of the other versions.
const runWithJob = 3

// runWithSchedule is the version of a run record that consists of the fields that cluster version 9
// adds to a job, followed by a complete record of the version runWithJob.
const runWithSchedule = 4

func (r *run) appendValue(b []byte) []byte {
	if r.job != nil && r.job.hasScheduleFields() {
		b = r.job.appendSchedule(append(b, runWithSchedule))
	}
	if r.job != nil {
		b = r.job.appendTo(append(b, runWithJob))
	}
	version := byte(recordVersion)
	if r.pinned {
		version = runPinned
	}
	b = appendEnd(append(b, version), NotEnded, &r.result)
	b = binary.AppendUvarint(binary.AppendUvarint(b, r.token), r.key)
	b = binary.AppendUvarint(session.AppendBool(b, r.isJob), r.succeededAt)
	return session.AppendDuration(b, r.at)
}

func (l *Loader) readRun(name string, c session.Cursor) (row, error) {
	version := c.Byte()
	var j *job
	var schedule jobSchedule
	if version == runWithSchedule {
		schedule, version = readJobSchedule(&c), c.Byte()
	}
	if version == runWithJob {
		j = readJob(&c)
		j.jobSchedule, version = schedule, c.Byte()
	}
	if version != recordVersion && version != runPinned && !c.Failed() {
		return nil, fmt.Errorf("unknown record version %d", version)
	}
	r := &run{name: name, job: j, pinned: version == runPinned}
	_, r.result = readEnd(&c)
	r.token = c.Uint64()
	r.key = c.Uint64()
	r.isJob = c.Bool()
	r.succeededAt = c.Uint64()
	r.at = c.Duration()
	if err := c.Close(); err != nil {
		return nil, err
	}
	isEmpty := !r.isJob && r.result.Outcome == locktypes.NoOutcome
	if isEmpty || (j != nil && !r.isJob) || l.table.runs.byName[name] != nil {
		return nil, session.ErrRange
	}
	l.table.runs.byName[name] = r
	return r, nil
}

// buildOrder orders the records after loading.
func (s *runs) buildOrder() {
	byKey := func(a, b *run) int { return cmp.Compare(a.key, b.key) }
	for _, r := range slices.SortedFunc(maps.Values(s.byName), byKey) {
		s.listOf(r).push(r.key, r)
		if r.isJob {
			s.sortedJobs = append(s.sortedJobs, r)
		}
	}
	slices.SortFunc(s.sortedJobs, func(a, b *run) int { return cmp.Compare(a.name, b.name) })
}
