package model

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// claim marks a request or a hold as a run of a job, from cluster version 9 on. The zero value marks
// other work.
type claim struct {
	locktable.Period // zero for a run that only declares an interval

	isRun       bool
	isScheduled bool // the period is that of a schedule, and not a minimum hold time
	maxAttempts int  // 0 for no limit
}

func (c claim) hasPeriod() bool { return c.End != 0 }

// covers reports whether a run without a schedule began in the period of c, or shortly before it.
func (c claim) covers(start uint64) bool {
	return start < c.End && c.Start <= start+earlyStart(c.Period)
}

// earlyStart returns the milliseconds by which a run without a schedule may precede its period.
func earlyStart(p locktable.Period) uint64 { return millis(min(p.Length()/10, time.Minute)) }

func millis(d time.Duration) uint64 { return uint64(d / time.Millisecond) }

func hasPeriodOption(o *locktable.Options) bool {
	return o.StartedAt != 0 || o.Every != "" || o.Attempts != 0 || o.Completed != 0 || o.Period != locktable.Period{}
}

// acceptsSchedule reports whether the options of cluster version 9 fit the rest of the request.
func acceptsSchedule(a *locktable.Acquire) bool {
	o := a.Options
	switch {
	case o.Every == "":
		return o.Attempts == 0 && o.Completed == 0 && o.Period == locktable.Period{}
	case len(a.Names) != 1, a.Mode != locktable.Exclusive, a.MinHold != 0, a.Reentrant, o.RetryFailed,
		o.ExpectEvery != 0:
		return false
	case o.Completed != 0 && (o.StartedAt == 0 || o.NotStarted || a.Wait != 0 || a.LeaseTTL != 0):
		return false
	}
	return 0 < o.Period.Start && o.Period.Start < o.Period.End && o.Period.End <= locktypes.MaxUnixMilli
}

func (m *Model) claimOf(a *locktable.Acquire) claim {
	o := a.Options
	if o == nil || m.version < locktable.VersionPeriods {
		return claim{}
	}
	start := cmp.Or(o.StartedAt, o.UnixMilli)
	period := locktable.Period{Start: start, End: start + max(millis(a.MinHold), 1)}
	statesPeriod := start != 0 && a.MinHold > 0 && len(a.Names) == 1 && a.Mode == locktable.Exclusive
	isJob := o.StartedAt != 0 || o.ExpectEvery != 0 || m.ledgers[a.Names[0]] != nil
	switch {
	case o.Every != "":
		return claim{isRun: true, Period: o.Period, isScheduled: true, maxAttempts: int(o.Attempts)}
	case statesPeriod && o.RetryFailed:
		return claim{isRun: true, Period: period}
	case statesPeriod && isJob && a.Wait == 0:
		return claim{isRun: true, Period: period, maxAttempts: 1}
	}
	return claim{isRun: o.ExpectEvery != 0 || (o.NotStarted && o.StartedAt != 0)}
}

// checkClaim returns the reply to a run that must not change its job, or 0.
func (m *Model) checkClaim(a *locktable.Acquire, c claim) locktable.Code {
	switch {
	case m.isNeedlessReport(a, c):
		return locktable.Skipped
	case !c.isScheduled:
		return 0
	case c.Start > a.Options.UnixMilli+millis(min(c.Length()/2, 10*time.Minute)):
		return locktable.ClockAhead
	case a.Options.UnixMilli < c.End || a.Options.Completed != 0:
		return 0
	case m.verdict(a.Names[0], c) == locktable.Skipped:
		return locktable.Skipped
	}
	return locktable.PeriodOver
}

// isNeedlessReport reports whether a run without a period did not start at a time that a success covers.
func (m *Model) isNeedlessReport(a *locktable.Acquire, c claim) bool {
	if !isUnstarted(a) || c.hasPeriod() {
		return false
	}
	start := cmp.Or(a.Options.StartedAt, a.Options.UnixMilli)
	return m.verdict(a.Names[0], claim{Start: start, End: start + 1}) == locktable.Skipped
}

// checkRun returns the reply to a run that is neither granted nor queued, or 0.
func (m *Model) checkRun(a *locktable.Acquire, c claim) locktable.Code {
	if !c.hasPeriod() {
		return 0
	}
	name := a.Names[0]
	m.openLedger(name, c)
	m.importEarlySuccess(name, c)
	code := m.verdict(name, c)
	switch {
	case a.Options.Completed != 0 && (code == 0 || code == locktable.RunFailed):
		m.completeRun(name, c, a.Options)
		return locktable.Skipped
	case code == 0 && !c.isScheduled && m.retainedSuccess(name) != nil:
		return locktable.Skipped
	}
	return code
}

// asRun returns the request as it is granted or queued. A period replaces the minimum hold time, and
// a schedule ends the wait shortly before the period.
func asRun(a *locktable.Acquire, c claim) *locktable.Acquire {
	if !c.hasPeriod() {
		return a
	}
	req, o := *a, *a.Options
	req.MinHold, req.Options, o.RetryFailed = 0, &o, false
	if c.isScheduled {
		now := min(max(o.UnixMilli, o.StartedAt), c.End-1)
		left := time.Duration(c.End-now) * time.Millisecond
		req.Wait = min(req.Wait, left-min(left/10, 2*time.Second))
	}
	return &req
}

