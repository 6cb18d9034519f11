package acceptance

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/lockd"
)

// queryHistory runs a history query with random filters and checks the result.
func (a *actor) queryHistory(ctx context.Context) {
	var q client.HistoryQuery
	if a.rand.IntN(3) == 0 {
		q.Ended = []client.EndReason{oneOf(a.rand, client.EndBroken, client.EndExpired, client.EndReleased)}
		if a.rand.IntN(2) == 0 {
			q.Ended = append(q.Ended, oneOf(a.rand, client.EndExpired, client.EndClosed, client.EndHandedOver))
		}
	}
	for a.rand.IntN(4) == 0 {
		q.Outcomes = append(q.Outcomes,
			oneOf(a.rand, client.OutcomeSucceeded, client.OutcomeFailed, client.OutcomeInterrupted))
	}
	q.Latest = a.rand.IntN(5) == 0
	if a.rand.IntN(4) == 0 {
		q.Limit = 1 + a.rand.IntN(10)
	}
	if a.rand.IntN(4) == 0 {
		q.Until = time.Now().Add(-randomDuration(a.rand, 2*time.Second))
	}
	if a.rand.IntN(4) == 0 {
		q.Since = cmp.Or(q.Until, time.Now()).Add(-randomDuration(a.rand, 2*time.Second))
	}
	action, useHTTP := "history", a.rand.IntN(3) == 0
	if useHTTP {
		action = "HTTP history"
	}
	run := func(ctx context.Context) error {
		_, err := a.checkHistory(ctx, q, useHTTP)
		return err
	}
	if a.rand.IntN(2) == 0 {
		q.Name = oneOf(a.rand, a.names...)
		_ = a.do(ctx, action, access.See, []string{q.Name}, run)
	} else {
		q.Prefix, q.Search = a.pickPrefix(), oneOf(a.rand, "", "", "x", "/X", "SEM")
		a.doPrefixQuery(ctx, action, q.Prefix, run)
	}
}

// checkHistory runs a query and compares its result with the log.
func (a *actor) checkHistory(ctx context.Context, q client.HistoryQuery, useHTTP bool) (h client.History, err error) {
	start := time.Now()
	if useHTTP {
		h, err = a.httpHistory(ctx, q)
	} else {
		h, err = a.client.QueryHistory(ctx, q)
	}
	if err == nil {
		a.oracle.checkHistory(historyCheck{
			oracle: a.oracle, role: a.role, query: q, result: h, duration: time.Since(start), isHTTP: useHTTP,
		})
	}
	return h, err
}

// httpHistory is like QueryHistory, but uses the HTTP API. The result has no session IDs.
func (a *actor) httpHistory(ctx context.Context, q client.HistoryQuery) (h client.History, err error) {
	path, query := lockPath(q.Name)+"/history", url.Values{}
	if q.Name == "" {
		path, query = "/v1/history", url.Values{"prefix": {q.Prefix}, "search": {q.Search}}
	}
	for key, t := range map[string]time.Time{"since": q.Since, "until": q.Until} {
		if !t.IsZero() {
			query.Set(key, t.Format(time.RFC3339Nano))
		}
	}
	if q.Limit > 0 {
		query.Set("limit", fmt.Sprint(q.Limit))
	}
	var reasons []string
	for _, reason := range q.Ended {
		reasons = append(reasons, reason.String())
	}
	if len(reasons) > 0 {
		query.Set("ended", strings.Join(reasons, ","))
	}
	for _, outcome := range q.Outcomes {
		query.Add("outcome", outcome.String())
	}
	if q.Latest {
		query.Set("latest", "true")
	}
	var body httpHistory
	err = a.exchange(ctx, http.MethodGet, path+"?"+query.Encode(), nil, &body)
	return body.decode(), err
}

// httpHistory is the JSON form of client.History.
type httpHistory struct {
	Silent, Outdated []string
	Coverage         []client.Period
	Truncated        bool
	Holds            []httpRecord
	Summaries        []httpSummary
	FailedWaits      []httpRecord            `json:"failed_waits"`
	WaitSummaries    []client.HistorySummary `json:"wait_summaries"`
}

// httpSummary is the JSON form of a summary of holds.
type httpSummary struct {
	client.HistorySummary
	WaitedMS    int64 `json:"waited_ms"`
	WaitUnknown bool  `json:"waited_unknown"`
}

