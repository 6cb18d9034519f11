package acceptance

import (
	"slices"
	"time"

	client "github.com/lockd/lockd/client/go"
)

// queueTime returns the cluster time for which the request of g was queued.
func (g *grant) queueTime() time.Duration {
	if g.queuedAt.index == 0 {
		return 0
	}
	return g.start.clock - g.queuedAt.clock
}

// checkDuration checks a duration that the history reports. Cluster time stops while there is no
// leader, so it is only a lower bound. The upper bound uses the lag of cluster time at measured.
func (c *historyCheck) checkDuration(kind string, r *client.HoldRecord, got time.Duration, from, to, measured moment) {
	end := c.clock.bounds(measured, 0).To.Add(to.clock - measured.clock)
	shortest, longest := to.clock-from.clock, end.Sub(c.clock.bounds(from, 0).From)
	if got+roundingSlack < shortest || got > max(longest, shortest+roundingSlack) {
		c.fail("history "+kind, r.Name, "the %s of token %d of %s took %v, want %v to %v",
			kind, r.Token, r.Name, got, shortest, longest)
	}
}

// checkWait checks that a queued request has its wait or is marked as unknown, and that an
// immediate grant has no wait.
func (c *historyCheck) checkWait(r *client.HoldRecord, g *grant) {
	if g.queuedAt.index != 0 && r.WaitKnown {
		c.w.count("recorded wait")
		c.checkDuration("wait", r, r.Waited, g.queuedAt, g.start, g.start)
	} else if r.Waited != 0 {
		c.fail("history wait", r.Name, "token %d of %s waited %v (known %t), but the log has %v",
			r.Token, r.Name, r.Waited, r.WaitKnown, g.queueTime())
	}
}

// recordedResult returns the result that the history must report for a hold that has ended.
func (g *grant) recordedResult() client.Result {
	if g.isFinished {
		return client.Result{}
	}
	return g.finalResult()
}

// checkWork checks the result, the work time and the holder's liveness.
func (c *historyCheck) checkWork(r *client.HoldRecord, g *grant) {
	hasEnded, wasReleased := r.How != client.EndUnknown, g.releasedAt.index != 0
	var want client.Result
	switch {
	case hasEnded:
		want = g.recordedResult()
	case r.Retained && wasReleased:
		want = g.result
		if g.isLost && want.Outcome == client.OutcomeUnknown {
			want.Outcome = client.OutcomeInterrupted
		}
	case r.Retained && r.Result.Outcome == client.OutcomeInterrupted:
		want.Outcome = client.OutcomeInterrupted // The session may have expired.
	}
	if r.Result != want || (hasEnded && (r.Retained != g.endedRetained || r.Liveness != g.liveness)) {
		c.fail("history result", r.Name, "it has %+v, want the result %+v; the log has %+v", *r, want, *g)
	}
	if !c.selectsOutcome(r.Result.Outcome) {
		c.fail("history filter", r.Name, "it has token %d of %s with the outcome %v", r.Token, r.Name, r.Result.Outcome)
	}
	if r.Retained && wasReleased {
		c.w.count("recorded work time")
		// The release has no event, so a node may measure the lag of cluster time only at the end.
		measured := g.releasedAt
		if hasEnded {
			measured = g.end
		}
		c.checkDuration("work", r, r.Worked, g.startedAt, g.releasedAt, measured)
	}
	c.w.countIf(r.Result.HasExitCode, "recorded exit code")
	c.w.countIf(r.Liveness != client.LivenessUnknown, "expired holder: "+r.Liveness.String())
}

// checkLatest checks that a query for the latest runs has at most one for each lock, and returns
// them. It returns nil for other queries.
func (c *historyCheck) checkLatest() map[string]*client.HoldRecord {
	if !c.query.Latest {
		return nil
	}
	lastRuns := map[string]*client.HoldRecord{}
	for i := range c.result.Holds {
		r := &c.result.Holds[i]
		if r.How == client.EndUnknown && !r.Retained {
			continue
		}
		if other := lastRuns[r.Name]; other != nil {
			c.fail("history filter", r.Name, "it has the tokens %d and %d of %s", other.Token, r.Token, r.Name)
		}
		lastRuns[r.Name] = r
		c.w.count("history of the latest runs")
	}
	return lastRuns
}

// isSuperseded reports whether a query for the latest runs may omit g, which has ended. The listed
// run of the lock is last, or nil if there is none.
func (c *historyCheck) isSuperseded(g *grant, name string, last *client.HoldRecord) bool {
	if !c.query.Latest {
		return false
	}
	endedAfter := c.clock.bounds(g.end, c.duration).From
	isLater := func(s client.HistorySummary) bool { return s.Name == name && !s.To.Before(endedAfter) }
	return slices.ContainsFunc(c.result.Summaries, isLater) ||
		(last != nil && (last.How == client.EndUnknown || !last.Ended.Before(endedAfter)))
}
