package lockhistory

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/page"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/storage/historystore"
)

// maxRelayed is the maximum number of concurrent requests from other nodes. It leaves capacity for
// other peer RPCs.
const maxRelayed = 8

// A search is a History request and its context.
type search struct {
	req      *wire.History
	visible  []string  // disjoint prefixes of the locks that the caller may see
	now      time.Time // time to which the request and the response are relative
	maxBytes int       // maximum size of the records in the response
}

// Query returns this node's records for a request that arrived at the given time. A prefix query
// returns only locks that start with one of the visible prefixes, which must be disjoint.
func (s *Service) Query(
	ctx context.Context, req *wire.History, visible []string, arrivedAt time.Time,
) (*wire.HistoryReply, error) {
	return s.runSearch(ctx, &search{req, visible, arrivedAt, page.MaxBytes})
}

// Relayed executes the frame of a History request that another node has authorized, and
// returns the frame of the response. The response contains only locks that start with one of the
// visible prefixes, and at most maxBytes of records.
func (s *Service) Relayed(ctx context.Context, frame []byte, visible []string, maxBytes int) ([]byte, error) {
	defer s.relays.Add(-1)
	if s.relays.Add(1) > maxRelayed {
		return nil, errBusy
	}
	m, err := wire.NewReader(bytes.NewReader(frame), wire.MaxFrameSize).Read()
	if err != nil {
		return nil, fmt.Errorf("decode relayed history query: %w", err)
	}
	req, ok := m.(*wire.History)
	if !ok {
		return nil, fmt.Errorf("relayed message is %s, not a history query", m.Type())
	}
	q := &search{req, visible, time.Now(), maxBytes}
	if !req.Prefix && !q.maySee(req.Name) {
		return nil, errors.New("relayed history query names a lock that the caller may not see")
	}
	reply, err := s.runSearch(ctx, q)
	if err != nil {
		return nil, err
	}
	return wire.Append(nil, reply)
}

func (s *Service) runSearch(ctx context.Context, q *search) (reply *wire.HistoryReply, err error) {
	if !q.req.Query || s.opts.Store == nil {
		if q.req.Prefix {
			return nil, ErrOff
		}
		s.opts.State.View(func(t *locktable.Table) { reply = s.holds(t, q.req) })
		reply.Node = s.opts.Node
		return reply, nil
	}
	isConfirmed := s.refresh(ctx)
	reply = &wire.HistoryReply{
		ID: q.req.ID, Index: uint64(s.opts.State.AppliedIndex()), Filtered: true, Node: s.opts.Node,
	}
	// Read the table before the store, so that a hold that ends in between is found twice instead
	// of being missed.
	if len(q.req.EndReasons) == 0 {
		s.addCurrentHolds(ctx, q, reply)
	}
	records, err := s.queryStore(ctx, q.storeQuery())
	if err != nil {
		return nil, err
	}
	q.addRecords(reply, &records)
	reply.Coverage = q.coverage(records.Coverage, isConfirmed)
	fitReply(reply, q.req, q.maxBytes)
	return reply, nil
}

