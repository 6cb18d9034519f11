package lockhistory

import (
	"context"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/page"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/history"
	"github.com/lockd/lockd/internal/storage/historystore"
)

// queryStore searches the durable history. For a single lock, it lists the most recent holds even
// if the store has summarized them, so that a busy lock still shows who held it last.
func (s *Service) queryStore(ctx context.Context, q historystore.Query) (historystore.Result, error) {
	// Read the memory first, so that the store has already counted these holds.
	s.mu.Lock()
	recent, _ := s.log.Holds(q.Name)
	s.mu.Unlock()
	result, err := s.opts.Store.Query(ctx, q)
	if err != nil {
		return result, err
	}
	var listed []historystore.Record
	for i := range result.HoldSummaries {
		summary := &result.HoldSummaries[i]
		if q.Latest {
			recent = s.lastHold(summary.Name)
		}
		holds := s.summarizedHolds(recent, summary, &q, &result)
		if len(holds) == 0 || uint64(len(holds)) > summary.Count {
			continue
		}
		for _, h := range holds {
			summary.Count, summary.Total = summary.Count-1, max(summary.Total-h.Ended.Sub(h.Began), 0)
			summary.Waited = max(summary.Waited-h.Waited, 0)
		}
		if !holds[len(holds)-1].Ended.Before(summary.Ended) { // the remaining holds ended earlier
			summary.Ended = slices.MinFunc([]time.Time{summary.Ended, holds[0].Ended}, time.Time.Compare)
		}
		listed = append(listed, holds...)
	}
	result.Holds = append(result.Holds, listed...)
	result.HoldSummaries = slices.DeleteFunc(result.HoldSummaries,
		func(s historystore.Record) bool { return s.Count == 0 })
	return result, nil
}

// lastHold returns a list with the hold of a lock that ended last, if the memory has it.
func (s *Service) lastHold(name string) []history.Hold {
	s.mu.Lock()
	defer s.mu.Unlock()
	holds, _ := s.log.Holds(name)
	return holds[max(len(holds)-1, 0):]
}

// summarizedHolds returns the recent holds that result counts in a summary.
func (s *Service) summarizedHolds(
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
		began, isExact := s.opts.Store.TimeOf(h.Since)
		ended, _ := s.opts.Store.TimeOf(h.EndedAt)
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
			s.opts.Store.SetWorkEnd(&hold, h.Since, h.Retained, h.WorkEnd)
			holds = append(holds, hold)
		}
	}
	return holds
}

// holds returns the recent and current holds of a lock.
func (s *Service) holds(t *locktable.Table, req *wire.History) *wire.HistoryReply {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	r := &wire.HistoryReply{ID: req.ID}
	r.Index, _ = t.Index()
	if !s.log.Started() {
		return r
	}
	endedHolds, completeSince := s.log.Holds(req.Name)
	r.Window = max(now.Sub(s.log.TimeOf(completeSince)), 0)
	for _, h := range endedHolds {
		hold := wire.HoldRecord{
			Token:      h.Token,
			Session:    h.Session.PublicRef(),
			Mode:       h.Mode,
			StartedAgo: s.ageLocked(now, h.Since),
			EndedAgo:   s.ageLocked(now, h.EndedAt),
			EndReason:  h.EndReason,
			Metadata:   h.Metadata,
		}
		setWorkEnd(&hold, h.Since, h.Retained, h.WorkEnd)
		r.Holds = append(r.Holds, hold)
	}
	const maxHoldBytes = page.StructOverhead + wire.MaxMetadata + locktypes.MaxMessageLen
	budget := page.Budget(page.MaxBytes - history.MaxHolds*maxHoldBytes)
	v, _ := t.Lock(req.Name, wire.MaxEntries-history.MaxHolds)
	for _, h := range v.Holders {
		if h.Ended == locktable.NotEnded && budget.Reserve(len(h.Metadata), len(h.WorkEnd.OrZero().Result.Message)) {
			r.Holds = append(r.Holds, currentHold(&h, s.ageLocked(now, h.Since), t.Clock()))
		}
	}
	return r
}