// completeRun records the late report of a success.
func (m *Model) completeRun(name string, c claim, o *locktable.Options) {
	j, took := m.jobs[name], time.Duration(0)
	if h := m.findHold(name, o.Completed); h != nil {
		h.claim, took = claim{}, m.clock-h.grantedAt
	} else if j.Token == o.Completed {
		took = j.took
	}
	m.recordAttempt(name, c, locktypes.Succeeded)
	if !slices.ContainsFunc(m.ledgers[name].periods, func(p *period) bool { return p.Start >= c.End }) {
		j.Token, j.Outcome, j.LastSuccess, j.took = o.Completed, locktypes.Succeeded, o.UnixMilli, took
	}
	if l := m.locks[name]; l != nil {
		m.rescan(l)
		m.grantFreedLocks()
	}
}

// holdsBackRun ends or postpones a waiter that its lock admits, but its period does not.
func (m *Model) holdsBackRun(w *waiter) bool {
	name := w.req.Names[0]
	m.importEarlySuccess(name, w.claim)
	if code := m.verdict(name, w.claim); code != 0 {
		m.failWaiter(w, code)
		return true
	}
	at := m.retryTime(name, w.claim)
	if at != 0 {
		m.scheduleRecheck(w, at)
	}
	return at != 0
}

// scheduleFirstRecheck limits the wait of a new standby for an earlier run, or for the retry delay.
func (m *Model) scheduleFirstRecheck(w *waiter) {
	name := w.req.Names[0]
	if w.claim.isScheduled && m.locks[name].isHeldBefore(w.claim) {
		m.scheduleRecheck(w, m.clock+min(w.claim.Length()/2, 2*time.Hour))
	} else if at := m.retryTime(name, w.claim); at != 0 {
		m.scheduleRecheck(w, at)
	}
}

// scheduleRecheck replaces the time at which a standby is examined again.
func (m *Model) scheduleRecheck(w *waiter, at time.Duration) {
	w.recheckAt = at
	m.schedule(deadline{at, w.index, 0, func() {
		if w.recheckAt != at || at >= w.deadline || w.outcome.Code != 0 || w.session.waiters[w.seq] != w {
			return
		}
		w.recheckAt = 0
		switch l := m.locks[w.req.Names[0]]; {
		case w.session.endReason != locktable.NotEnded:
			m.dropWaiter(w)
		case l.isHeldBefore(w.claim):
			m.failWaiter(w, m.refusal(l, w.claim, locktable.TimedOut))
		default:
			m.rescan(l)
		}
	}})
}

// rescan makes grantFreedLocks examine the whole queue, including the standbys that were held back.
func (m *Model) rescan(l *lock) {
	m.markForScan(l)
	l.firstBlocked = queuePos{priority: locktable.MaxPriority}
}

// isHeldBefore reports whether the holder is the run of a period before that of c.
func (l *lock) isHeldBefore(c claim) bool {
	return len(l.holders) > 0 && l.holders[0].claim.hasPeriod() && l.holders[0].claim.End <= c.Start
}

// refusal returns the reply to a request that cannot wait any longer. The ordinary reply, which is
// Held or TimedOut, is a skip for the clients of a job. A run receives it only if it has no schedule,
// and another run may still succeed.
func (m *Model) refusal(l *lock, c claim, ordinary locktable.Code) locktable.Code {
	if !c.hasPeriod() {
		return ordinary
	}
	if code := m.verdict(l.name, c); code != 0 {
		return code
	}
	if len(l.holders) == 0 || l.holders[0].delayReason != locktable.NotEnded {
		if m.findPeriod(l.name, c) != nil {
			return locktable.RunFailed
		}
		return locktable.RunBlocked
	}
	h := l.holders[0]
	isRetained := m.Retained(h.token)
	switch {
	case l.isHeldBefore(c):
	case isRetained && h.outcome(h.originalEndReason) >= locktypes.Failed:
		return locktable.RunFailed
	case h.claim.hasPeriod() && c.isScheduled:
		return locktable.RunUnfinished
	case !c.isScheduled && (h.claim.hasPeriod() || isRetained || h.minHoldEnd != 0):
		return ordinary
	}
	return locktable.RunBlocked
}

// predatesClaims reports whether h was granted before cluster version 9.
func (m *Model) predatesClaims(h *hold) bool {
	return m.version < locktable.VersionPeriods || h.token <= m.lastOldToken
}

// adoptRun treats a holder with a minimum hold time as a run, when its lock gets a schedule.
func (m *Model) adoptRun(name string) {
	if l := m.locks[name]; l != nil && len(l.holders) > 0 {
		h := l.holders[0]
		isSole := h.mode == locktable.Exclusive && len(h.names) == 1
		if isSole && h.session != nil && m.isValid(h) && h.minHoldEnd != 0 && !h.claim.isRun {
			h.needsSuccess = true
		}
	}
}

// claimOldRun is called when a hold ends. A run that was requested under the rules of cluster
// version 8 has no claim, but its success must count for the requests that have one.
func (m *Model) claimOldRun(h *hold) {
	isOldRun := h.session != nil && h.minHoldEnd != 0 && !h.claim.isRun && (h.needsSuccess || m.predatesClaims(h))
	if m.version < locktable.VersionPeriods || !isOldRun {
		return
	}
	age := millis(m.clock - h.grantedAt)
	hasSucceeded := h.result.Outcome == locktypes.Succeeded && h.releasedAt > age
	if !hasSucceeded || len(h.names) > 1 || h.mode != locktable.Exclusive || m.ledgers[h.names[0]] == nil {
		h.claim.isRun = h.needsSuccess
		return
	}
	end := h.releasedAt + millis(max(h.minHoldEnd-m.clock, time.Millisecond))
	h.claim = claim{isRun: true, Start: h.releasedAt - age, End: end}
	h.minHoldEnd = 0
}
