package locktable

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// This file stores which periods of a job have succeeded. It requires cluster version 9.

const (
	// ledgerPeriods is the number of periods that a ledger keeps. With more than one, a success that
	// a wrong clock has dated in the future neither suppresses nor repeats the periods before it.
	ledgerPeriods = 8
	// The delay after a failure doubles up to the maximum, or a tenth of the period if that is less.
	// It passes in cluster time, because an outage may as well lengthen it.
	firstRetryDelay = 10 * time.Second
	maxRetryDelay   = 10 * time.Minute
	// ledgerExtension is the time by which the expiry of a ledger is postponed while its lock is in use.
	ledgerExtension = time.Minute
)

// A ledger has the recent periods of a lock in which a run has ended. The ledger of a job with a
// schedule lasts as long as the job. Any other expires one period after its last run.
type ledger struct {
	name    string
	periods []periodRecord // ordered by their end, as of their first run
	// floor is the end of the last period that was dropped. The periods that end by then are over.
	floor     uint64
	key       uint64        // orders the deadlines of ledgers
	expiresAt time.Duration // cluster time, or 0
	deadline  *deadline
	removed   bool
	row       rowState
}

// A periodRecord summarizes the runs that have ended in one period.
type periodRecord struct {
	Period
	retryAt     time.Duration // cluster time before which no standby is granted
	attempts    uint32
	outcome     locktypes.Outcome // of the last run
	isScheduled bool              // see claim
}

type ledgers struct {
	byName   map[string]*ledger
	expiring int // number of ledgers with a deadline
}

// belongsTo reports whether the runs in p count for c. The success of one schedule must not skip the
// run of another. A period that starts with its request only overlaps those of the other hosts.
func (p *periodRecord) belongsTo(c *claim) bool {
	switch {
	case c.isScheduled && p.isScheduled:
		return c.period == p.Period
	case c.isScheduled:
		return c.period.Start <= p.Start && p.Start < c.period.End
	case p.isScheduled && p.outcome == locktypes.Succeeded && c.period.Start+earlyStart(p.Period) < p.End:
		return true // The success may have been late in its period.
	case p.isScheduled:
		return c.period.Start < min(p.End, p.Start+c.period.End-c.period.Start)
	}
	return c.period.Start < p.End
}

// find returns the record that applies to c, or nil. A success takes precedence. g may be nil.
func (g *ledger) find(c *claim) (found *periodRecord) {
	if g == nil {
		return nil
	}
	for i := range g.periods {
		if p := &g.periods[i]; p.belongsTo(c) && (found == nil || found.outcome != locktypes.Succeeded) {
			found = p
		}
	}
	return found
}

// isLatest reports whether no run of a period after that of c has ended.
func (g *ledger) isLatest(c *claim) bool {
	return !slices.ContainsFunc(g.periods, func(p periodRecord) bool { return p.Start >= c.period.End })
}

// verdict returns the reply to a run that can never start, or 0. g may be nil.
func (g *ledger) verdict(c *claim) Code {
	switch p := g.find(c); {
	case p == nil:
		if g != nil && c.isScheduled && c.period.End <= g.floor {
			return PeriodOver
		}
	case p.outcome == locktypes.Succeeded:
		return Skipped
	case c.attempts == 0 || p.attempts < c.attempts:
	case c.isScheduled || p.outcome.Unfinished():
		return RunFailed
	default:
		return Skipped // The job reports no outcomes, so its single run counts as done.
	}
	return 0
}

// ledgerFor returns the ledger for a run, which it creates if necessary.
func (t *Table) ledgerFor(name string, c *claim) *ledger {
	g := t.ledgers.byName[name]
	if g == nil {
		g = &ledger{name: name}
		t.ledgers.byName[name] = g
		t.extendLedger(g, c.period.Length())
	} else if c.isScheduled && g.expiresAt != 0 {
		t.extendLedger(g, c.period.Length())
	}
	return g
}

// extendLedger keeps g for at least d, or indefinitely if its job has a schedule.
func (t *Table) extendLedger(g *ledger, d time.Duration) {
	at := max(g.expiresAt, addSaturating(t.clock, d))
	if r := t.runs.byName[g.name]; r.isDeclared() && r.job.schedule != "" {
		at = 0
	}
	g.key = t.entry.nextOrdinal()
	t.setLedgerDeadline(g, at)
	t.touch(g)
}

func (t *Table) setLedgerDeadline(g *ledger, at time.Duration) {
	if g.deadline != nil {
		t.cancelDeadline(&g.deadline)
		t.ledgers.expiring--
	}
	g.expiresAt = at
	if at != 0 {
		g.deadline = &deadline{at: at, token: g.key, ledger: g}
		t.deadlines.add(g.deadline)
		t.ledgers.expiring++
	}
}

// expireLedger removes g at its deadline, unless a run or a standby may still need it.
func (t *Table) expireLedger(g *ledger) {
	if t.locks.byName[g.name] != nil {
		t.extendLedger(g, ledgerExtension)
	} else {
		t.removeLedger(g)
	}
}

func (t *Table) removeLedger(g *ledger) {
	t.setLedgerDeadline(g, 0)
	g.removed = true
	delete(t.ledgers.byName, g.name)
	t.touch(g)
}