// httpRecord is the JSON form of a hold or a failed wait in a history.
type httpRecord struct {
	httpOrigin
	Name, Identity, Mode, How, Outcome string
	Token                              uint64
	Break                              client.BreakRecord
	WaitedMS                           int64   `json:"waited_ms"`
	BeganMS                            int64   `json:"began_ms"`
	EndedMS                            int64   `json:"ended_ms"`
	BeganEstimated                     bool    `json:"began_estimated"`
	WaitUnknown                        bool    `json:"waited_unknown"`
	ExitCode                           *uint32 `json:"exit_code"`
	Message                            string
	HolderState                        string `json:"holder_state"`
	Retained                           bool
	WorkedMS                           int64 `json:"worked_ms"`
}

func (b *httpHistory) decode() client.History {
	h := client.History{
		Silent: b.Silent, Outdated: b.Outdated, Coverage: b.Coverage, Truncated: b.Truncated,
		WaitSummaries: b.WaitSummaries,
	}
	for _, s := range b.Summaries {
		s.Waited, s.WaitKnown = time.Duration(s.WaitedMS)*time.Millisecond, !s.WaitUnknown
		h.Summaries = append(h.Summaries, s.HistorySummary)
	}
	for _, r := range b.Holds {
		hold := client.HoldRecord{
			Identity: r.Identity, Name: r.Name, Token: r.Token, Mode: r.mode(),
			Origin: client.Origin(r.httpOrigin), Began: time.UnixMilli(r.BeganMS), BeganEstimated: r.BeganEstimated,
			Waited: time.Duration(r.WaitedMS) * time.Millisecond, Break: r.Break,
			WaitKnown: !r.WaitUnknown, Result: decodeResult(r.Outcome, r.ExitCode, r.Message), Retained: r.Retained,
		}
		if r.Retained {
			hold.Worked = time.Duration(r.WorkedMS) * time.Millisecond
		}
		for state := client.LivenessConnected; state <= client.LivenessDisconnected; state++ {
			if state.String() == r.HolderState {
				hold.Liveness = state
			}
		}
		for reason := client.EndReleased; reason <= client.EndForgotten; reason++ {
			if reason.String() == r.How {
				hold.How, hold.Ended = reason, time.UnixMilli(r.EndedMS)
			}
		}
		h.Holds = append(h.Holds, hold)
	}
	for _, r := range b.FailedWaits {
		h.FailedWaits = append(h.FailedWaits, client.FailedWait{
			Identity: r.Identity, Name: r.Name, Mode: r.mode(), Outcome: r.Outcome,
			Origin: client.Origin(r.httpOrigin), Began: time.UnixMilli(r.BeganMS), Ended: time.UnixMilli(r.EndedMS),
		})
	}
	return h
}

func (r *httpRecord) mode() (mode client.Mode) {
	for _, m := range []client.Mode{client.ModeExclusive, client.ModeShared, client.ModeSlot} {
		if m.String() == r.Mode {
			mode = m
		}
	}
	return mode
}

