package checker

import (
	"cmp"
	"container/heap"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

// holdInterval is the interval during which a process considered a hold valid.
type holdInterval struct {
	token      uint64
	process    string
	keys       []string
	mode       Mode
	limit      int
	pool       string // empty unless the hold is a shard
	count      int    // count of the pool
	start, end int64
	evidence   []*Operation
}

// checkValidity checks that the validity intervals of conflicting holds never overlap. The
// intervals are derived both from what the client library reported and from confirmed keepalives.
func checkValidity(h *History, t *traffic, skewed []string, r *report) {
	checkIntervals(holdIntervals(h.Operations, sessionDeadlines(t)), skewed, r)
}

func checkIntervals(intervals []*holdInterval, skewed []string, r *report) {
	byKey := map[string][]*holdInterval{}
	intervals = slices.DeleteFunc(intervals, func(iv *holdInterval) bool {
		return slices.Contains(skewed, iv.process) || iv.end <= iv.start
	})
	checkShards(intervals, r)
	for _, iv := range intervals {
		for _, key := range iv.keys {
			byKey[key] = append(byKey[key], iv)
		}
	}
	for _, key := range sortedKeys(byKey) {
		list := byKey[key]
		slices.SortFunc(list, func(a, b *holdInterval) int {
			return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(a.token, b.token))
		})
		checkOverlaps(key, list, r)
	}
}

// sessionDeadlines maps the token of each session hold to the session's final validity deadline,
// computed from the confirmed keepalives in the same way as the client does.
func sessionDeadlines(t *traffic) map[uint64]int64 {
	sessions := map[session.Ref]int64{}
	byToken := map[uint64]int64{}
	for _, req := range t.commands {
		switch m := req.message.(type) {
		case *wire.Open:
			if len(req.responses) > 0 {
				ref := session.Ref{ID: m.Session, Index: req.responses[0].index}
				sessions[ref] = t.sessionDeadline(ref, req.call, req.responses[0].received)
			}
		case *wire.Acquire:
			for _, resp := range req.responses {
				if until, ok := sessions[sessionRef(m.Request.Session)]; ok && m.LeaseTTL == 0 &&
					resp.outcome.Code == wire.Granted {
					byToken[resp.outcome.Token] = until
				}
			}
		}
	}
	return byToken
}

// sessionDeadline returns the final validity deadline of a session. The session's Open request was
// sent at sentAt and confirmed at confirmedAt. The result is 0 if the confirmation arrived too
// late.
func (t *traffic) sessionDeadline(ref session.Ref, sentAt, confirmedAt int64) int64 {
	ttl := t.ttls[ref.ID]
	validFor := int64(ttl/100*99 - min(ttl/10, time.Second))
	until := sentAt + validFor
	if confirmedAt > until {
		return 0
	}
	list := slices.Clone(t.renewals[ref])
	slices.SortFunc(list, func(a, b renewal) int { return cmp.Compare(a.received, b.received) })
	for _, ka := range list {
		// The client ignores confirmations that arrive after the deadline.
		if ka.received > 0 && ka.status == wire.Renewed && ka.received < until {
			until = max(until, ka.sent+validFor)
		}
	}
	return until
}

// holdIntervals returns the validity interval of each token.
func holdIntervals(operations []Operation, deadlines map[uint64]int64) []*holdInterval {
	byToken := map[uint64]*holdInterval{}
	ends := map[uint64]int64{}
	end := func(token uint64, at int64) {
		if prev, ok := ends[token]; !ok || at < prev {
			ends[token] = at
		}
	}
	for i := range operations {
		o := &operations[i]
		switch o.Kind {
		case Release, Lost:
			end(o.Token, o.Call)
		case HandOver:
			end(o.Previous, o.Call)
		case Shard:
			byToken[o.Token] = shardInterval(o, deadlines[o.Token])
		default:
		}
		if o.Outcome != OK || o.Token == 0 {
			continue
		}
		iv := byToken[o.Token]
		switch o.Kind {
		case Acquire, HandOver:
			if iv == nil {
				iv = &holdInterval{
					token:   o.Token,
					process: o.Process,
					keys:    o.Keys,
					mode:    o.Mode,
					limit:   o.Limit,
					start:   o.Return,
					end:     deadlines[o.Token],
				}
				if prev := byToken[o.Previous]; o.Kind == HandOver && prev != nil {
					iv.keys = prev.keys
					iv.mode = prev.mode
					iv.limit = prev.limit
				}
				byToken[o.Token] = iv
			}
		case Renew, Held:
		default:
			continue
		}
		if iv != nil && o.ValidUntil > 0 {
			iv.end = max(iv.end, o.ValidUntil)
			iv.evidence = append(iv.evidence[:min(1, len(iv.evidence))], o) // keep the first and the last
		}
	}
	for token, at := range ends {
		if iv := byToken[token]; iv != nil {
			iv.end = min(iv.end, at)
		}
	}
	return slices.Collect(maps.Values(byToken))
}

// checkOverlaps reports conflicting intervals of one lock. The intervals must be sorted by start
// time.
func checkOverlaps(key string, list []*holdInterval, r *report) {
	// Track the interval that ends last, overall and among the exclusive holds.
	var last, lastExclusive *holdInterval
	var slots intervalHeap
	for _, iv := range list {
		conflict := last
		switch iv.mode {
		case Shared:
			conflict = lastExclusive
		case Slot:
			conflict = lastExclusive
			for len(slots) > 0 && slots[0].end <= iv.start {
				heap.Pop(&slots)
			}
			heap.Push(&slots, iv)
			isExceeded := func(holder *holdInterval) bool { return holder.limit > 0 && len(slots) > holder.limit }
			if i := slices.IndexFunc(slots, isExceeded); i >= 0 {
				r.add("validity", fmt.Sprintf("%d holders share the %d slots of %s at %s",
					len(slots), slots[i].limit, key, formatTime(iv.start)), slots)
			}
		case Exclusive:
		}
		if conflict != nil && conflict.end > iv.start {
			r.add("validity", fmt.Sprintf("conflicting holds on %s at %s", key, formatTime(iv.start)),
				intervalHeap{conflict, iv})
		}
		if last == nil || iv.end > last.end {
			last = iv
		}
		if iv.mode != Shared && iv.mode != Slot && (lastExclusive == nil || iv.end > lastExclusive.end) {
			lastExclusive = iv
		}
	}
}

// intervalHeap is a min-heap of intervals, ordered by end time.
type intervalHeap []*holdInterval

func (h intervalHeap) Len() int           { return len(h) }
func (h intervalHeap) Less(i, j int) bool { return h[i].end < h[j].end }
func (h intervalHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *intervalHeap) Push(x any) {
	added, _ := x.(*holdInterval)
	*h = append(*h, added)
}

func (h *intervalHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

func (h intervalHeap) String() string {
	var lines []string
	for _, iv := range h {
		lines = append(lines, fmt.Sprintf("%s holds token %d (%s) from %s to %s",
			iv.process, iv.token, iv.mode, formatTime(iv.start), formatTime(iv.end)))
		for _, o := range iv.evidence {
			lines = append(lines, "    as of "+o.String())
		}
	}
	return strings.Join(lines, "\n    ")
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
