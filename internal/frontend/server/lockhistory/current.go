package lockhistory

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/page"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/storage/historystore"
)

// scanBatch is the number of locks that a query reads while it blocks the table.
const scanBatch = 256

// addCurrentHolds adds the matching holds in the lock table to reply. It reads a prefix in batches,
// so that it does not delay the application of entries.
func (s *Service) addCurrentHolds(ctx context.Context, q *search, reply *wire.HistoryReply) {
	names := []string{q.req.Name}
	newest := newestGrants{limit: page.Limit(q.req.Limit)}
	if q.req.Prefix {
		for _, prefix := range q.visible {
			switch {
			case strings.HasPrefix(q.req.Name, prefix):
				s.scanGrants(ctx, q, q.req.Name, &newest)
			case strings.HasPrefix(prefix, q.req.Name):
				s.scanGrants(ctx, q, prefix, &newest)
			}
		}
		newest.trim()
		names = newest.names()
	}
	for batch := range slices.Chunk(names, scanBatch) {
		s.opts.State.View(func(t *locktable.Table) {
			for _, name := range batch {
				reply.Holds = s.appendCurrentHolds(reply.Holds, t, q, name, newest.omitted.token)
			}
		})
	}
	if newest.omitted.token != 0 {
		s.opts.State.View(func(t *locktable.Table) {
			began, _ := s.wallTime(t, newest.omitted.since)
			markTruncated(reply, q.ago(began))
		})
	}
}

// scanGrants adds the matching holds under a prefix to newest. It builds no records, because a
// large table has far more holds than a response.
func (s *Service) scanGrants(ctx context.Context, q *search, prefix string, newest *newestGrants) {
	text := strings.ToLower(q.req.Search)
	for from, more := "", true; more && ctx.Err() == nil; {
		more = false
		s.opts.State.View(func(t *locktable.Table) {
			scanned := 0
			for lock := range t.Scan(prefix, from) {
				if scanned == scanBatch {
					from, more = lock.Name(), true
					return
				}
				scanned++
				if text != "" && !strings.Contains(strings.ToLower(lock.Name()), text) {
					continue
				}
				for h := range lock.ActiveHolds {
					if q.selectsWork(h.Retained, h.WorkEnd) && s.beganInTime(t, q, h.Since) {
						newest.add(grant{lock.Name(), h.Token, h.Since})
					}
				}
			}
		})
		if len(newest.grants) > 2*newest.limit {
			newest.trim()
		}
	}
}

// selectsWork reports whether a current hold passes the filter on outcomes. Only a retained hold
// has an outcome.
func (q *search) selectsWork(retained locktable.EndReason, e *locktable.WorkEnd) bool {
	if len(q.req.Outcomes) == 0 {
		return true
	}
	return retained != locktable.NotEnded &&
		slices.Contains(q.req.Outcomes, uint16(e.OrZero().Result.After(retained).Outcome))
}

// beganInTime reports whether the cluster time since is before the end of the queried period.
func (s *Service) beganInTime(t *locktable.Table, q *search, since time.Duration) bool {
	if q.req.UntilAgo == 0 {
		return true
	}
	began, _ := s.wallTime(t, since)
	return q.ago(began) >= q.req.UntilAgo
}

// appendCurrentHolds appends the matching holds of a lock whose token is at least minToken.
func (s *Service) appendCurrentHolds(
	holds []wire.HoldRecord,
	t *locktable.Table,
	q *search,
	name string,
	minToken uint64,
) []wire.HoldRecord {
	v, _ := t.Lock(name, 1)
	if v.Held > 1 {
		v, _ = t.Lock(name, v.Held)
	}
	clock := s.opts.Clock(t)
	for i := range v.Holders {
		h := &v.Holders[i]
		if h.Ended != locktable.NotEnded || h.Token < minToken ||
			!q.selectsWork(h.Retained, h.WorkEnd) || !s.beganInTime(t, q, h.Since) {
			continue
		}
		began, exact := s.wallTime(t, h.Since)
		hold := currentHold(h, q.ago(began), clock)
		hold.Name = name
		hold.Account = h.Account
		hold.StartEstimated = !exact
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
	at, exact = s.opts.Store.TimeOf(clusterTime)
	if at.UnixNano() == 0 { // the store has no estimate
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