func (q *search) maySee(name string) bool {
	return slices.ContainsFunc(q.visible, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

func (q *search) ago(t time.Time) time.Duration { return max(q.now.Sub(t), 0) }

func (q *search) period(from, to time.Time) wire.Period {
	return wire.Period{FromAgo: q.ago(from), ToAgo: q.ago(to)}
}

// storeQuery returns the query for the store. It requests one extra record, which reveals where a
// truncated response was cut off.
func (q *search) storeQuery() historystore.Query {
	sq := historystore.Query{Prefix: q.req.Name, Visible: q.maySee, Limit: page.Limit(q.req.Limit) + 1}
	if q.req.Prefix {
		sq.Search = q.req.Search
	} else {
		sq.Visible = func(name string) bool { return name == q.req.Name }
		sq.Name = q.req.Name
	}
	if q.req.SinceAgo > 0 {
		sq.Since = q.now.Add(-q.req.SinceAgo)
	}
	if q.req.UntilAgo > 0 {
		sq.Until = q.now.Add(-q.req.UntilAgo)
	}
	sq.Outcomes, sq.Latest = q.outcomes(), q.req.Latest
	if len(sq.Outcomes) > 0 {
		sq.Exclude = func(r *historystore.Record) bool { // A finished lease expires without an outcome.
			m, _ := wire.DecodeMetadata(r.Metadata)
			return m.Finished
		}
	}
	for _, reason := range q.req.EndReasons {
		if reason <= uint16(locktable.Forgotten) {
			sq.EndReasons = append(sq.EndReasons, locktable.EndReason(reason))
		} else { // a reason from a later version matches no ended hold
			sq.EndReasons = append(sq.EndReasons, locktable.NotEnded)
		}
	}
	return sq
}

// outcomes returns the requested outcomes. One from a later version matches no hold.
func (q *search) outcomes() (outcomes []locktypes.Outcome) {
	for _, outcome := range q.req.Outcomes {
		outcomes = append(outcomes, locktypes.Outcome(min(outcome, math.MaxUint8)))
	}
	return outcomes
}

// addRecords adds the store's result to reply, and removes the current holds that have since ended.
func (q *search) addRecords(reply *wire.HistoryReply, records *historystore.Result) {
	ended := make(map[wire.Token]bool, len(records.Holds))
	for i := range records.Holds {
		ended[wire.Token{Name: records.Holds[i].Name, Token: records.Holds[i].Token}] = true
	}
	reply.Holds = slices.DeleteFunc(reply.Holds, func(h wire.HoldRecord) bool {
		return ended[wire.Token{Name: h.Name, Token: h.Token}]
	})
	for _, r := range records.Holds {
		hold := wire.HoldRecord{
			Token: r.Token, Session: r.Session, Mode: r.Mode, StartedAgo: q.ago(r.Began), EndedAgo: q.ago(r.Ended),
			EndReason: r.EndReason, Metadata: r.Metadata, Name: r.Name, Account: r.Account, Waited: r.Waited,
			StartEstimated: r.BeganEstimated, Breaks: q.breaks(r.FirstBreak, r.Break), WaitKnown: r.WaitKnown,
			Result: r.Result, Liveness: r.Liveness, Retained: r.Retained, Worked: r.Worked,
		}
		reply.Holds = append(reply.Holds, hold)
	}
	for _, r := range records.FailedWaits {
		reply.FailedWaits = append(reply.FailedWaits, wire.FailedWait{
			Name: r.Name, Session: r.Session, Seq: r.Seq, Mode: r.Mode, Period: q.period(r.Began, r.Ended),
			Code: wire.Code(r.Outcome), Metadata: r.Metadata, Account: r.Account,
		})
	}
	reply.Summaries, reply.WaitSummaries = q.summaries(records.HoldSummaries), q.summaries(records.WaitSummaries)
}

// coverage converts the store's coverage. Only the last period can reach the present, and only if
// the leader has confirmed it. A late entry can extend any other period too far, so clients
// discount the end of a period that lies in the past.
func (q *search) coverage(periods []historystore.Period, isConfirmed bool) (coverage []wire.Period) {
	for i, p := range periods {
		period := q.period(p.From, p.To)
		if !isConfirmed || i < len(periods)-1 {
			period.FromAgo, period.ToAgo = max(period.FromAgo, 1), max(period.ToAgo, 1)
		}
		coverage = append(coverage, period)
	}
	return coverage
}

// breaks converts the requests that are not nil.
func (q *search) breaks(requests ...*historystore.Break) (records []wire.BreakRecord) {
	for _, b := range requests {
		if b != nil {
			records = append(records,
				wire.BreakRecord{Operator: b.By, Account: b.Account, Reason: b.Reason, Ago: q.ago(b.At)})
		}
	}
	return records
}

func (q *search) summaries(records []historystore.Record) (summaries []wire.HistorySummary) {
	for _, r := range records {
		summaries = append(summaries, wire.HistorySummary{
			Name: r.Name, Minute: r.Minute, Period: q.period(r.Began, r.Ended),
			Count: r.Count, Total: r.Total, Longest: r.Longest,
			WaitKnown: r.WaitKnown, Waited: r.Waited, LongestWait: r.LongestWait,
		})
	}
	return summaries
}
