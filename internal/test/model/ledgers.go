package model

import (
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// keptPeriods is the number of periods in a full ledger.
const keptPeriods = 8

// ledger lists the recent periods of a lock in which a run has ended.
type ledger struct {
	periods     []*period     // ordered by their end, as of their first run
	lastDropped uint64        // end of the latest period that did not fit
	expiresAt   time.Duration // 0 if the ledger lasts as long as its job
}

// period summarizes the runs that have ended in one period.
type period struct {
	locktable.Period

	isScheduled bool
	attempts    int               // runs without a success
	outcome     locktypes.Outcome // of the last run
	retryAt     time.Duration
}

// Successes returns the periods of a lock that are on record as succeeded.
func (m *Model) Successes(name string) (periods []locktable.Period) {
	if g := m.ledgers[name]; g != nil {
		for _, p := range g.periods {
			if p.outcome == locktypes.Succeeded {
				periods = append(periods, p.Period)
			}
		}
	}
	return periods
}

// countsFor reports whether the runs of p count for a request with the claim c.
func (p *period) countsFor(c claim) bool {
	if c.isScheduled && p.isScheduled {
		return c.Period == p.Period
	}
	if c.isScheduled {
		return c.Start <= p.Start && p.Start < c.End
	}
	isWithinMinHold := c.Start < p.Start+millis(c.Length())
	isCompleted := p.outcome == locktypes.Succeeded && c.Start+earlyStart(p.Period) < p.End
	return c.Start < p.End && (!p.isScheduled || isWithinMinHold || isCompleted)
}

// findPeriod returns the first success that counts for c, or else the last such period, or nil.
func (m *Model) findPeriod(name string, c claim) (last *period) {
	g := m.ledgers[name]
	if g == nil || !c.hasPeriod() {
		return nil
	}
	for _, p := range g.periods {
		if !p.countsFor(c) {
			continue
		}
		if p.outcome == locktypes.Succeeded {
			return p
		}
		last = p
	}
	return last
}

// verdict returns the reply to a run that can never start, or 0.
func (m *Model) verdict(name string, c claim) locktable.Code {
	g, p := m.ledgers[name], m.findPeriod(name, c)
	switch {
	case p == nil && g != nil && c.isScheduled && c.End <= g.lastDropped:
		return locktable.PeriodOver
	case p == nil:
		return 0
	case p.outcome == locktypes.Succeeded:
		return locktable.Skipped
	case c.maxAttempts == 0 || p.attempts < c.maxAttempts:
		return 0
	case p.outcome == locktypes.NoOutcome && !c.isScheduled:
		return locktable.Skipped // The job reports no outcomes.
	}
	return locktable.RunFailed
}

// retryTime returns the end of the retry delay of a run, or 0 if it has passed.
func (m *Model) retryTime(name string, c claim) time.Duration {
	if p := m.findPeriod(name, c); p != nil && m.now < p.retryAt {
		return p.retryAt
	}
	return 0
}

// openLedger creates the ledger for a run. A run with a schedule also prolongs an existing one.
func (m *Model) openLedger(name string, c claim) {
	if g := m.ledgers[name]; g == nil {
		m.ledgers[name] = &ledger{}
		m.keepLedger(name, c.Length())
	} else if c.isScheduled && g.expiresAt != 0 {
		m.keepLedger(name, c.Length())
	}
}

// keepLedger keeps a ledger for at least d, or indefinitely if its job has a schedule. The ledger of
// a lock that is in use does not expire.
func (m *Model) keepLedger(name string, d time.Duration) {
	g := m.ledgers[name]
	if m.hasSchedule(name) {
		g.expiresAt = 0
		return
	}
	at := max(g.expiresAt, m.clock+d)
	g.expiresAt = at
	m.schedule(deadline{at, 0, 0, func() {
		switch {
		case m.ledgers[name] != g || g.expiresAt != at:
		case m.locks[name] != nil:
			m.keepLedger(name, time.Minute)
		default:
			delete(m.ledgers, name)
		}
	}})
}

// recordAttempt records the end of a run in its period. Nothing replaces a success.
func (m *Model) recordAttempt(name string, c claim, outcome locktypes.Outcome) {
	m.openLedger(name, c)
	g, p := m.ledgers[name], m.findPeriod(name, c)
	if p == nil {
		p = &period{Period: c.Period, isScheduled: c.isScheduled}
		position := 0
		for i, q := range g.periods {
			if q.End <= c.End {
				position = i + 1
			}
		}
		g.periods = slices.Insert(g.periods, position, p)
	}
	switch {
	case p.outcome == locktypes.Succeeded:
	case outcome == locktypes.Succeeded:
		m.recordMissed(name, c)
		p.outcome, p.retryAt = outcome, 0
		if !p.isScheduled {
			p.End = max(p.End, c.End)
		}
	default:
		p.attempts++
		p.outcome, p.retryAt = outcome, m.clock+retryDelay(p.attempts, c.Length())
	}
	if len(g.periods) > keptPeriods {
		g.lastDropped = max(g.lastDropped, g.periods[0].End)
		g.periods = g.periods[1:]
	}
	m.keepLedger(name, c.Length())
}

func retryDelay(attempts int, periodLength time.Duration) time.Duration {
	delay := 10 * time.Second
	for range attempts - 1 {
		delay = min(2*delay, 10*time.Minute)
	}
	return min(delay, periodLength/10)
}

// recordMissed notes in a job that the period before a success has none. A late success removes the
// note about its own period.
func (m *Model) recordMissed(name string, c claim) {
	if !c.isScheduled || !m.hasSchedule(name) {
		return
	}
	j := m.jobs[name]
	isPrevious := func(p *period) bool {
		end := p.End
		if !p.isScheduled {
			end = p.Start + millis(c.Length()) + earlyStart(c.Period)
		}
		return p.outcome == locktypes.Succeeded && p.Start < c.Start && c.Start <= end
	}
	if j.Since < c.Start && !slices.ContainsFunc(m.ledgers[name].periods, isPrevious) {
		j.Missed = c.Start
	} else if j.Missed == c.End {
		j.Missed = 0
	}
}

// importSuccess completes the period in which a job gets a schedule, if the job has already
// succeeded in it.
func (m *Model) importSuccess(name string, c claim) {
	var end uint64
	var took time.Duration
	j := m.jobs[name]
	switch h := m.retainedSuccess(name); {
	case h != nil:
		end, took = h.releasedAt, h.took
	case j == nil || j.isOld:
	case !j.succeededInPeriod && (j.Token > m.lastOldToken || (j.Interval != 0 && !j.isExclusive)):
	case j.Outcome == locktypes.Succeeded:
		end, took = j.LastSuccess, j.took
	default:
		end = j.LastSuccess
	}
	if end != 0 && c.covers(end-min(end, millis(took))) {
		m.recordAttempt(name, c, locktypes.Succeeded)
	}
}

// importEarlySuccess completes a period that a run without a schedule has anticipated.
func (m *Model) importEarlySuccess(name string, c claim) {
	isEarly := func(p *period) bool { return !p.isScheduled && p.outcome == locktypes.Succeeded && c.covers(p.Start) }
	if g := m.ledgers[name]; g != nil && c.isScheduled && slices.ContainsFunc(g.periods, isEarly) &&
		m.verdict(name, c) != locktable.Skipped {
		m.recordAttempt(name, c, locktypes.Succeeded)
	}
}
