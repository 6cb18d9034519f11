package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/lockd/locktable"
)

const (
	// historyScanBatch is the number of locks that a history query reads while it blocks the table.
	historyScanBatch = 256
	// maxRelayedHistory is the maximum number of concurrent requests from other nodes. It leaves
	// capacity for other peer RPCs.
	maxRelayedHistory = 8
)

// A historySearch is a History request and its context.
type historySearch struct {
	req      *wire.History
	visible  []string  // disjoint prefixes of the locks that the caller may see
	now      time.Time // time to which the request and the response are relative
	maxBytes int       // maximum size of the records in the response
}

// queryHistory returns this node's records for a History request.
func (s *Server) queryHistory(ctx context.Context, q *query, req *wire.History) (wire.Message, *result) {
	reply, err := s.runHistorySearch(ctx, &historySearch{req, q.visiblePrefixes(""), q.arrivedAt, maxResponseBytes})
	switch {
	case errors.Is(err, errHistoryOff):
		return nil, rejection(wire.Unsupported, 0, err.Error())
	case err != nil:
		return nil, rejection(wire.Overloaded, overloadRetryAfter, err.Error())
	}
	return reply, nil
}

// RelayedHistory executes the frame of a History request that another node has authorized, and
// returns the frame of the response. The response contains only locks that start with one of the
// visible prefixes, and at most maxBytes of records.
func (s *Server) RelayedHistory(ctx context.Context, frame []byte, visible []string, maxBytes int) ([]byte, error) {
	defer s.historyRelays.Add(-1)
	if s.historyRelays.Add(1) > maxRelayedHistory {
		return nil, errHistoryBusy
	}
	m, err := wire.NewReader(bytes.NewReader(frame), wire.MaxFrameSize).Read()
	if err != nil {
		return nil, fmt.Errorf("decode relayed history query: %w", err)
	}
	req, ok := m.(*wire.History)
	if !ok {
		return nil, fmt.Errorf("relayed message is %s, not a history query", m.Type())
	}
	search := &historySearch{req, visible, time.Now(), maxBytes}
	if !req.Prefix && !search.maySee(req.Name) {
		return nil, errors.New("relayed history query names a lock that the caller may not see")
	}
	reply, err := s.runHistorySearch(ctx, search)
	if err != nil {
		return nil, err
	}
	return wire.Append(nil, reply)
}

func (s *Server) runHistorySearch(ctx context.Context, q *historySearch) (reply *wire.HistoryReply, err error) {
	if !q.req.Query || s.opts.History == nil {
		if q.req.Prefix {
			return nil, errHistoryOff
		}
		s.opts.State.View(func(t *locktable.Table) { reply = s.history.holds(t, q.req) })
		reply.Node = s.nodeID()
		return reply, nil
	}
	s.refreshHistory(ctx)
	reply = &wire.HistoryReply{
		ID: q.req.ID, Index: uint64(s.opts.State.AppliedIndex()), Filtered: true, Node: s.nodeID(),
	}
	// Read the table before the store, so that a hold that ends in between is found twice instead
	// of being missed.
	if len(q.req.EndReasons) == 0 {
		s.addCurrentHolds(ctx, q, reply)
	}
	records, err := s.history.queryStore(ctx, q.storeQuery())
	if err != nil {
		return nil, err
	}
	q.addRecords(reply, &records)
	fitHistory(reply, q.req, q.maxBytes)
	return reply, nil
}

