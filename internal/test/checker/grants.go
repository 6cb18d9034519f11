package checker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// observedGrant is a grant as observed by a client.
type observedGrant struct {
	process          string
	keys             []string
	token            uint64
	call, receivedAt int64
	reentrant        bool // may repeat the token of an earlier grant
	detail           fmt.Stringer
}

// grantsFromOperations returns the grants that the client library reported.
func grantsFromOperations(operations []Operation) []observedGrant {
	var grants []observedGrant
	for i := range operations {
		o := &operations[i]
		if o.Outcome == OK && (o.Kind == Acquire || o.Kind == HandOver) {
			grants = append(grants, observedGrant{o.Process, o.Keys, o.Token, o.Call, o.Return, o.Reentrant, o})
		}
	}
	return grants
}

// grantsFromTraffic returns the grants that appear in the recorded frames.
func grantsFromTraffic(t *traffic) []observedGrant {
	var grants []observedGrant
	for _, req := range t.commands {
		var names []string
		switch m := req.message.(type) {
		case *wire.Acquire:
			names = m.Names
		case *wire.TakeLease:
			names = []string{m.Name}
		default:
			continue
		}
		for _, resp := range req.responses {
			if resp.outcome.Code == wire.Granted {
				grants = append(grants, observedGrant{
					process: req.process, keys: names, token: resp.outcome.Token,
					call: req.call, receivedAt: resp.received, detail: exchange{req, resp},
				})
				break
			}
		}
	}
	return grants
}

// checkTokens checks that each token is granted only once and that tokens increase in real time. If
// request B is sent after request A was granted, B must receive a higher token. All locks share one
// token counter.
func checkTokens(grants []observedGrant, r *report) {
	slices.SortStableFunc(grants, func(a, b observedGrant) int {
		return cmp.Or(cmp.Compare(a.token, b.token), cmp.Compare(a.call, b.call))
	})
	// Among the grants with lower tokens than the current one, latest is the grant that was
	// requested last.
	var latest *observedGrant
	for i := range grants {
		c := &grants[i]
		if i > 0 && grants[i-1].token == c.token {
			if first := &grants[i-1]; first.process != c.process || !slices.Equal(first.keys, c.keys) || !c.reentrant {
				r.add("tokens", fmt.Sprintf("token %d was granted twice", c.token), first.detail, c.detail)
			}
			continue
		}
		if latest != nil && c.receivedAt < latest.call {
			r.add("tokens", fmt.Sprintf("token %d was granted before the lower token %d was requested",
				c.token, latest.token),
				c.detail, latest.detail)
		}
		if latest == nil || c.call > latest.call {
			latest = c
		}
	}
}

// checkSingleOutcome checks that all responses to a request, including its retries, report the same
// outcome.
func checkSingleOutcome(t *traffic, rp *replayer, r *report) {
	for _, req := range t.commands {
		var first *response
		for i := range req.responses {
			resp := &req.responses[i]
			switch {
			case !isFinal(resp.outcome.Code), req.seq == 0 && req.kind != wire.TypeOpen:
			case first == nil:
				first = resp
			// The reentrant acquire was undone by a cancel.
			case first.outcome.Code == wire.Reentered && resp.outcome.Code == wire.Cancelled:
			// A delayed duplicate reopened the ID after the first session ended.
			case req.kind == wire.TypeOpen && rp != nil && rp.endedBetween(req.id, first.index, resp.index):
			case first.index != resp.index || first.outcome.Code != resp.outcome.Code ||
				first.outcome.Token != resp.outcome.Token:
				r.add("single outcome", "request has two different outcomes", req, first, resp)
			}
		}
	}
}

// queueEntry describes a granted acquire request for the queue order check.
type queueEntry struct {
	queuedAt int64 // when the client received Queued; forever if it did not
	call     int64
	token    uint64
	detail   exchange
}

