package acceptance

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/security/access"
)

// individualPerMinute is the number of short holds, and of failed waits, that a node records for a
// lock before it starts to summarize them.
const individualPerMinute = 10

// failedWait is a request that left the queue of one lock without a grant, according to the log.
type failedWait struct {
	waitKind
	end moment
}

// waitKind contains the details of a failed wait that every API reports.
type waitKind struct {
	name, host, outcome string
	mode                client.Mode
}

// historyCheck compares the result of one history query with the log.
type historyCheck struct {
	*oracle
	role     *role
	query    client.HistoryQuery
	result   client.History
	duration time.Duration // Duration of the query.
	isHTTP   bool
}

// unlisted counts the records of one lock that a summary may include.
type unlisted struct {
	required int           // Records in the coverage that are not listed individually.
	total    int           // All records in the log.
	waited   time.Duration // Time in the queue before the required holds.
}

func (o *oracle) checkHistory(c historyCheck) {
	o.mu.Lock()
	defer o.mu.Unlock()
	h := &c.result
	if len(h.Outdated) > 0 {
		c.fail("no history store", "", "the nodes %v keep no durable history", h.Outdated)
	}
	if limit := cmp.Or(c.query.Limit, client.MaxHistoryLimit); len(h.Holds) > limit || len(h.FailedWaits) > limit {
		c.fail("history filter", "", "it has %d holds and %d failed waits", len(h.Holds), len(h.FailedWaits))
	}
	o.w.countIf(h.Truncated, "history truncated")
	o.w.countIf(len(h.Silent) > 0, "history with a silent node")
	o.w.countIf(len(h.Coverage) > 1, "history with a gap")
	o.w.countIf(len(h.Holds) > 0 && c.isHTTP, "HTTP history")
	o.w.countIf(len(h.Holds) > 0 && len(c.query.Ended) > 0, "history by end reason")
	o.w.countIf(len(h.Holds) > 0 && len(c.query.Outcomes) > 0, "history by outcome")
	c.checkSummaries("holds", h.Summaries, c.checkHolds())
	c.checkSummaries("waits", h.WaitSummaries, c.checkFailedWaits())
}

func (c *historyCheck) fail(kind, name, format string, args ...any) {
	q := c.query
	c.w.fail(kind, name, "history of %q for %s (HTTP %t, ended %v, outcomes %v, latest %t, limit %d, "+
		"search %q, since %t, until %t) took %v, covers %s and lacks the nodes %v: %s",
		q.Name+q.Prefix, c.role.name, c.isHTTP, q.Ended, q.Outcomes, q.Latest, q.Limit, q.Search,
		!q.Since.IsZero(), !q.Until.IsZero(), c.duration, c.w.formatPeriods(c.result.Coverage...), c.result.Silent,
		fmt.Sprintf(format, args...))
}

// selects reports whether the result must include the records of a lock.
func (c *historyCheck) selects(name string) bool {
	return name == cmp.Or(c.query.Name, name) && strings.HasPrefix(name, c.query.Prefix) &&
		strings.Contains(name, strings.ToLower(c.query.Search)) && c.w.allowed(c.role, access.See, name)
}

// checkName checks the lock name of a record.
func (c *historyCheck) checkName(name string) {
	c.w.requirePermission(c.role, access.See, "a history query", name)
	if !c.selects(name) {
		c.fail("history filter", name, "it has a record of %s", name)
	}
}

// selectsEnd reports whether a hold passes the filter by end reason.
func (c *historyCheck) selectsEnd(reason client.EndReason, broken bool) bool {
	ended := c.query.Ended
	return len(ended) == 0 || slices.Contains(ended, reason) ||
		broken && reason != client.EndUnknown && slices.Contains(ended, client.EndBroken)
}

func (c *historyCheck) selectsOutcome(outcome client.Outcome) bool {
	return len(c.query.Outcomes) == 0 || slices.Contains(c.query.Outcomes, outcome)
}

func (c *historyCheck) isCovered(m moment) bool {
	return covers(c.result.Coverage, c.clock.bounds(m, c.duration))
}

// checkHolds checks that every listed hold is in the log, and that every hold in the coverage is
// listed unless it may be summarized.
func (c *historyCheck) checkHolds() map[string]unlisted {
	listed := map[client.NamedToken]client.EndReason{}
	for i := range c.result.Holds {
		r := &c.result.Holds[i]
		key, g := client.NamedToken{Name: r.Name, Token: r.Token}, c.grants[r.Token]
		c.checkName(r.Name)
		if _, isDuplicate := listed[key]; isDuplicate || g == nil || !slices.Contains(g.names, r.Name) {
			c.fail("invented hold", r.Name, "%v is listed twice or is not in the log", key)
			continue
		}
		listed[key] = r.How
		c.checkHold(r, g)
		c.checkHoldTimes(r, g)
		c.checkWait(r, g)
		c.checkWork(r, g)
	}
	lastRuns := c.checkLatest()
	counts := map[string]unlisted{}
	for _, g := range c.grants {
		for _, name := range g.names {
			if g.endedAt.IsZero() || !c.selects(name) || !c.selectsEnd(g.endReason, g.broken) {
				continue
			}
			n, isCovered := counts[name], c.isCovered(g.end)
			isMissing := isCovered && listed[client.NamedToken{Name: name, Token: g.token}] == client.EndUnknown &&
				c.selectsOutcome(g.recordedResult().Outcome) && !c.isSuperseded(g, name, lastRuns[name])
			c.w.countIf(isCovered, "hold in the coverage")
			switch {
			case g.endReason == client.EndReleased && !g.broken && !g.result.Outcome.Unfinished() &&
				c.selectsOutcome(client.OutcomeSucceeded):
				if n.total++; isMissing {
					n.required++
					n.waited += g.queueTime()
				}
				counts[name] = n
			case isMissing:
				c.fail("missing hold", name, "it lacks the end of token %d of %s (%v) at %s",
					g.token, name, g.endReason, c.w.formatPeriods(c.clock.bounds(g.end, c.duration)))
			}
		}
	}
	return counts
}

