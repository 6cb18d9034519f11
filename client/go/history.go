package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const opHistory = "get history"

// MaxHistoryLimit is the default and the maximum of HistoryQuery.Limit, which is 1,000.
const MaxHistoryLimit = wire.MaxEntries

// A HistoryQuery selects the records that [Client.QueryHistory] returns. The zero value selects the
// newest records of all locks that the caller may see.
type HistoryQuery struct {
	// Name selects one lock. If it is empty, the query selects all locks that start with Prefix.
	Name, Prefix string

	// Search selects only the locks whose name contains this text, ignoring case. It cannot be
	// combined with Name. The nodes apply it before Limit. A node of release 0.5.0 does not, so it
	// can truncate a result that has fewer than Limit records.
	Search string

	// Since and Until select the records that overlap this period. A zero time means no limit.
	Since, Until time.Time

	// Ended selects only the holds that ended for one of these reasons, if it is not empty.
	// [EndBroken] also selects holds that ended for another reason while a break was pending.
	Ended []EndReason

	// Outcomes selects only the holds with one of these outcomes, if it is not empty.
	// [OutcomeSucceeded] also selects all summaries, which may count holds without an outcome.
	Outcomes []Outcome

	// Latest selects the last run of each lock: of the matching holds whose holder has stopped,
	// only the last. Holds that are still running are listed too.
	Latest bool

	// Limit is the maximum number of holds, and separately of summaries and of failed waits. The
	// newest are returned. Zero means [MaxHistoryLimit].
	Limit int
}

// History lists past and current holds. Its times are converted to the local clock.
type History struct {
	// Name is the name of the lock. It is empty for a prefix query.
	Name string

	// Since is the time after which Holds is complete: the start of the last period in Coverage, or
	// the end of the last of the Summaries if that is later. If Coverage is empty, it is End.
	Since time.Time

	// Holds lists the holds in the order in which they were granted.
	Holds []HoldRecord

	// Silent lists the names of the nodes that did not respond. Those nodes may have records of
	// holds that are missing from Holds.
	Silent []string

	// Outdated lists the names of the nodes that have turned the durable history off. Such a node
	// reports only the last few holds of a single lock, without breaks.
	Outdated []string

	// Coverage lists the parts of the queried period for which the result is complete, oldest
	// first. Every matching hold that ended in one of them is in Holds or is counted in Summaries.
	Coverage []Period

	// LaterGaps lists the unrecorded periods after End. A hold that overlaps the queried period is
	// missing if it ended in one of them.
	LaterGaps []Period

	// Start is the earliest time that any node has recorded, regardless of the queried period. It
	// is zero if no node has recorded anything. End is the end of the queried period, or the time
	// of the query if that is earlier.
	Start, End time.Time

	// Truncated reports whether older records were omitted because of a limit. To get them, repeat
	// the query with Until set to Cutoff. Holds that were active at Cutoff appear in both results.
	// If they alone exceed the limit, Cutoff is zero, and only a narrower query returns the rest.
	Truncated bool
	Cutoff    time.Time

	// Summaries counts the holds that were not recorded individually, oldest first.
	Summaries []HistorySummary

	// FailedWaits lists the requests that left the queue without a grant, in the order in which
	// they left. It is empty if the query sets Ended, Outcomes or Latest.
	FailedWaits []FailedWait

	// WaitSummaries counts the failed waits that were not recorded individually, oldest first.
	WaitSummaries []HistorySummary
}

// A Period is a range of time that includes both of its ends.
type Period struct{ From, To time.Time }

// A HoldRecord is one hold in a [History].
type HoldRecord struct {
	Person
	Token   uint64
	Session SessionID // zero for a lease
	Mode    Mode
	Began   time.Time // time of the grant
	// Ended is the end time, or zero if the hold has not ended. For [EndForgotten], it is the time
	// of the restore or recovery, and the hold may have ended earlier.
	Ended time.Time
	How   EndReason // reason the hold ended

	Name      string // lock name
	Origin    Origin
	Waited    time.Duration // time in the queue before the grant; 0 if unknown
	WaitKnown bool          // a node has observed the grant, so a Waited of 0 means that there was no wait

	// Result is the holder's report on its work. Its Outcome is [OutcomeInterrupted] if the hold
	// was lost without a report.
	Result Result
	// Liveness is [LivenessDisconnected] or [LivenessUnresponsive] if the holder's session expired
	// in that state, and otherwise [LivenessUnknown].
	Liveness LivenessState

	// Retained reports that the holder has stopped, and that the hold then remained for its minimum
	// hold time or because of a delayed release. Such a hold has no Session.
	Retained bool
	// Worked is the time from the grant until the holder stopped if Retained is set. It is 0 for
	// other holds, and if it was not recorded.
	Worked time.Duration
	// FreeAt is the time at which a retained hold will end. It is zero if the hold has ended or is
	// not retained.
	FreeAt time.Time

	// Break is the operator's request to break the hold, or the zero value if there was none. It is
	// also set if the holder released the lock within the grace period.
	Break BreakRecord
	// FirstBreak is the first request if the hold was broken more than once, and otherwise the zero
	// value. Break is then the last one.
	FirstBreak BreakRecord

	// BeganEstimated reports that no responding node observed the grant, which may be earlier than
	// Began.
	BeganEstimated bool
}

