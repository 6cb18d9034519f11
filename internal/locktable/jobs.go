package locktable

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// This file maintains the job table, which consists of the run records of the monitored locks.
//
// The table uses the wall-clock times that nodes add to commands, because cluster time pauses while
// there is no leader. Those times never order anything: a later entry always replaces them.

// MaxJobs limits the jobs that only a prefix selects. The others have their own limit, so generated
// names under a job prefix cannot keep a declared job out of the table.
const MaxJobs = locktypes.MaxPrefixJobs

const (
	// DefaultJobInterval applies to a job that has succeeded, but has not declared an interval.
	DefaultJobInterval = 24 * time.Hour
	// maxJobMetadata is the size above which a holder's metadata is not recorded.
	maxJobMetadata = 1024
)

// job is the part of a job's run record that cluster version 8 adds. Times are Unix times in
// milliseconds, or 0 if they are unknown.
type job struct {
	jobSchedule
	interval time.Duration // see Options.ExpectEvery; 0 if the job has a schedule
	// countFrom is the last success, or the first declaration of an interval if later. With a
	// schedule, it is the start of the first period that was requested.
	countFrom   uint64
	succeededAt uint64
	// epoch is the wall-clock time minus the cluster time, as of the last request for the lock. It
	// dates a run that ends without a release.
	epoch uint64
	// isExclusive is true if the request that declared the interval was exclusive.
	isExclusive bool
	// hasRepeated is true after the second success, which a generated name rarely has.
	hasRepeated bool

	// The last run. Unlike the previous hold, it can be a run that did not start.
	token    uint64
	result   Result
	endedAt  uint64
	took     time.Duration
	metadata []byte
	account  string
}

// jobSchedule is the part of a job that cluster version 9 adds.
type jobSchedule struct {
	schedule          string // see Options.Every
	missed            uint64 // the end of the last period without a success that a success has followed
	hasClaims         bool   // a run has had a period
	succeededInPeriod bool   // the last run that succeeded had a period
}

func (j *job) hasScheduleFields() bool { return j.jobSchedule != jobSchedule{} }

// countsOnlyClaims reports whether the requests for the job's runs differ from those for other work.
func (j *job) countsOnlyClaims() bool { return j.interval != 0 || j.hasClaims }

// jobState returns the job of a record with isJob. For a record of cluster version 7, it returns a
// new value that the caller may store.
func (r *run) jobState() *job {
	if r.job != nil {
		return r.job
	}
	return &job{token: r.token, result: r.result, succeededAt: r.succeededAt, countFrom: r.succeededAt}
}

// slack returns the time by which a success may be late.
func (j *job) slack() time.Duration {
	return locktypes.Slack(cmp.Or(j.interval, DefaultJobInterval))
}

// dueAt returns the time after which the job is overdue, or 0 if no success is expected.
func (j *job) dueAt() uint64 {
	if j.countFrom == 0 {
		return 0
	}
	return j.countFrom + milliseconds(cmp.Or(j.interval, DefaultJobInterval)+j.slack())
}

func milliseconds(d time.Duration) uint64 { return uint64(d.Milliseconds()) }

func (s *runs) jobs() *orderedList[run] { return &s.order[locktypes.NoOutcome] }

// markJobs monitors the locks of a command that its options select.
func (t *Table) markJobs(names []string, mode Mode, o *Options, c *claim) {
	for i, name := range names {
		hasPrefix, interval := o.Jobs&(1<<i) != 0, o.ExpectEvery
		if interval != 0 && t.runs.declared.len() >= t.maxDeclaredJobs() && !t.runs.byName[name].isDeclared() {
			interval = 0
		}
		switch {
		case o.Every != "":
			t.declareSchedule(name, o, c)
		case !hasPrefix && interval == 0:
		case !t.recordsJobDetails():
			if !t.isJob(name) {
				t.updateRun(name, func(r *run) { r.isJob = true })
			}
		case interval != 0 || t.isJob(name) || t.makeRoomForJob(names, o.UnixMilli):
			t.updateRun(name, func(r *run) {
				t.updateJob(r, mode, interval, o.UnixMilli)
				r.job.hasClaims = r.job.hasClaims || c.hasPeriod()
			})
		}
	}
}