// checkFinalHistory checks the complete history after all faults have ended. Some runs then restart
// all nodes at the same time or replace one after the other, which must not change the history.
func (w *workload) checkFinalHistory(ctx context.Context, workload client.Period) {
	a := w.newAdmin("final history")
	fetchQuery := func(useHTTP bool, q client.HistoryQuery) (h client.History) {
		w.eventually(ctx, "history unavailable", func() string {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			var err error
			h, err = a.checkHistory(ctx, q, useHTTP)
			if err != nil || len(h.Silent) > 0 {
				return fmt.Sprintf("the healed cluster has the silent nodes %v and the error %v", h.Silent, err)
			}
			return ""
		})
		return h
	}
	fetch := func(useHTTP bool, ended ...client.EndReason) client.History {
		return fetchQuery(useHTTP, client.HistoryQuery{Ended: ended})
	}
	fetchQuery(a.rand.IntN(3) == 0, client.HistoryQuery{Latest: true})
	before := fetch(a.rand.IntN(3) == 0)
	// Without node faults, the only outage is the last one, so two nodes have recorded everything.
	if w.seed.weight("node faults") == 0 && !before.Truncated && !covers(before.Coverage, workload) {
		w.fail("history coverage", "", "the coverage is %s, want at least %s",
			w.formatPeriods(before.Coverage...), w.formatPeriods(workload))
	}
	for _, r := range before.Holds {
		// A node that missed a grant may be the only one that has not summarized the hold.
		maySummarize := r.How == client.EndReleased && !r.Result.Outcome.Unfinished()
		if w.seed.weight("node faults") == 0 && !r.WaitKnown && !maySummarize {
			w.fail("history wait", r.Name, "the wait of token %d of %s is unknown", r.Token, r.Name)
		}
	}
	event := oneOf(a.rand, "restart", "restart", "replacement", "", "", "", "", "")
	if event == "" || before.Truncated {
		return
	}
	expiredBefore := fetch(false, client.EndExpired)
	w.trace("fault: %s of all nodes", event)
	if event == "restart" {
		w.restartAllNodes()
	} else {
		w.replaceAllNodes(ctx)
	}
	w.checkJobMetrics(ctx, "job metrics after a full "+event)
	after := fetch(false)
	w.countIf(len(before.Holds) > 0, "history after a full "+event)
	for _, r := range before.Holds {
		isSame := func(other client.HoldRecord) bool { return other.Name == r.Name && other.Token == r.Token }
		// A node that started within a minute lists holds that the others have summarized. If one
		// of them lagged, the period of the summary can miss the hold, but its count includes it.
		maySummarize := event == "replacement" && r.How == client.EndReleased && !r.Result.Outcome.Unfinished()
		isInPeriod := func(s client.HistorySummary) bool {
			return s.Name == r.Name &&
				r.Ended.After(s.From.Add(-checkInterval)) && r.Ended.Before(s.To.Add(checkInterval))
		}
		isCounted := slices.ContainsFunc(after.Summaries, isInPeriod) ||
			countHolds(after, r.Name) >= countHolds(before, r.Name)
		if !slices.ContainsFunc(after.Holds, isSame) && (!maySummarize || !isCounted) {
			w.fail("history lost", r.Name, "a %s removed token %d from the history of %s", event, r.Token, r.Name)
		}
	}
	w.checkCoverageKept(event, expiredBefore, fetch(false, client.EndExpired))
	// A copy omits the period of a summary that crosses the edge of a gap. Expired holds are never
	// summarized.
	if event == "restart" {
		w.checkCoverageKept(event, before, after)
	}
}

func (w *workload) checkCoverageKept(event string, before, after client.History) {
	for _, p := range before.Coverage {
		// The two results differ by the latency of their requests.
		p = client.Period{From: p.From.Add(checkInterval), To: p.To.Add(-checkInterval)}
		if p.From.Before(p.To) && !covers(after.Coverage, p) {
			w.fail("history lost", "", "a %s changed the coverage from %s to %s",
				event, w.formatPeriods(before.Coverage...), w.formatPeriods(after.Coverage...))
		}
	}
}

func (w *workload) restartAllNodes() {
	for node := range nodeCount {
		w.cluster.Stop(node)
	}
	for node := range nodeCount {
		w.cluster.Run(node)
	}
	w.cluster.WaitReady()
}

// describeHistoryCopies returns the warning that the manual says to wait out before replacing a
// node, or the empty string.
func (w *workload) describeHistoryCopies(ctx context.Context) string {
	health, err := w.cluster.Server(0).Health(ctx)
	if err != nil {
		return err.Error()
	}
	for _, s := range health.Servers {
		if s.HistoryCopy != "" {
			return s.Name + " has not copied the history: " + s.HistoryCopy
		}
	}
	return ""
}

// replaceAllNodes starts each node in turn with an empty disk, and waits until it is a voter.
func (w *workload) replaceAllNodes(ctx context.Context) {
	for node := range nodeCount {
		w.eventually(ctx, "replacement", func() string { return w.describeHistoryCopies(ctx) })
		w.cluster.Stop(node)
		config := &w.cluster.Nodes[node].Config
		config.Disk = &lockd.MemoryDisk{}
		w.disks[node].Store(config.Disk)
		w.cluster.Run(node)
		w.cluster.WaitReady()
		w.eventually(ctx, "replacement", func() string {
			if s, err := w.cluster.Server(node).Status(ctx); err != nil || s.Role == "learner" {
				return fmt.Sprintf("%s has the role %q and the error %v", config.Name, s.Role, err)
			}
			return ""
		})
	}
}

// countHolds returns the number of holds of a lock that h lists or summarizes.
func countHolds(h client.History, name string) (n int) {
	for _, r := range h.Holds {
		if r.Name == name {
			n++
		}
	}
	for _, s := range h.Summaries {
		if s.Name == name {
			n += s.Count
		}
	}
	return n
}