func (c *historyCheck) checkHold(r *client.HoldRecord, g *grant) {
	c.w.checkOrigin("a past hold", r.Name, r.Identity, r.Origin)
	// A node that lags behind reports an ended hold as current. A hold that was retained for its
	// minimum hold time has no session.
	hasEnded, hasBreak, session := r.How != client.EndUnknown, r.Break != (client.BreakRecord{}), sessionText(r.Session)
	if r.Identity != g.host || r.Mode != g.mode || session != "" && session != g.session ||
		hasEnded && (r.How != g.endReason || hasBreak != g.broken) ||
		r.Origin.Candidate != g.isCandidate {
		c.fail("wrong hold", r.Name, "it has %+v, but the log has %+v", *r, *g)
	}
	if !c.selectsEnd(r.How, hasBreak) {
		c.fail("history filter", r.Name, "it has token %d of %s, which ended as %q", r.Token, r.Name, r.How)
	}
	if !hasBreak {
		return
	}
	c.w.countIf(r.How == client.EndExpired, "history of an expiry during a break")
	op := operator{r.Break.By, r.Break.Account, r.Break.Reason}
	c.w.checkOperator("a past hold", *g, op)
	if hasEnded && op.Reason != g.finalBreakReason {
		c.fail("wrong hold", r.Name, "token %d has the break %+v, want the one by %s", r.Token, op, g.finalBreakReason)
	}
}

func (c *historyCheck) checkHoldTimes(r *client.HoldRecord, g *grant) {
	check := func(event string, got time.Time, want client.Period) {
		if at := (client.Period{From: got, To: got}); !covers([]client.Period{want}, at) {
			c.fail("history time", r.Name, "token %d of %s %s at %v, want %s",
				r.Token, r.Name, event, got.Sub(c.w.start), c.w.formatPeriods(want))
		}
	}
	began := c.clock.bounds(g.start, c.duration)
	if r.BeganEstimated {
		began.To = time.Now()
	}
	check("began", r.Began, began)
	if r.How != client.EndUnknown && !g.endedAt.IsZero() {
		check("ended", r.Ended, c.clock.bounds(g.end, c.duration))
	}
	// A node applies the period to the same relative times that it reports.
	q := c.query
	if !q.Until.IsZero() && r.Began.After(q.Until.Add(c.duration+roundingSlack)) ||
		!r.Ended.IsZero() && r.Ended.Add(roundingSlack).Before(q.Since) {
		c.fail("history filter", r.Name, "token %d of %s is outside the queried period", r.Token, r.Name)
	}
}

// checkFailedWaits is like checkHolds, but for failed waits.
func (c *historyCheck) checkFailedWaits() map[string]unlisted {
	listed := map[waitKind]int{}
	for _, w := range c.result.FailedWaits {
		c.checkName(w.Name)
		c.w.checkOrigin("a failed wait", w.Name, w.Identity, w.Origin)
		listed[waitKind{w.Name, w.Identity, w.Outcome, w.Mode}]++
	}
	counts, logged, covered := map[string]unlisted{}, map[waitKind]int{}, map[waitKind]int{}
	for _, w := range c.failedWaits {
		if len(c.query.Ended)+len(c.query.Outcomes) > 0 || c.query.Latest || !c.selects(w.name) {
			continue
		}
		n := counts[w.name]
		n.total++
		logged[w.waitKind]++
		if c.isCovered(w.end) {
			if covered[w.waitKind]++; covered[w.waitKind] > listed[w.waitKind] {
				n.required++
			}
		}
		counts[w.name] = n
	}
	for kind, n := range listed {
		if n > logged[kind] {
			c.fail("invented wait", kind.name, "it has %d failed waits %+v, but the log has %d", n, kind, logged[kind])
		}
	}
	return counts
}

// checkSummaries checks that the summaries of each lock count all its unlisted records, and only
// records that are in the log.
func (c *historyCheck) checkSummaries(kind string, summaries []client.HistorySummary, counts map[string]unlisted) {
	summarized, waited, isWaitUnknown := map[string]int{}, map[string]time.Duration{}, map[string]bool{}
	for _, s := range summaries {
		c.checkName(s.Name)
		c.w.count("summary of " + kind)
		waited[s.Name] += s.Waited
		isWaitUnknown[s.Name] = isWaitUnknown[s.Name] || !s.WaitKnown
		if summarized[s.Name] += s.Count; summarized[s.Name] > counts[s.Name].total-individualPerMinute {
			c.fail("invented summary", s.Name, "it summarizes %d %s of %s, but the log has only %d",
				summarized[s.Name], kind, s.Name, counts[s.Name].total)
		}
	}
	for name, n := range counts {
		if summarized[name] < n.required {
			c.fail("missing "+kind, name, "%d %s of %s in the coverage are not listed, but only %d are summarized",
				n.required, kind, name, summarized[name])
		}
		if !isWaitUnknown[name] && waited[name]+roundingSlack < n.waited {
			c.fail("history wait", name, "the summaries of %s waited %v, want at least %v",
				name, waited[name], n.waited)
		}
		c.w.countIf(!isWaitUnknown[name] && n.waited > 0, "summary with waits")
	}
}