// A BreakRecord describes an operator's request to break a hold.
type BreakRecord struct {
	By      string    // self-reported name of the operator
	Account string    // authenticated identity of the operator; empty without access rules
	Reason  string    // explanation that the operator provided
	At      time.Time // time of the request
}

// A HistorySummary counts the short, released holds or the failed waits of a lock in one minute.
type HistorySummary struct {
	Period                // from the first start to the last end
	Name    string        // lock name
	Count   int           // number of holds or waits
	Total   time.Duration // total duration
	Longest time.Duration // longest duration

	// Waited and LongestWait are the total and the longest time in the queue before the grant of
	// a hold. Unless WaitKnown is set, they may omit some of the holds.
	Waited, LongestWait time.Duration
	WaitKnown           bool
}

// A FailedWait is a request that left the queue without a grant.
type FailedWait struct {
	Person
	Name         string // lock name
	Session      SessionID
	Mode         Mode
	Origin       Origin
	Began, Ended time.Time // time in the queue
	Outcome      string    // reason that the wait ended, as in Event.Reason
}

// History returns the newest holds of the named lock. See [Client.QueryHistory] for details and for
// filters.
func (c *Client) History(ctx context.Context, name string) (History, error) {
	return c.queryHistory(ctx, historyQuery{Name: name})
}

// QueryHistory returns the records that match q. Each node records only the time during which it is
// running, so QueryHistory queries all nodes and merges their responses. After the first response,
// it waits up to two seconds for the others.
//
// It returns [ErrUnsupported] for a prefix query if no node has a durable history.
func (c *Client) QueryHistory(ctx context.Context, q HistoryQuery) (History, error) {
	if err := q.validate(); err != nil {
		return History{}, &Error{
			Op: opHistory, Name: cmp.Or(q.Name, q.Prefix), Known: true, Err: fmt.Errorf("%w: %w", ErrInvalid, err),
		}
	}
	return c.queryHistory(ctx, historyQuery{q, q.Name == ""})
}

func (q *HistoryQuery) validate() error {
	switch {
	case q.Name != "" && q.Prefix != "":
		return errors.New("a query cannot have both a name and a prefix")
	case q.Name != "" && q.Search != "":
		return errors.New("a query cannot have both a name and a search")
	case len(q.Search) > locktypes.MaxNameLen:
		return fmt.Errorf("search exceeds %d bytes", locktypes.MaxNameLen)
	case len(q.Name)+len(q.Prefix) > locktypes.MaxNameLen:
		return fmt.Errorf("name or prefix exceeds %d bytes", locktypes.MaxNameLen)
	case !q.Until.IsZero() && q.Until.Before(q.Since):
		return errors.New("the period ends before it starts")
	case q.Limit < 0 || q.Limit > MaxHistoryLimit:
		return fmt.Errorf("limit %d is not between 0 and %d", q.Limit, MaxHistoryLimit)
	}
	for _, outcome := range q.Outcomes {
		if outcome > OutcomeInterrupted {
			return fmt.Errorf("unknown outcome %d", outcome)
		}
	}
	for _, reason := range q.Ended {
		if reason == EndUnknown || reason > EndForgotten {
			return fmt.Errorf("unknown end reason %d", reason)
		}
	}
	return nil
}

// A historyQuery is a validated query.
type historyQuery struct {
	HistoryQuery
	byPrefix bool
}

// encode returns the request for q, with times that are relative to now.
func (q *historyQuery) encode(now time.Time) *wire.History {
	req := &wire.History{Name: cmp.Or(q.Name, q.Prefix), Query: true, Prefix: q.byPrefix, Limit: uint64(q.Limit)}
	if !q.Since.IsZero() {
		req.SinceAgo = max(now.Sub(q.Since), 1) // 0 would mean no limit
	}
	if !q.Until.IsZero() {
		req.UntilAgo = max(now.Sub(q.Until), 0)
	}
	for _, reason := range slices.Compact(slices.Sorted(slices.Values(q.Ended))) {
		req.EndReasons = append(req.EndReasons, uint16(reason))
	}
	for _, outcome := range slices.Compact(slices.Sorted(slices.Values(q.Outcomes))) {
		req.Outcomes = append(req.Outcomes, uint16(outcome))
	}
	req.Latest, req.Search = q.Latest, q.Search
	return req
}

func (c *Client) queryHistory(ctx context.Context, q historyQuery) (History, error) {
	nodes, connectedID, err := c.listNodes(ctx)
	if err != nil {
		return History{}, err
	}
	now := time.Now()
	all := c.collectHistory(ctx, &q, nodes, connectedID)
	connected := all[len(nodes)]
	// A rejection, such as a denial of access, must not be hidden by the responses of other nodes.
	if e, ok := errors.AsType[*Error](connected.err); ok && e.isPermanent() && !errors.Is(e, ErrUnsupported) {
		return History{}, connected.err
	}
	var silent, outdated []string
	for i, n := range nodes {
		r := all[i]
		if r.reply == nil && connected.isFrom(n.ID) {
			r = connected
		}
		switch {
		case errors.Is(r.err, ErrUnsupported), r.reply != nil && !r.reply.Filtered:
			outdated = append(outdated, n.Name)
		case r.reply == nil:
			silent = append(silent, n.Name)
		}
	}
	usable := slices.DeleteFunc(all, func(r historyResponse) bool { return r.reply == nil })
	if len(usable) == 0 {
		return History{}, connected.err
	}
	h := mergeHistory(&q, usable, now)
	h.Silent, h.Outdated = silent, outdated
	return h, nil
}