// recordAttempt records the end of a run.
func (t *Table) recordAttempt(name string, c *claim, outcome locktypes.Outcome) {
	g := t.ledgerFor(name, c)
	p := g.find(c)
	if p == nil {
		i := len(g.periods)
		for i > 0 && g.periods[i-1].End > c.period.End {
			i--
		}
		g.periods = slices.Insert(g.periods, i, periodRecord{Period: c.period, isScheduled: c.isScheduled})
		p = &g.periods[i]
	}
	switch {
	case p.outcome == locktypes.Succeeded: // A late report has completed the period during this run.
	case outcome == locktypes.Succeeded:
		t.recordMissed(g, c)
		p.outcome, p.retryAt = outcome, 0
		if !p.isScheduled {
			p.End = max(p.End, c.period.End)
		}
	default:
		delay := min(firstRetryDelay<<min(p.attempts, 16), maxRetryDelay, c.period.Length()/10)
		p.outcome, p.retryAt, p.attempts = outcome, t.clock+delay, min(p.attempts+1, math.MaxInt32)
	}
	if len(g.periods) > ledgerPeriods {
		g.floor = max(g.floor, g.periods[0].End)
		g.periods = slices.Delete(g.periods, 0, 1)
	}
	t.extendLedger(g, c.period.Length())
}

// recordMissed is called before the success of c. It notes in the job if the preceding period has
// none, and corrects that note if the success of that period arrives late.
func (t *Table) recordMissed(g *ledger, c *claim) {
	r := t.runs.byName[g.name]
	if !c.isScheduled || !r.isDeclared() || r.job.schedule == "" {
		return
	}
	isPrevious := func(p periodRecord) bool {
		if !p.isScheduled { // Its end is unrelated to the schedule.
			p.End = p.Start + c.period.End - c.period.Start + earlyStart(c.period)
		}
		return p.outcome == locktypes.Succeeded && p.Start < c.period.Start && c.period.Start <= p.End
	}
	if r.job.missed == c.period.End {
		r.job.missed = 0
	}
	if r.job.countFrom < c.period.Start && !slices.ContainsFunc(g.periods, isPrevious) {
		r.job.missed = c.period.Start
	}
	t.touch(r)
}

// importSuccess is called for the first request with a job's schedule. If the job has succeeded in
// the same period without that schedule, it completes the period.
func (t *Table) importSuccess(name string, c *claim) {
	var end uint64
	var took time.Duration
	if l, r := t.locks.byName[name], t.runs.byName[name]; t.hasSucceeded(l) {
		h := l.firstHolder()
		end, took = h.details().workEnd.UnixMilli, h.details().workEnd.At-h.since
	} else if r != nil && r.job != nil && (r.job.succeededInPeriod || t.isOldExclusiveJob(r.job)) {
		end = r.job.succeededAt
		if r.job.result.Outcome == locktypes.Succeeded {
			took = r.job.took
		}
	}
	if end != 0 && c.covers(end-min(milliseconds(took), end)) {
		t.recordAttempt(name, c, locktypes.Succeeded)
	}
}

// isOldExclusiveJob reports whether the last run of j predates claims, and may have been exclusive.
func (t *Table) isOldExclusiveJob(j *job) bool {
	return j.token <= t.issuer.lastUnclaimedToken && (j.isExclusive || j.interval == 0)
}

// importEarlySuccess completes the period of c if a run without a schedule has succeeded that began
// shortly before it. g may be nil.
func (t *Table) importEarlySuccess(g *ledger, c *claim) {
	isEarly := func(p periodRecord) bool {
		return !p.isScheduled && p.outcome == locktypes.Succeeded && c.covers(p.Start)
	}
	if g != nil && c.isScheduled && g.verdict(c) != Skipped && slices.ContainsFunc(g.periods, isEarly) {
		t.recordAttempt(g.name, c, locktypes.Succeeded)
	}
}

// successes returns the periods of g that have succeeded. g may be nil.
func (g *ledger) successes() (periods []Period) {
	if g == nil {
		return nil
	}
	for _, p := range g.periods {
		if p.outcome == locktypes.Succeeded {
			periods = append(periods, p.Period)
		}
	}
	return periods
}

// sorted returns the ledgers in the order of their names.
func (s *ledgers) sorted() []*ledger {
	return slices.SortedFunc(maps.Values(s.byName), func(a, b *ledger) int { return cmp.Compare(a.name, b.name) })
}

func (g *ledger) state() *rowState          { return &g.row }
func (g *ledger) exists() bool              { return !g.removed }
func (g *ledger) appendKey(b []byte) []byte { return append(append(b, keyLedger), g.name...) }

// size reports no memory usage, like that of a run record. The number of ledgers is bounded instead.
func (g *ledger) size() (encoded, memory int) { return 40 + len(g.name) + 36*ledgerPeriods, 0 }

func (g *ledger) appendValue(b []byte) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(append(b, recordVersion), g.floor), g.key)
	b = binary.AppendUvarint(session.AppendDuration(b, g.expiresAt), uint64(len(g.periods)))
	for _, p := range g.periods {
		b = binary.AppendUvarint(session.AppendDuration(appendPeriod(b, p.Period), p.retryAt), uint64(p.attempts))
		b = session.AppendBool(append(b, byte(p.outcome)), p.isScheduled)
	}
	return b
}

func (l *Loader) readLedger(name string, c session.Cursor) (row, error) {
	if err := readRecordVersion(&c); err != nil {
		return nil, err
	}
	g := &ledger{name: name, floor: c.Uint64(), key: c.Uint64()}
	expiresAt := c.Duration()
	for range c.Uint(ledgerPeriods) {
		g.periods = append(g.periods, periodRecord{
			Period: readPeriod(&c), retryAt: c.Duration(), attempts: uint32(c.Uint(math.MaxInt32)),
			outcome: locktypes.Outcome(c.Uint(uint64(locktypes.Interrupted))), isScheduled: c.Bool(),
		})
	}
	if err := c.Close(); err != nil {
		return nil, err
	}
	if l.table.ledgers.byName[name] != nil {
		return nil, session.ErrRange
	}
	l.table.ledgers.byName[name] = g
	l.table.setLedgerDeadline(g, expiresAt)
	return g, nil
}