func (q *historySearch) maySee(name string) bool {
	return slices.ContainsFunc(q.visible, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

func (q *historySearch) ago(t time.Time) time.Duration { return max(q.now.Sub(t), 0) }

func (q *historySearch) period(from, to time.Time) wire.Period {
	return wire.Period{FromAgo: q.ago(from), ToAgo: q.ago(to)}
}

// storeQuery returns the query for the store. It requests one extra record, which reveals where a
// truncated response was cut off.
func (q *historySearch) storeQuery() historystore.Query {
	sq := historystore.Query{Prefix: q.req.Name, Visible: q.maySee, Limit: pageLimit(q.req.Limit) + 1}
	if !q.req.Prefix {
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
func (q *historySearch) outcomes() (outcomes []locktypes.Outcome) {
	for _, outcome := range q.req.Outcomes {
		outcomes = append(outcomes, locktypes.Outcome(min(outcome, math.MaxUint8)))
	}
	return outcomes
}

// addRecords adds the store's result to reply, and removes the current holds that have since ended.
func (q *historySearch) addRecords(reply *wire.HistoryReply, records *historystore.Result) {
	ended := make(map[wire.Token]bool, len(records.Holds))
	for i := range records.Holds {
		ended[wire.Token{Name: records.Holds[i].Name, Token: records.Holds[i].Token}] = true
	}
	reply.Holds = slices.DeleteFunc(reply.Holds, func(h wire.HoldRecord) bool {
		return ended[wire.Token{Name: h.Name, Token: h.Token}]
	})
	for _, r := range slices.Backward(records.Holds) {
		hold := wire.HoldRecord{
			Token: r.Token, Session: r.Session, Mode: r.Mode, StartedAgo: q.ago(r.Began), EndedAgo: q.ago(r.Ended),
			EndReason: r.EndReason, Metadata: r.Metadata, Name: r.Name, Account: r.Account, Waited: r.Waited,
			StartEstimated: r.BeganEstimated, Breaks: q.breaks(r.FirstBreak, r.Break), WaitKnown: r.WaitKnown,
			Result: r.Result, Liveness: r.Liveness, Retained: r.Retained, Worked: r.Worked,
		}
		reply.Holds = append(reply.Holds, hold)
	}
	for _, r := range slices.Backward(records.FailedWaits) {
		reply.FailedWaits = append(reply.FailedWaits, wire.FailedWait{
			Name: r.Name, Session: r.Session, Seq: r.Seq, Mode: r.Mode, Period: q.period(r.Began, r.Ended),
			Code: wire.Code(r.Outcome), Metadata: r.Metadata, Account: r.Account,
		})
	}
	reply.Summaries, reply.WaitSummaries = q.summaries(records.HoldSummaries), q.summaries(records.WaitSummaries)
	for _, p := range records.Coverage {
		reply.Coverage = append(reply.Coverage, q.period(p.From, p.To))
	}
}

// breaks converts the requests that are not nil.
func (q *historySearch) breaks(requests ...*historystore.Break) (records []wire.BreakRecord) {
	for _, b := range requests {
		if b != nil {
			records = append(records,
				wire.BreakRecord{Operator: b.By, Account: b.Account, Reason: b.Reason, Ago: q.ago(b.At)})
		}
	}
	return records
}

func (q *historySearch) summaries(records []historystore.Record) (summaries []wire.HistorySummary) {
	for _, r := range slices.Backward(records) {
		summaries = append(summaries, wire.HistorySummary{
			Name: r.Name, Minute: r.Minute, Period: q.period(r.Began, r.Ended),
			Count: r.Count, Total: r.Total, Longest: r.Longest,
			WaitKnown: r.WaitKnown, Waited: r.Waited, LongestWait: r.LongestWait,
		})
	}
	return summaries
}

// addCurrentHolds adds the matching holds in the lock table to reply. It reads a prefix in batches,
// so that it does not delay the application of entries.
func (s *Server) addCurrentHolds(ctx context.Context, q *historySearch, reply *wire.HistoryReply) {
	add := func(t *locktable.Table, name string) {
		reply.Holds = s.appendCurrentHolds(reply.Holds, t, q, name)
	}
	if !q.req.Prefix {
		s.opts.State.View(func(t *locktable.Table) { add(t, q.req.Name) })
		return
	}
	limit := pageLimit(q.req.Limit)
	for _, prefix := range q.visible {
		if strings.HasPrefix(q.req.Name, prefix) {
			prefix = q.req.Name
		}
		for after, more := "", strings.HasPrefix(prefix, q.req.Name); more && ctx.Err() == nil; {
			s.opts.State.View(func(t *locktable.Table) {
				names := t.NamesAfter(prefix, after, historyScanBatch)
				for _, after = range names {
					add(t, after)
				}
				more = len(names) == historyScanBatch
			})
			if len(reply.Holds) > 2*limit {
				budget := sizeBudget(q.maxBytes)
				reply.Holds = holdList(q.req).fit(reply.Holds, limit, &budget, reply)
			}
		}
	}
}

// appendCurrentHolds appends the holds of a lock that started before the end of the queried period.
func (s *Server) appendCurrentHolds(
	holds []wire.HoldRecord,
	t *locktable.Table,
	q *historySearch,
	name string,
) []wire.HoldRecord {
	v, _ := t.Lock(name, 1)
	if v.Held > 1 {
		v, _ = t.Lock(name, v.Held)
	}
	clock := s.clockInView(t)
	for i := range v.Holders {
		h := &v.Holders[i]
		began, exact := s.wallTime(t, h.Since)
		if h.Ended != locktable.NotEnded || q.ago(began) < q.req.UntilAgo {
			continue
		}
		hold := currentHold(h, q.ago(began), clock)
		if len(q.req.Outcomes) > 0 && (!hold.Retained || !slices.Contains(q.outcomes(), hold.Result.Outcome)) {
			continue
		}
		hold.Name, hold.Account, hold.StartEstimated = name, h.Account, !exact
		hold.Waited, hold.WaitKnown = s.opts.History.Waited(h.Token)
		if b := h.Broken; b != nil {
			at, _ := s.wallTime(t, b.At)
			last := &historystore.Break{By: b.By, Account: b.Account, Reason: b.Reason, At: at}
			hold.Breaks = q.breaks(s.opts.History.FirstBreak(h.Token, b), last)
		}
		holds = append(holds, hold)
	}
	return holds
}

// wallTime converts a cluster time. If exact is false, the event may have been earlier.
func (s *Server) wallTime(t *locktable.Table, clusterTime time.Duration) (at time.Time, exact bool) {
	if at, exact = s.opts.History.TimeOf(clusterTime); at.UnixNano() == 0 { // the store has no estimate
		at = time.Now().Add(clusterTime - s.clockInView(t))
	}
	return at, exact
}
