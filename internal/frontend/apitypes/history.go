package apitypes

import (
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// History is the JSON form of [client.History].
type History struct {
	Name string `json:"name"` // empty for a prefix query
	// Since is the time after which Holds lists every hold that ended in Coverage.
	Since            string     `json:"since"`
	UnreachableNodes []string   `json:"silent"`
	Holds            []PastHold `json:"holds"`

	OutdatedNodes []string `json:"outdated,omitempty"`
	Coverage      []Period `json:"coverage"` // periods for which the result is complete
	Truncated     bool     `json:"truncated"`
	// Cutoff is the value of "until" that returns the omitted records. It is empty if there are
	// none, or if only a narrower query can return them.
	Cutoff      string        `json:"cutoff,omitempty"`
	Summaries   []HoldSummary `json:"summaries"`
	FailedWaits []FailedWait  `json:"failed_waits"`
	// WaitSummaries counts the failed waits that were not recorded individually.
	WaitSummaries []WaitSummary `json:"wait_summaries,omitempty"`
	// LaterGaps lists the unrecorded periods after "until", in which a matching hold may have
	// ended.
	LaterGaps []Period `json:"later_gaps,omitempty"`
}

// Period is the JSON form of [client.Period].
type Period struct {
	From string `json:"from"`
	To   string `json:"to"`
}

// PastHold is an entry in a [History].
type PastHold struct {
	ClientInfo
	Token     uint64 `json:"token"`
	StartedAt string `json:"began"`
	EndedAt   string `json:"ended,omitempty"` // empty if the hold is active
	EndReason string `json:"how,omitempty"`

	Name string `json:"name"`
	Origin
	Lease          bool       `json:"lease,omitempty"`
	Waited         int64      `json:"waited_ms"`
	StartedMillis  int64      `json:"began_ms"`                  // Unix time
	EndedMillis    int64      `json:"ended_ms,omitempty"`        // Unix time
	StartEstimated bool       `json:"began_estimated,omitempty"` // the grant may have been earlier
	Break          *PastBreak `json:"break,omitempty"`
	FirstBreak     *PastBreak `json:"first_break,omitempty"` // set if Break replaced an earlier request

	WaitUnknown bool `json:"waited_unknown,omitempty"` // no node observed the grant
	Result
	// HolderState is "disconnected" or "unresponsive" if the session expired in that state.
	HolderState string `json:"holder_state,omitempty"`
	// Retained is true if the holder has stopped, and the hold then remained for its minimum hold
	// time or because of a delayed release.
	Retained bool `json:"retained,omitempty"`
	// Worked is the duration of the work, without the time for which the hold was retained. It is
	// nil if the work has not ended or its duration is unknown.
	Worked       *int64 `json:"worked_ms,omitempty"`
	WorkedAtMost bool   `json:"worked_at_most,omitempty"` // Worked is only an upper bound
	FreeAtMillis int64  `json:"free_at_ms,omitempty"`     // Unix time at which a retained hold will end
}

// PastBreak is the JSON form of [client.BreakRecord].
type PastBreak struct {
	By      string `json:"by"`
	Account string `json:"account,omitempty"`
	Reason  string `json:"reason"`
	At      string `json:"at"`
}

// HoldSummary is the JSON form of a [client.HistorySummary] of holds.
type HoldSummary struct {
	Name string `json:"name"`
	Period
	Count       int   `json:"count"`
	Held        int64 `json:"held_ms"`
	Longest     int64 `json:"longest_ms"`
	Waited      int64 `json:"waited_ms"` // total time in the queue before the grants
	LongestWait int64 `json:"longest_wait_ms"`
	WaitUnknown bool  `json:"waited_unknown,omitempty"` // the two figures may omit some holds
}

// WaitSummary is the JSON form of a [client.HistorySummary] of failed waits.
type WaitSummary struct {
	Name string `json:"name"`
	Period
	Count   int   `json:"count"`
	Waited  int64 `json:"waited_ms"`
	Longest int64 `json:"longest_ms"`
}

// FailedWait is the JSON form of [client.FailedWait].
type FailedWait struct {
	Name string `json:"name"`
	ClientInfo
	Origin
	StartedAt     string `json:"began"`
	EndedAt       string `json:"ended"`
	StartedMillis int64  `json:"began_ms"` // Unix time
	EndedMillis   int64  `json:"ended_ms"` // Unix time
	Outcome       string `json:"outcome"`
	Standby       bool   `json:"standby,omitempty"` // see [IsStandbyOutcome]
}

// NewHistory converts a history to its JSON type.
func NewHistory(h client.History) History {
	out := History{
		Name:             h.Name,
		Since:            FormatTime(h.Since),
		UnreachableNodes: append([]string{}, h.Silent...),
		Holds:            []PastHold{},
		OutdatedNodes:    h.Outdated,
		Coverage:         []Period{},
		Truncated:        h.Truncated,
		Cutoff:           FormatTimeMillis(h.Cutoff),
		Summaries:        []HoldSummary{},
		FailedWaits:      []FailedWait{},
	}
	for i := range h.Holds {
		out.Holds = append(out.Holds, newPastHold(&h.Holds[i]))
	}
	for _, p := range h.Coverage {
		out.Coverage = append(out.Coverage, newPeriod(p))
	}
	for _, s := range h.Summaries {
		out.Summaries = append(out.Summaries, HoldSummary{
			Name: s.Name, Period: newPeriod(s.Period), Count: s.Count,
			Held: Milliseconds(s.Total), Longest: Milliseconds(s.Longest),
			Waited: Milliseconds(s.Waited), LongestWait: Milliseconds(s.LongestWait), WaitUnknown: !s.WaitKnown,
		})
	}
	for _, s := range h.WaitSummaries {
		out.WaitSummaries = append(out.WaitSummaries, WaitSummary{
			Name: s.Name, Period: newPeriod(s.Period), Count: s.Count,
			Waited: Milliseconds(s.Total), Longest: Milliseconds(s.Longest),
		})
	}
	for _, p := range h.LaterGaps {
		out.LaterGaps = append(out.LaterGaps, newPeriod(p))
	}
	for _, w := range h.FailedWaits {
		out.FailedWaits = append(out.FailedWaits, FailedWait{
			Name: w.Name, ClientInfo: NewClientInfo(w.Person, w.Session, w.Mode), Origin: Origin(w.Origin),
			StartedAt: FormatTime(w.Began), EndedAt: FormatTime(w.Ended),
			StartedMillis: w.Began.UnixMilli(), EndedMillis: w.Ended.UnixMilli(), Outcome: w.Outcome,
			Standby: IsStandbyOutcome(w.Outcome),
		})
	}
	return out
}

func newPeriod(p client.Period) Period {
	return Period{FormatTimeMillis(p.From), FormatTimeMillis(p.To)}
}

func newPastHold(r *client.HoldRecord) PastHold {
	hold := PastHold{
		ClientInfo: NewClientInfo(r.Person, r.Session, r.Mode),
		Token:      r.Token, StartedAt: FormatTime(r.Began), Name: r.Name, Origin: Origin(r.Origin),
		Lease: r.Session == client.SessionID{}, Waited: Milliseconds(r.Waited), StartedMillis: r.Began.UnixMilli(),
		StartEstimated: r.BeganEstimated, Break: newPastBreak(r.Break), FirstBreak: newPastBreak(r.FirstBreak),
		WaitUnknown: !r.WaitKnown, Result: NewResult(r.Result), Retained: r.Retained,
	}
	if r.Liveness != client.LivenessUnknown {
		hold.HolderState = r.Liveness.String()
	}
	if worked, ok := WorkTime(r); ok {
		hold.Worked = new(Milliseconds(worked))
		hold.WorkedAtMost = IsEndOfWorkUnknown(r)
	}
	if !r.FreeAt.IsZero() {
		hold.FreeAtMillis = r.FreeAt.UnixMilli()
	}
	if !r.Ended.IsZero() {
		hold.EndedAt = FormatTime(r.Ended)
		hold.EndedMillis = r.Ended.UnixMilli()
		hold.EndReason = r.How.String()
	}
	return hold
}

// IsStandbyOutcome reports whether the outcome of a failed wait is that of a job's standby.
func IsStandbyOutcome(outcome string) bool {
	for code := wire.Skipped; code.EndsStandby(); code++ {
		if outcome == code.String() {
			return true
		}
	}
	return false
}

// WorkTime returns the duration of the work under a hold, without its minimum hold time. It returns
// false if the work has not ended or its duration is unknown.
func WorkTime(r *client.HoldRecord) (time.Duration, bool) {
	if r.Retained {
		return r.Worked, r.Worked > 0
	}
	return r.Ended.Sub(r.Began), !r.Ended.IsZero()
}

// IsEndOfWorkUnknown reports whether the holder may have stopped well before the recorded time. The
// hold of a killed process lasts until its session expires.
func IsEndOfWorkUnknown(r *client.HoldRecord) bool {
	return r.Liveness != client.LivenessUnknown || (r.How == client.EndExpired && !r.Result.HasExitCode)
}

// IsWorkedUpperBound is like [IsEndOfWorkUnknown], for the Worked of a retained holder.
func IsWorkedUpperBound(h client.Holder) bool {
	return h.Worked > 0 && h.Retained == client.EndExpired && !h.Result.HasExitCode
}

// newPastBreak returns nil for the zero value.
func newPastBreak(b client.BreakRecord) *PastBreak {
	if b.At.IsZero() {
		return nil
	}
	return &PastBreak{By: b.By, Account: b.Account, Reason: b.Reason, At: FormatTime(b.At)}
}
