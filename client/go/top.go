package client

import (
	"context"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

const opTop = "get top"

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
			Holder:  decodeDescription(l.Metadata).person(),
			HeldFor: l.HeldFor,
		})
	}
	return top, nil
}
