package server

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// periodSize is the maximum encoded size of a wire.Period.
const periodSize = 19

// A historyList is one of the lists of records in a HistoryReply.
type historyList[T any] struct {
	age  func(*T) time.Duration // time since the record's last event
	size func(*T) int           // total length of the record's strings
}

// fit keeps the newest records, up to limit and as far as they fit in budget. It marks the reply as
// truncated if it omits any.
func (l historyList[T]) fit(records []T, limit int, budget *sizeBudget, reply *wire.HistoryReply) []T {
	slices.SortStableFunc(records, func(a, b T) int { return cmp.Compare(l.age(&a), l.age(&b)) })
	for i := range records {
		if i == limit || !budget.reserve(l.size(&records[i])) {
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
func holdList(req *wire.History) historyList[wire.HoldRecord] {
	return historyList[wire.HoldRecord]{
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

// fitHistory truncates reply to the limit of req and to about maxBytes. At least half of the space
// is available for holds.
func fitHistory(reply *wire.HistoryReply, req *wire.History, maxBytes int) {
	limit := pageLimit(req.Limit)
	reply.Coverage = reply.Coverage[max(len(reply.Coverage)-wire.MaxEntries, 0):]
	maxBytes -= len(reply.Coverage) * periodSize
	summaries := historyList[wire.HistorySummary]{
		age:  func(s *wire.HistorySummary) time.Duration { return s.Period.ToAgo },
		size: func(s *wire.HistorySummary) int { return len(s.Name) },
	}
	budget := sizeBudget(maxBytes / 8)
	reply.WaitSummaries = summaries.fit(reply.WaitSummaries, limit, &budget, reply)
	budget += sizeBudget(maxBytes / 8)
	reply.Summaries = summaries.fit(reply.Summaries, limit, &budget, reply)
	budget += sizeBudget(maxBytes / 4)
	reply.FailedWaits = historyList[wire.FailedWait]{
		age:  func(w *wire.FailedWait) time.Duration { return w.Period.ToAgo },
		size: func(w *wire.FailedWait) int { return len(w.Name) + len(w.Metadata) + len(w.Account) },
	}.fit(reply.FailedWaits, limit, &budget, reply)
	budget += sizeBudget(maxBytes / 2)
	reply.Holds = holdList(req).fit(reply.Holds, limit, &budget, reply)
}

// minHistorySize returns a lower bound for the encoded size of reply.
func minHistorySize(reply *wire.HistoryReply) (n int) {
	for i := range reply.Holds {
		n += len(reply.Holds[i].Name) + len(reply.Holds[i].Metadata)
	}
	for i := range reply.FailedWaits {
		n += len(reply.FailedWaits[i].Name) + len(reply.FailedWaits[i].Metadata)
	}
	return n
}
