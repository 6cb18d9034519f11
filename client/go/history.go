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

// History lists the recent holds of a lock.
type History struct {
	Name string

	// Since is the start of the period that the history covers. Every hold that ended after this
	// time is included.
	Since time.Time

	// Holds lists the holds in the order in which they were granted.
	Holds []HoldRecord

	// Silent lists the names of the nodes that did not respond. Those nodes may have records of
	// holds that are missing from Holds.
	Silent []string
}

// A HoldRecord is one hold in a [History]. Its times are converted to the local clock.
type HoldRecord struct {
	Person
	Token   uint64
	Session SessionID // zero for a lease
	Mode    Mode
	Began   time.Time // time of the grant
	Ended   time.Time // end time; zero if the hold has not ended
	How     EndReason // reason the hold ended
}

// History returns the recent holds of the named lock. Each node keeps its history in memory and
// loses it on restart, so History queries all nodes and merges their responses. It returns
// [ErrUnsupported] if the nodes are too old to keep a history.
func (c *Client) History(ctx context.Context, name string) (History, error) {
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return History{}, err
	}
	trace := encodeTrace(ctx)
	request := func(id uint64) wire.Message { return &wire.History{ID: id, Trace: trace, Name: name} }
	responses, errs := make([]historyResponse, len(nodes)+1), make([]error, len(nodes)+1)
	var wg sync.WaitGroup
	for i := range responses {
		wg.Go(func() {
			var m wire.Message
			// Also use the existing connection, in case the advertised addresses are unreachable.
			if i == len(nodes) {
				m, errs[i] = c.invoke(ctx, &rpc{op: opHistory, name: name, request: request})
			} else {
				m, errs[i] = c.invokeNode(ctx, opHistory, nodes[i].Address, request)
			}
			r, ok := m.(*wire.HistoryReply)
			if errs[i] == nil && !ok {
				errs[i] = unexpectedResponse(m, opHistory, name)
			}
			responses[i] = historyResponse{r, time.Now()}
		})
	}
	wg.Wait()
	responses = slices.DeleteFunc(responses, func(resp historyResponse) bool { return resp.reply == nil })
	if len(responses) == 0 {
		return History{}, errs[len(nodes)]
	}
	h := History{Name: name}
	for i, n := range nodes {
		if errs[i] != nil {
			h.Silent = append(h.Silent, n.Name)
		}
	}
	h.merge(responses)
	return h, nil
}

// A historyResponse is one node's reply and the time at which it was received.
type historyResponse struct {
	reply      *wire.HistoryReply
	receivedAt time.Time
}

// merge combines the responses of several nodes. It starts with the response that covers the
// longest period. That node may lag behind, so merge adds any holds and end times that only the
// other nodes reported.
func (h *History) merge(responses []historyResponse) {
	slices.SortStableFunc(responses,
		func(a, b historyResponse) int { return cmp.Compare(b.reply.Window, a.reply.Window) })
	h.Since = responses[0].receivedAt.Add(-responses[0].reply.Window)
	indexByToken := make(map[uint64]int)
	for _, resp := range responses {
		for _, p := range resp.reply.Holds {
			hold := HoldRecord{
				Person:  decodePerson(p.Metadata),
				Token:   p.Token,
				Session: SessionID(p.Session.Public()),
				Mode:    p.Mode,
				Began:   resp.receivedAt.Add(-p.StartedAgo),
				How:     p.EndReason,
			}
			if p.EndReason != EndUnknown {
				hold.Ended = resp.receivedAt.Add(-p.EndedAgo)
			}
			i, ok := indexByToken[p.Token]
			switch {
			case !ok:
				indexByToken[p.Token] = len(h.Holds)
				h.Holds = append(h.Holds, hold)
			case h.Holds[i].How == EndUnknown: // no end has been recorded for this hold yet
				h.Holds[i] = hold
			}
		}
	}
	slices.SortFunc(h.Holds, func(a, b HoldRecord) int { return cmp.Compare(a.Token, b.Token) })
}

// Top lists the most contended locks, as recorded by one node.
type Top struct {
	// Window is the period that the statistics cover. It is five minutes, or less if the node
	// started more recently.
	Window time.Duration

	// Locks is sorted by total wait time, highest first.
	Locks []Contention
}

// Contention contains the wait statistics of one lock.
type Contention struct {
	Name    string
	Waited  time.Duration // total wait time, including requests that are still queued
	Longest time.Duration // longest wait of a single request
	Granted int           // number of grants
	Waiting int           // current number of waiters
	Held    int           // current number of holders
	Holder  Person        // first current holder
	HeldFor time.Duration // how long Holder has held the lock
}

// Top returns the locks with the highest total wait time in the last five minutes. It returns at
// most limit locks. The limit is clamped to the range 1 to 1000.
func (c *Client) Top(ctx context.Context, limit int) (Top, error) {
	trace := encodeTrace(ctx)
	m, err := c.invoke(ctx, &rpc{op: opTop, request: func(id uint64) wire.Message {
		return &wire.Top{ID: id, Trace: trace, Limit: uint64(min(max(limit, 1), wire.MaxEntries))}
	}})
	if err != nil {
		return Top{}, err
	}
	r, ok := m.(*wire.TopReply)
	if !ok {
		return Top{}, unexpectedResponse(m, opTop, "")
	}
	top := Top{Window: r.Window}
	for _, l := range r.Locks {
		top.Locks = append(top.Locks, Contention{
			Name:    l.Name,
			Waited:  l.TotalWait,
			Longest: l.LongestWait,
			Granted: int(l.GrantCount),
			Waiting: int(l.WaiterCount),
			Held:    int(l.HolderCount),
			Holder:  decodePerson(l.Metadata),
			HeldFor: l.HeldFor,
		})
	}
	return top, nil
}