// declareSchedule applies a request with a schedule to its job, which it creates if necessary.
func (t *Table) declareSchedule(name string, o *Options, c *claim) {
	if r := t.runs.byName[name]; !r.isDeclared() || r.job.schedule == "" {
		t.importSuccess(name, c)
		t.adoptRun(t.locks.byName[name])
	}
	t.updateRun(name, func(r *run) {
		t.updateJob(r, Exclusive, 0, o.UnixMilli)
		j := r.job
		if j.schedule != o.Every || c.period.Start < j.countFrom {
			j.countFrom = c.period.Start
		}
		j.schedule, j.interval, j.isExclusive, j.hasClaims = o.Every, 0, true, true
	})
}

// isDeclared reports whether r, which may be nil, is a job with a schedule or an interval.
func (r *run) isDeclared() bool {
	return r != nil && r.job != nil && (r.job.interval != 0 || r.job.schedule != "")
}

// isRun reports whether l is a job of which h is a run. If only a prefix identifies the job, its runs
// are the holds that become the previous hold.
func (t *Table) isRun(l *lock, h *hold) bool {
	switch r := t.runs.byName[l.name]; {
	case r == nil || !r.isJob:
		return false
	case r.job != nil && r.job.countsOnlyClaims() && !t.predatesClaims(h):
		c := h.details().claim
		return c.hasPeriod() || (c != nil && r.job.schedule == "")
	case r.isDeclared():
		return h.mode == Exclusive || !r.job.isExclusive
	}
	return t.replacesPrevious(l, h)
}

// updateJob applies a request to the job of r, which it creates if necessary.
func (t *Table) updateJob(r *run, mode Mode, interval time.Duration, now uint64) {
	j := &job{}
	if r.isJob {
		j = r.jobState()
	}
	r.isJob, r.job = true, j
	if j.schedule != "" {
		interval = 0 // Some hosts may not have the schedule yet.
	}
	if j.interval == 0 && interval != 0 {
		j.countFrom = now
	}
	j.interval = cmp.Or(interval, j.interval)
	if interval != 0 {
		j.isExclusive = mode == Exclusive
	}
	if now > milliseconds(t.clock) {
		j.epoch = now - milliseconds(t.clock)
	}
}

// makeRoomForJob reports whether the table can take another job without an interval, after evicting
// one if necessary.
//
// It evicts only a job that has no interval, is not failing, and is neither in use nor among the
// requested names. It prefers the lowest [job.rank], and then the least recently used job.
func (t *Table) makeRoomForJob(requested []string, now uint64) bool {
	if t.runs.jobs().len() < MaxJobs {
		return true
	}
	var victim *run
	victimRank := math.MaxInt
	for r := range t.runs.jobs().all {
		j := r.jobState()
		if j.result.Outcome.Unfinished() || j.rank() >= victimRank {
			continue
		}
		isOverdue := j.succeededAt != 0 && j.dueAt() < cmp.Or(now, math.MaxUint64)
		if isOverdue || t.locks.byName[r.name] != nil || slices.Contains(requested, r.name) {
			continue
		}
		victim, victimRank = r, j.rank()
		if victimRank == 0 {
			break
		}
	}
	if victim != nil {
		t.removeJob(victim)
	}
	return victim != nil
}

// rank returns the number of successes, up to two.
func (j *job) rank() int {
	switch {
	case j.hasRepeated:
		return 2
	case j.succeededAt != 0:
		return 1
	}
	return 0
}

// removeJob stops monitoring a lock. The record of unfinished work remains for the next holder.
func (t *Table) removeJob(r *run) {
	if r.result.Outcome.Unfinished() {
		t.updateRun(r.name, func(r *run) { r.isJob, r.job = false, nil })
	} else {
		t.removeRun(r)
	}
}

// setLastRun makes h the last run of the job. Its work ended at the cluster time endTime.
func (r *run) setLastRun(h *hold, result Result, endTime time.Duration, unixMilli uint64) {
	j := r.jobState()
	r.job = j
	j.token = h.token
	j.result = result
	j.endedAt = unixMilli
	j.took = max(endTime-h.since, 0)
	if unixMilli == 0 && j.epoch != 0 {
		j.endedAt = j.epoch + milliseconds(endTime)
	}
	if result.Outcome == locktypes.Succeeded {
		j.hasRepeated = j.hasRepeated || j.succeededAt != 0
		j.succeededAt, j.succeededInPeriod = j.endedAt, h.details().claim.hasPeriod()
		if j.schedule == "" {
			j.countFrom = j.endedAt
		}
	}
	j.metadata, j.account = h.extras().metadata, h.accountName()
	if h.session != nil {
		j.metadata = effectiveMetadata(j.metadata, h.session)
	}
	if len(j.metadata) > maxJobMetadata {
		j.metadata = nil
	}
}

