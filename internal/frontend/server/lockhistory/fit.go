package lockhistory

import (
	"slices"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/page"
	"github.com/lockd/lockd/internal/protocol/holdorder"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// periodSize is the maximum encoded size of a wire.Period.
const periodSize = 19

// A recordList is one of the lists of records in a HistoryReply.
type recordList[T any] struct {
	order func(*T) holdorder.Hold // times are relative to the response
	size  func(*T) int            // total length of the record's strings
}

// fit keeps the newest records, up to limit and as far as they fit in budget. It marks the reply as
// truncated if it omits any.
func (l recordList[T]) fit(records []T, limit int, budget *page.Budget, reply *wire.HistoryReply) []T {
	holdorder.Sort(records, l.order)
	slices.Reverse(records)
	kept := 0
	for kept < min(limit, len(records)) && budget.Reserve(l.size(&records[kept])) {
		kept++
	}
	for i := kept; i < len(records); i++ {
		markTruncated(reply, -time.Duration(l.order(&records[i]).Ended))
	}
	return records[:kept]
}

// periodOrder orders a record without a token.
func periodOrder(p wire.Period) holdorder.Hold {
	return holdorder.Hold{Began: -int64(p.FromAgo), Ended: -int64(p.ToAgo)}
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
		order: func(h *wire.HoldRecord) holdorder.Hold {
			order := holdorder.Hold{
				Name: h.Name, Token: h.Token, Exclusive: h.Mode == locktypes.Exclusive,
				Began: -int64(h.StartedAgo), Ended: -int64(h.EndedAgo), BeganEstimated: h.StartEstimated,
			}
			if req.Prefix && h.EndReason == locktypes.NotEnded {
				order.Ended = order.Began
			}
			return order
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
		order: func(s *wire.HistorySummary) holdorder.Hold { return periodOrder(s.Period) },
		size:  func(s *wire.HistorySummary) int { return len(s.Name) },
	}
	budget := page.Budget(maxBytes / 8)
	reply.WaitSummaries = summaries.fit(reply.WaitSummaries, limit, &budget, reply)
	budget += page.Budget(maxBytes / 8)
	reply.Summaries = summaries.fit(reply.Summaries, limit, &budget, reply)
	budget += page.Budget(maxBytes / 4)
	reply.FailedWaits = recordList[wire.FailedWait]{
		order: func(w *wire.FailedWait) holdorder.Hold { return periodOrder(w.Period) },
		size:  func(w *wire.FailedWait) int { return len(w.Name) + len(w.Metadata) + len(w.Account) },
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
