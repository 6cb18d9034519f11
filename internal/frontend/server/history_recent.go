package server

import (
	"context"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/replication/history"
	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/lockd/locktable"
)

// queryStore searches the durable history. For a single lock, it lists the most recent holds even
// if the store has summarized them, so that a busy lock still shows who held it last.
func (lh *lockHistory) queryStore(ctx context.Context, q historystore.Query) (historystore.Result, error) {
	// Read the memory first, so that the store has already counted these holds.
	lh.mu.Lock()
	recent, _ := lh.log.Holds(q.Name)
	lh.mu.Unlock()
	result, err := lh.store.Query(ctx, q)
	if err != nil {
		return result, err
	}
	var listed []historystore.Record
	for i := range result.HoldSummaries {
		summary := &result.HoldSummaries[i]
		if q.Latest {
			recent = lh.lastHold(summary.Name)
		}
		holds := lh.summarizedHolds(recent, summary, &q, &result)
		if len(holds) == 0 || uint64(len(holds)) > summary.Count {
			continue
		}
		for _, h := range holds {
			summary.Count, summary.Total = summary.Count-1, max(summary.Total-h.Ended.Sub(h.Began), 0)
			summary.Waited = max(summary.Waited-h.Waited, 0)
		}
		if !holds[len(holds)-1].Ended.Before(summary.Ended) { // the remaining holds ended earlier
			summary.Ended = holds[0].Ended
		}
		listed = append(listed, holds...)
	}
	result.Holds = append(result.Holds, listed...)
	result.HoldSummaries = slices.DeleteFunc(result.HoldSummaries,
		func(s historystore.Record) bool { return s.Count == 0 })
	return result, nil
}

// lastHold returns a list with the hold of a lock that ended last, if the memory has it.
func (lh *lockHistory) lastHold(name string) []history.Hold {
	lh.mu.Lock()
	defer lh.mu.Unlock()
	holds, _ := lh.log.Holds(name)
	return holds[max(len(holds)-1, 0):]
}

// summarizedHolds returns the recent holds that result counts in a summary.
func (lh *lockHistory) summarizedHolds(
	recent []history.Hold,
	summary *historystore.Record,
	q *historystore.Query,
	result *historystore.Result,
) (holds []historystore.Record) {
	for _, h := range recent {
		end := h.WorkEnd.OrZero()
		if uint64(h.EndedAt/time.Minute) != summary.Minute || h.EndReason != locktable.Released ||
			!q.MatchesOutcome(end.Result.Outcome) ||
			slices.ContainsFunc(result.Holds, func(r historystore.Record) bool { return r.Token == h.Token }) {
			continue
		}
		began, isExact := lh.store.TimeOf(h.Since)
		ended, _ := lh.store.TimeOf(h.EndedAt)
		isInPeriod := !ended.Before(q.Since) && (q.Until.IsZero() || !began.After(q.Until))
		// An older hold may have its own record, which the limit excluded.
		isInLimit := !result.Truncated[historystore.Hold] || ended.After(result.Holds[0].Ended)
		// The memory also has holds that the store has dropped, and that no summary counts.
		if isInPeriod && isInLimit && result.Covers(ended) {
			hold := historystore.Record{
				Name: summary.Name, Began: began, Ended: ended, BeganEstimated: !isExact, EndReason: h.EndReason,
				Session: h.Session.PublicRef(), Mode: h.Mode, Metadata: h.Metadata, Account: h.Account, Token: h.Token,
				Waited: max(h.Waited, 0), WaitKnown: h.Waited != historystore.UnknownWait,
			}
			lh.store.SetWorkEnd(&hold, h.Since, h.Retained, h.WorkEnd)
			holds = append(holds, hold)
		}
	}
	return holds
}
