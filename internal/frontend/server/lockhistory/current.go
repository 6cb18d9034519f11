package lockhistory

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/page"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/lockd/locktable"
)

// addCurrentHolds adds the matching holds in the lock table to reply. It reads a prefix in batches,
// so that it does not delay the application of entries.
func (s *Service) addCurrentHolds(ctx context.Context, q *search, reply *wire.HistoryReply) {
	add := func(t *locktable.Table, name string) {
		reply.Holds = s.appendCurrentHolds(reply.Holds, t, q, name)
	}
	if !q.req.Prefix {
		s.opts.State.View(func(t *locktable.Table) { add(t, q.req.Name) })
		return
	}
	limit := page.Limit(q.req.Limit)
	for _, prefix := range q.visible {
		if strings.HasPrefix(q.req.Name, prefix) {
			prefix = q.req.Name
		}
		for after, more := "", strings.HasPrefix(prefix, q.req.Name); more && ctx.Err() == nil; {
			s.opts.State.View(func(t *locktable.Table) {
				names := t.NamesAfter(prefix, after, scanBatch)
				for _, after = range names {
					add(t, after)
				}
				more = len(names) == scanBatch
			})
			if len(reply.Holds) > 2*limit {
				budget := page.Budget(q.maxBytes)
				reply.Holds = holdList(q.req).fit(reply.Holds, limit, &budget, reply)
			}
		}
	}
}

// appendCurrentHolds appends the holds of a lock that started before the end of the queried period.
func (s *Service) appendCurrentHolds(
	holds []wire.HoldRecord,
	t *locktable.Table,
	q *search,
	name string,
) []wire.HoldRecord {
	v, _ := t.Lock(name, 1)
	if v.Held > 1 {
		v, _ = t.Lock(name, v.Held)
	}
	clock := s.opts.Clock(t)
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
		hold.Waited, hold.WaitKnown = s.opts.Store.Waited(h.Token)
		if b := h.Broken; b != nil {
			at, _ := s.wallTime(t, b.At)
			last := &historystore.Break{By: b.By, Account: b.Account, Reason: b.Reason, At: at}
			hold.Breaks = q.breaks(s.opts.Store.FirstBreak(h.Token, b), last)
		}
		holds = append(holds, hold)
	}
	return holds
}

// wallTime converts a cluster time. If exact is false, the event may have been earlier.
func (s *Service) wallTime(t *locktable.Table, clusterTime time.Duration) (at time.Time, exact bool) {
	if at, exact = s.opts.Store.TimeOf(clusterTime); at.UnixNano() == 0 { // the store has no estimate
		at = time.Now().Add(clusterTime - s.opts.Clock(t))
	}
	return at, exact
}

// currentHold returns the record of a hold that has not ended at the cluster time clock.
func currentHold(h *locktable.Holder, age, clock time.Duration) wire.HoldRecord {
	hold := wire.HoldRecord{
		Token: h.Token, Session: h.Session.PublicRef(), Mode: h.Mode, StartedAgo: age, Metadata: h.Metadata,
	}
	setWorkEnd(&hold, h.Since, h.Retained != locktable.NotEnded, h.WorkEnd)
	if hold.Retained {
		hold.Result, hold.FreeIn = hold.Result.After(h.Retained), max(h.Until-clock, 1)
	}
	return hold
}

// setWorkEnd adds the details of how the work ended to the record of a hold that started at the
// cluster time since.
func setWorkEnd(hold *wire.HoldRecord, since time.Duration, isRetained bool, e *locktable.WorkEnd) {
	hold.Retained = isRetained
	if e == nil {
		return
	}
	hold.Result, hold.Liveness = e.Result, e.Liveness
	if isRetained {
		hold.Worked = max(e.At-since, 1)
	}
}