// checkQueueOrder checks that waiters are granted locks in FIFO order. If request B is sent after
// request A was reported as queued, B must receive a higher token. A request for several locks is
// exempt and may be overtaken, because it may be blocked on a different lock. So is a request for a
// pool, which serves its members by their shares.
func checkQueueOrder(t *traffic, r *report) {
	requests, waiters := map[string][]queueEntry{}, map[string][]queueEntry{}
	for _, req := range t.commands {
		m, ok := req.message.(*wire.Acquire)
		if !ok || isPoolRequest(m) {
			continue
		}
		p := queueEntry{queuedAt: forever, call: req.call}
		for _, resp := range req.responses {
			switch resp.outcome.Code { //nolint:exhaustive // other codes do not affect the order
			case wire.Queued:
				p.queuedAt = min(p.queuedAt, resp.received)
			case wire.Granted:
				p.token, p.detail = resp.outcome.Token, exchange{req, resp}
			}
		}
		if p.token == 0 {
			continue
		}
		for _, name := range m.Names {
			requests[name] = append(requests[name], p)
		}
		if p.queuedAt < forever && len(m.Names) == 1 {
			waiters[m.Names[0]] = append(waiters[m.Names[0]], p)
		}
	}
	for _, name := range sortedKeys(waiters) {
		slices.SortFunc(waiters[name], func(a, b queueEntry) int { return cmp.Compare(a.queuedAt, b.queuedAt) })
		checkOvertaking(name, waiters[name], requests[name], r)
	}
}

// checkOvertaking reports requests that were granted ahead of a waiter that was already queued when
// they were sent. The waiters must be sorted by queue time and the requests by send time.
func checkOvertaking(name string, waiters, requests []queueEntry, r *report) {
	var highest *queueEntry // the already queued waiter with the highest token
	for i := range requests {
		for len(waiters) > 0 && waiters[0].queuedAt < requests[i].call {
			if highest == nil || waiters[0].token > highest.token {
				highest = &waiters[0]
			}
			waiters = waiters[1:]
		}
		if highest != nil && requests[i].token < highest.token {
			r.add("order", fmt.Sprintf("lock %s: request was granted ahead of an earlier waiter", name),
				highest.detail, requests[i].detail)
		}
	}
}

// checkOperations compares the grants and releases that the client library reported with the log.
func (rp *replayer) checkOperations(operations []Operation) {
	if !rp.isComplete() {
		return // the grants after the point of divergence are unknown
	}
	for i := range operations {
		o := &operations[i]
		if o.Outcome != OK {
			continue
		}
		switch o.Kind { //nolint:exhaustive // other kinds are not compared with the log
		case Acquire, HandOver:
			g, ok := rp.grants[o.Token]
			if !ok {
				g = &grant{} // has no names, so the check below fails
			}
			if (o.Kind == Acquire && !sameNames(g.names, o.Keys)) || !slices.Contains(g.names, o.Keys[0]) {
				rp.report.add("lost", fmt.Sprintf("client was granted token %d for %s, but the log grants it for %q",
					o.Token, strings.Join(o.Keys, ","), g.names), o)
				continue
			}
			if !o.Reentrant {
				rp.points = append(rp.points,
					linearizationPoint{index: g.index, rank: rankEffect, call: o.Call, received: o.Return, detail: o})
			}
		case Shard:
			if g := rp.grants[o.Token]; g == nil || !sameNames(g.names, o.Keys) {
				rp.report.add("lost", fmt.Sprintf("the log does not grant token %d for %s", o.Token, o.Keys[0]), o)
			}
		case Release:
			g, ok := rp.grants[o.Token]
			if !ok || (rp.model.HoldNames(o.Token) != nil && !g.reentered && !rp.model.Retained(o.Token)) {
				rp.report.add("lost", fmt.Sprintf("client released token %d, but the log has no such release", o.Token),
					o)
			}
		}
	}
}

func sameNames(a, b []string) bool {
	return len(a) == len(b) && !slices.ContainsFunc(b, func(name string) bool { return !slices.Contains(a, name) })
}
