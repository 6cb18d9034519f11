package locktable

import (
	"cmp"
	"encoding/binary"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// This file decides which requests are runs of a job, and when they may start. It requires cluster
// version 9. The table compares the wall-clock times in commands, but never advances them.

// Period is the time in which a job should succeed once.
type Period = locktypes.Period

const (
	// maxLead limits the time by which a run may precede its period on the node's clock. It is also
	// at most half of the period.
	maxLead = 10 * time.Minute
	// maxMargin limits the time before the end of a period at which a standby gives up. A scheduler
	// would drop the next call if the standby were still waiting.
	maxMargin = 2 * time.Second
)

// A claim marks a hold or waiter as a run of a job. It is immutable.
type claim struct {
	period      Period // zero for a run that only declares an interval
	attempts    uint32 // limit on the runs in the period, or 0
	isScheduled bool   // the period is that of a schedule, and not a minimum hold time
}

// hasPeriod reports whether c, which may be nil, has a period.
func (c *claim) hasPeriod() bool { return c != nil && c.period.End != 0 }

// earlyStart returns the milliseconds by which a run without a schedule may precede its period. A node
// may have dated that run, and the host's clock may be ahead of the node's.
func earlyStart(p Period) uint64 { return milliseconds(min(p.Length()/10, time.Minute)) }

// covers reports whether a run without a schedule that began at start counts for the period of c.
func (c *claim) covers(start uint64) bool {
	return c.period.Start <= start+earlyStart(c.period) && start < c.period.End
}

// claimOf returns the claim of a request, or nil if it is not a run.
func (t *Table) claimOf(a *Acquire) *claim {
	o := a.Options
	if o == nil || !t.storesPeriods() {
		return nil
	}
	if o.Every != "" {
		return &claim{period: o.Period, attempts: o.Attempts, isScheduled: true}
	}
	// A request that waits out the minimum hold time of others is rate-limited work, not a job.
	isTry := a.Wait == 0 && (o.StartedAt != 0 || o.ExpectEvery != 0 || t.ledgers.byName[a.Names[0]] != nil)
	start := cmp.Or(o.StartedAt, o.UnixMilli)
	if a.MinHold > 0 && start != 0 && len(a.Names) == 1 && a.Mode == Exclusive && (o.RetryFailed || isTry) {
		c := &claim{period: Period{Start: start, End: start + max(milliseconds(a.MinHold), 1)}}
		if !o.RetryFailed {
			c.attempts = 1
		}
		return c
	}
	if o.ExpectEvery != 0 || (o.NotStarted && o.StartedAt != 0) {
		return &claim{}
	}
	return nil
}

// checkClaim returns the reply to a run that must not enter the job table, or 0.
func (t *Table) checkClaim(name string, c *claim, o *Options) Code {
	g := t.ledgers.byName[name]
	switch {
	case !c.hasPeriod():
		// The report of a run that did not start has no minimum hold time, but must not hide a success.
		start := cmp.Or(o.StartedAt, o.UnixMilli)
		if o.NotStarted && g.verdict(&claim{period: Period{Start: start, End: start + 1}}) == Skipped {
			return Skipped
		}
	case !c.isScheduled:
		if g == nil && t.ledgers.expiring >= locktypes.MaxJobs {
			return JobTableFull
		}
	case c.period.Start > o.UnixMilli+milliseconds(min(c.period.Length()/2, maxLead)):
		return ClockAhead
	case c.period.End <= o.UnixMilli && o.Completed == 0:
		if g.verdict(c) == Skipped {
			return Skipped
		}
		return PeriodOver
	case !t.runs.byName[name].isDeclared() && t.runs.declared.len() >= t.maxDeclaredJobs():
		return JobTableFull
	}
	return 0
}

// startRun prepares the request for a run with a period, after the checks that apply to any request.
// It returns the final reply, or 0 if the request should be granted or queued.
func (t *Table) startRun(s *clientSession, a *Acquire, c *claim) Code {
	o, l := a.Options, t.requestedLocks[0]
	g := t.ledgerFor(a.Names[0], c)
	t.importEarlySuccess(g, c)
	switch code := g.verdict(c); {
	case o.Completed != 0 && code != Skipped && code != PeriodOver:
		t.completeRun(g, s, c, o)
		return Skipped
	case code != 0:
		return code
	case !c.isScheduled && t.hasSucceeded(l):
		return Skipped
	}
	a.MinHold = 0 // The ledger takes its place.
	if c.isScheduled {
		left := Period{Start: min(max(o.UnixMilli, o.StartedAt), c.period.End-1), End: c.period.End}.Length()
		a.Wait = min(a.Wait, left-min(left/10, maxMargin))
	}
	return 0
}

// completeRun records the success of a run whose release was not confirmed.
func (t *Table) completeRun(g *ledger, s *clientSession, c *claim, o *Options) {
	l := t.locks.byName[g.name]
	var h *hold
	if l != nil {
		h = l.holder(o.Completed)
	}
	if h != nil && h.details().claim != nil {
		h.extra.details.claim = nil // The hold will expire, but no longer as a run.
		t.touch(h)
	}
	t.recordAttempt(g.name, c, locktypes.Succeeded)
	if g.isLatest(c) {
		t.updateRun(g.name, func(r *run) {
			took := time.Duration(0)
			if h != nil {
				took = t.clock - h.since
			} else if r.job.token == o.Completed {
				took = r.job.took
			}
			reporter := &hold{token: o.Completed, session: s, since: t.clock - took}
			r.setLastRun(reporter, Result{Outcome: locktypes.Succeeded}, t.clock, o.UnixMilli)
		})
	}
	if l != nil && l.expanded != nil {
		t.rescan(l)
		t.processFreed()
	}
}

// retryTime returns the cluster time before which a run must not be granted, or 0.
func (t *Table) retryTime(name string, c *claim) time.Duration {
	if !c.hasPeriod() {
		return 0
	}
	if p := t.ledgers.byName[name].find(c); p != nil && p.retryAt > t.now {
		return p.retryAt
	}
	return 0
}

// holdsBackRun is called for a waiter that its locks admit. If it is a run that must not start, the
// function ends or postpones it, and reports true.
func (t *Table) holdsBackRun(w *waiter) bool {
	c, name := w.extras().claim, w.locks[0].name
	if !c.hasPeriod() {
		return false
	}
	g := t.ledgers.byName[name]
	t.importEarlySuccess(g, c)
	if code := g.verdict(c); code != 0 {
		t.failWaiter(w, code)
		return true
	}
	at := t.retryTime(name, c)
	if at != 0 {
		t.setRecheck(w, at)
	}
	return at != 0
}

// firstRecheck returns the time at which a request that is queued now must be examined again, or 0.
func (t *Table) firstRecheck(l *lock, c *claim) time.Duration {
	if c.hasPeriod() && c.isScheduled && isHeldByEarlierRun(l, c) {
		return t.clock + locktypes.Slack(c.period.Length())
	}
	return t.retryTime(l.name, c)
}

func (t *Table) setRecheck(w *waiter, at time.Duration) {
	t.cancelDeadline(&w.deadline)
	w.extra.recheckAt = at
	t.setWaiterDeadline(w)
	t.touch(w)
}

// recheck examines a standby at the end of its retry delay, or of its wait for an earlier run. The
// caller must call processFreed.
func (t *Table) recheck(w *waiter) {
	l := w.locks[0]
	if isHeldByEarlierRun(l, w.extra.claim) {
		t.failWaiter(w, t.refusal(l, w.extra.claim, TimedOut))
		return
	}
	t.setRecheck(w, 0)
	t.rescan(l)
}

// rescan makes processFreed examine the whole queue of l, including a standby that was held back.
func (t *Table) rescan(l *lock) {
	t.markForScan(l)
	l.expanded.scanFrom = 0
	t.touch(l.expanded)
}

func isHeldByEarlierRun(l *lock, c *claim) bool {
	h := l.firstHolder()
	return h != nil && h.details().claim.hasPeriod() && h.details().claim.period.End <= c.period.Start
}

// refusal returns the reply to a request that cannot wait any longer for l. The result is code, which
// is Held or TimedOut, unless that would hide the success or the failure of a job.
func (t *Table) refusal(l *lock, c *claim, code Code) Code {
	if !c.hasPeriod() {
		return code
	}
	g, h := t.ledgers.byName[l.name], l.firstHolder()
	if verdict := g.verdict(c); verdict != 0 {
		return verdict
	}
	if h == nil || h.extras().endReason != NotEnded { // A queue or a lock-delay is in the way.
		if g.find(c) != nil {
			return RunFailed
		}
		return RunBlocked
	}
	// A minimum hold may be the run of a client that sends no option for jobs.
	switch d := h.details(); {
	case isHeldByEarlierRun(l, c):
	case d.workEnd.OrZero().Result.After(d.retainedReason).Outcome.Unfinished():
		return RunFailed
	case c.isScheduled && d.claim.hasPeriod():
		return RunUnfinished
	case !c.isScheduled && (d.claim.hasPeriod() || d.hasMinHold()):
		return code
	}
	return RunBlocked
}

// predatesClaims reports whether h was granted before runs had claims.
func (t *Table) predatesClaims(h *hold) bool {
	return !t.storesPeriods() || h.token <= t.issuer.lastUnclaimedToken
}

// claimOldRun gives a claim to an ending run that was requested before cluster version 9, so that
// its success counts for the requests since then.
func (t *Table) claimOldRun(h *hold, e *WorkEnd) {
	d := h.details()
	if !t.storesPeriods() || d.claim != nil || d.minHoldEnd == 0 || (!d.retryFailed && !t.predatesClaims(h)) {
		return
	}
	isSole := h.mode == Exclusive && len(h.extra.otherLocks) == 0
	if age := milliseconds(t.clock - h.since); isSole && e.isSuccess() && e.UnixMilli > age &&
		t.ledgers.byName[h.lock.name] != nil {
		end := e.UnixMilli + milliseconds(max(d.minHoldEnd-t.clock, time.Millisecond))
		d.claim = &claim{period: Period{Start: e.UnixMilli - age, End: end}}
		d.minHoldEnd = 0
	} else if d.retryFailed {
		d.claim = &claim{}
	}
}

// adoptRun is called for the first request with a job's schedule. A holder with only a minimum hold
// time may be a run by a client of release 0.5.0, so claimOldRun must see its end. l may be nil.
func (t *Table) adoptRun(l *lock) {
	if l == nil {
		return
	}
	h := l.firstHolder()
	if h != nil && h.mode == Exclusive && h.details().minHoldEnd != 0 && h.details().claim == nil &&
		len(h.extra.otherLocks) == 0 && t.isValid(h) {
		h.extra.details.retryFailed = true
		t.touch(h)
	}
}

// maxClaimSize is an upper bound on the encoded size of a claim, and on its memory usage.
const maxClaimSize = 32

func (c *claim) appendTo(b []byte) []byte {
	b = binary.AppendUvarint(appendPeriod(b, c.period), uint64(c.attempts))
	return session.AppendBool(b, c.isScheduled)
}

// readClaim reads the version and the claim at the start of a record, if that is its version.
// Otherwise it reads nothing and returns nil.
func readClaim(c *session.Cursor, version byte) *claim {
	if rest := *c; rest.Byte() != version {
		return nil
	}
	c.Byte()
	return &claim{period: readPeriod(c), attempts: uint32(c.Uint(locktypes.MaxAttempts)), isScheduled: c.Bool()}
}

func appendPeriod(b []byte, p Period) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, p.Start), p.End-p.Start)
}

func readPeriod(c *session.Cursor) Period {
	start := c.Uint64()
	return Period{Start: start, End: start + c.Uint(locktypes.MaxUnixMilli)}
}
