package lockhistory

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/page"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// periodSize is the maximum encoded size of a wire.Period.
const periodSize = 19

// A recordList is one of the lists of records in a HistoryReply.
type recordList[T any] struct {
	age  func(*T) time.Duration // time since the record's last event
	size func(*T) int           // total length of the record's strings
}

// fit keeps the newest records, up to limit and as far as they fit in budget. It marks the reply as
// truncated if it omits any.
func (l recordList[T]) fit(records []T, limit int, budget *page.Budget, reply *wire.HistoryReply) []T {
	slices.SortStableFunc(records, func(a, b T) int { return cmp.Compare(l.age(&a), l.age(&b)) })
	for i := range records {
		if i == limit || !budget.Reserve(l.size(&records[i])) {
			markTruncated(reply, l.age(&records[i]))
			return records[:i]
		}
	}
	return records
}

// markTruncated records that reply omits a record of the given age.
func markTruncated(reply *wire.HistoryReply, age time.Duration) {
	if !reply.Truncated || age < reply.CutoffAgo {
		reply.Truncated, reply.CutoffAgo = true, age
	}
}

// holdList ranks holds by their end. The current holds of a single lock rank highest. Under a
// prefix they rank by their grant, because they would otherwise displace all past holds.
func holdList(req *wire.History) recordList[wire.HoldRecord] {
	return recordList[wire.HoldRecord]{
		age: func(h *wire.HoldRecord) time.Duration {
			if req.Prefix && h.EndReason == locktypes.NotEnded {
				return h.StartedAgo
			}
			return h.EndedAgo
		},
		size: func(h *wire.HoldRecord) int {
			n := len(h.Name) + len(h.Metadata) + len(h.Account) + len(h.Result.Message)
			for _, b := range h.Breaks {
				n += len(b.Operator) + len(b.Account) + len(b.Reason)
			}
			return n
		},
	}
}

// fitReply truncates reply to the limit of req and to about maxBytes. At least half of the space
// is available for holds.
func fitReply(reply *wire.HistoryReply, req *wire.History, maxBytes int) {
	limit := page.Limit(req.Limit)
	reply.Coverage = reply.Coverage[max(len(reply.Coverage)-wire.MaxEntries, 0):]
	maxBytes -= len(reply.Coverage) * periodSize
	summaries := recordList[wire.HistorySummary]{
		age:  func(s *wire.HistorySummary) time.Duration { return s.Period.ToAgo },
		size: func(s *wire.HistorySummary) int { return len(s.Name) },
	}
	budget := page.Budget(maxBytes / 8)
	reply.WaitSummaries = summaries.fit(reply.WaitSummaries, limit, &budget, reply)
	budget += page.Budget(maxBytes / 8)
	reply.Summaries = summaries.fit(reply.Summaries, limit, &budget, reply)
	budget += page.Budget(maxBytes / 4)
	reply.FailedWaits = recordList[wire.FailedWait]{
		age:  func(w *wire.FailedWait) time.Duration { return w.Period.ToAgo },
		size: func(w *wire.FailedWait) int { return len(w.Name) + len(w.Metadata) + len(w.Account) },
	}.fit(reply.FailedWaits, limit, &budget, reply)
	budget += page.Budget(maxBytes / 2)
	reply.Holds = holdList(req).fit(reply.Holds, limit, &budget, reply)
}

// MinSize returns a lower bound for the encoded size of reply.
func MinSize(reply *wire.HistoryReply) (n int) {
	for i := range reply.Holds {
		n += len(reply.Holds[i].Name) + len(reply.Holds[i].Metadata)
	}
	for i := range reply.FailedWaits {
		n += len(reply.FailedWaits[i].Name) + len(reply.FailedWaits[i].Metadata)
	}
	return n
}
