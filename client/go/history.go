package client

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	opHistory = "get history"
	opTop     = "get top"
)

// History is who has held a lock.
type History struct {
	Name   string
	Since  time.Time  // every hold that has ended since then is told
	Holds  []PastHold // in the order in which they began
	Silent []string   // nodes that did not answer: they may know of earlier holds
}

// PastHold is a hold with its times, by the clock of this machine.
type PastHold struct {
	Person
	Token   uint64
	Session SessionID // zero for a lease
	Mode    Mode
	Began   time.Time
	Ended   time.Time // zero: it has not ended
	How     How       // it ended
}

// History returns who has held a lock lately. Each node remembers the last holds of a lock since it started, so all are asked, and what any of them
// knows is told. ErrUnsupported: they run a release that remembers none.
func (c *Client) History(ctx context.Context, name string) (History, error) {
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return History{}, err
	}
	trace := traceOf(ctx)
	request := func(id uint64) wire.Message { return &wire.History{ID: id, Trace: trace, Name: name} }
	answers, errs := make([]answeredHistory, len(nodes)+1), make([]error, len(nodes)+1)
	var asking sync.WaitGroup
	for i := range answers {
		asking.Go(func() {
			var m wire.Message
			if i == len(nodes) { // the one that is connected, which may not be reached at the address that it tells
				m, errs[i] = c.ask(ctx, &query{op: opHistory, name: name, request: request})
			} else {
				m, errs[i] = c.askNode(ctx, opHistory, nodes[i].Address, request)
			}
			r, ok := m.(*wire.HistoryReply)
			if errs[i] == nil && !ok {
				errs[i] = unexpected(m, opHistory, name)
			}
			answers[i] = answeredHistory{r, time.Now()}
		})
	}
	asking.Wait()
	answers = slices.DeleteFunc(answers, func(a answeredHistory) bool { return a.reply == nil })
	if len(answers) == 0 {
		return History{}, errs[len(nodes)]
	}
	h := History{Name: name}
	for i, n := range nodes {
		if errs[i] != nil {
			h.Silent = append(h.Silent, n.Name)
		}
	}
	h.merge(answers)
	return h, nil
}

// answeredHistory is what a node has told, and when.
type answeredHistory struct {
	reply *wire.HistoryReply
	at    time.Time
}

// merge takes the hold from who remembers longest, and from the others what he does not know: one may be behind the others.
func (h *History) merge(answers []answeredHistory) {
	slices.SortStableFunc(answers, func(a, b answeredHistory) int { return cmp.Compare(b.reply.Reach, a.reply.Reach) })
	h.Since = answers[0].at.Add(-answers[0].reply.Reach)
	known := make(map[uint64]int)
	for _, a := range answers {
		for _, p := range a.reply.Holds {
			hold := PastHold{
				Person: person(p.Metadata), Token: p.Token, Session: SessionID(p.Life.Public()), Mode: p.Mode, Began: a.at.Add(-p.Began), How: p.Ended,
			}
			if p.Ended != HowUnknown {
				hold.Ended = a.at.Add(-p.Over)
			}
			i, ok := known[p.Token]
			switch {
			case !ok:
				known[p.Token] = len(h.Holds)
				h.Holds = append(h.Holds, hold)
			case h.Holds[i].How == HowUnknown:
				h.Holds[i] = hold
			}
		}
	}
	slices.SortFunc(h.Holds, func(a, b PastHold) int { return cmp.Compare(a.Token, b.Token) })
}

// Top is what waiting for locks has cost lately, as one node has seen it.
type Top struct {
	Window time.Duration // how long that is: five minutes, or less if the node has started since
	Locks  []Contention  // the one that cost most first
}

// Contention is what waiting for a lock has cost.
type Contention struct {
	Name    string
	Waited  time.Duration // by all requests together, also by those that still wait
	Longest time.Duration // by one of them
	Granted int           // how often the lock was granted
	Waiting int           // now
	Held    int           // by how many, now
	Holder  Person        // the first of them
	HeldFor time.Duration // by him
}

// Top returns the locks that cost the most waiting in the last minutes, at most so many, up to 1000.
func (c *Client) Top(ctx context.Context, most int) (Top, error) {
	trace := traceOf(ctx)
	m, err := c.ask(ctx, &query{op: opTop, request: func(id uint64) wire.Message {
		return &wire.Top{ID: id, Trace: trace, Most: uint64(min(max(most, 1), wire.MostMax))}
	}})
	if err != nil {
		return Top{}, err
	}
	r, ok := m.(*wire.TopReply)
	if !ok {
		return Top{}, unexpected(m, opTop, "")
	}
	top := Top{Window: r.Window}
	for _, l := range r.Locks {
		top.Locks = append(top.Locks, Contention{
			Name: l.Name, Waited: l.Waited, Longest: l.Longest, Granted: int(l.Granted), Waiting: int(l.Queue), Held: int(l.Held),
			Holder: person(l.Metadata), HeldFor: l.Since,
		})
	}
	return top, nil
}