func (t *Table) isJob(name string) bool {
	r := t.runs.byName[name]
	return r != nil && r.isJob
}

// endUnstarted ends the hold that this entry has granted to a request with Options.NotStarted. No
// work was done, so the previous hold of its locks stays the same.
func (t *Table) endUnstarted(h *hold, o *Options) {
	for l := range h.locks {
		if t.isRun(l, h) {
			t.updateRun(l.name, func(r *run) { r.setLastRun(h, o.Result, t.clock, o.UnixMilli) })
		}
	}
	t.freeHold(h, Released, t.clock, &WorkEnd{Result: o.Result, UnixMilli: o.UnixMilli}, HoldEnd{})
	t.processFreed()
}

// ForgetJob removes a lock from the job table, until a request makes it a job again, and forgets its
// periods. The reply is Gone if the lock has neither. The command requires cluster version 8.
type ForgetJob struct {
	Header
	Name string
}

const kindForgetJob kind = 29

func (*ForgetJob) kind() kind                 { return kindForgetJob }
func (c *ForgetJob) appendTo(b []byte) []byte { return session.AppendBytes(b, c.Name) }
func (c *ForgetJob) read(r *reader)           { c.Name = r.name() }

func (c *ForgetJob) validate(uint64) error {
	if err := locktypes.ValidateName(c.Name); err != nil {
		return fmt.Errorf("name: %w", err)
	}
	return nil
}

func (c *ForgetJob) apply(t *Table) Reply {
	reply := Reply{Code: Gone}
	if t.isJob(c.Name) {
		t.removeJob(t.runs.byName[c.Name])
		reply.Code = OK
	}
	if g := t.ledgers.byName[c.Name]; g != nil {
		t.removeLedger(g)
		reply.Code = OK
	}
	return reply
}

// size returns an upper bound on the encoded size of j, which may be nil.
func (j *job) size() int {
	if j == nil {
		return 0
	}
	size := 89 + len(j.result.Message) + len(j.metadata) + len(j.account)
	if j.hasScheduleFields() {
		size += 16 + len(j.schedule)
	}
	return size
}

func (s *jobSchedule) appendSchedule(b []byte) []byte {
	b = binary.AppendUvarint(session.AppendBytes(b, s.schedule), s.missed)
	return session.AppendBool(session.AppendBool(b, s.hasClaims), s.succeededInPeriod)
}

func readJobSchedule(c *session.Cursor) jobSchedule {
	return jobSchedule{
		schedule: string(c.Bytes(locktypes.MaxScheduleLen)), missed: c.Uint64(),
		hasClaims: c.Bool(), succeededInPeriod: c.Bool(),
	}
}

func (j *job) appendTo(b []byte) []byte {
	b = session.AppendDuration(session.AppendDuration(b, j.interval), j.took)
	b = session.AppendBool(session.AppendBool(b, j.isExclusive), j.hasRepeated)
	for _, n := range [...]uint64{j.countFrom, j.succeededAt, j.epoch, j.token, j.endedAt} {
		b = binary.AppendUvarint(b, n)
	}
	b = session.AppendBytes(appendEnd(b, NotEnded, &j.result), j.result.Message)
	return session.AppendBytes(session.AppendBytes(b, j.metadata), j.account)
}

func readJob(c *session.Cursor) *job {
	j := &job{interval: c.Duration(), took: c.Duration(), isExclusive: c.Bool(), hasRepeated: c.Bool()}
	j.countFrom = c.Uint64()
	j.succeededAt = c.Uint64()
	j.epoch = c.Uint64()
	j.token = c.Uint64()
	j.endedAt = c.Uint64()
	_, j.result = readEnd(c)
	j.result.Message = string(c.Bytes(locktypes.MaxMessageLen))
	j.metadata, j.account = slices.Clone(c.Bytes(maxJobMetadata)), string(c.Bytes(maxAccountLen))
	return j
}
