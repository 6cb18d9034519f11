package client

import (
	"context"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// Obstacle is what keeps a request from being granted. Its String is a word.
type Obstacle = locktypes.Obstacle

// The obstacles.
const (
	ObstacleUnknown = locktypes.NothingTold   // the node runs a release that does not tell
	ObstacleNone    = locktypes.NoObstacle    // it would be granted now
	ObstacleRestore = locktypes.NoGrants      // the cluster was restored, and grants nothing yet
	ObstacleKind    = locktypes.OtherKind     // the name is in use as a plain lock, or with another number of slots
	ObstacleHeld    = locktypes.HeldByOthers  // see Lock.Holders
	ObstacleDelay   = locktypes.DelayedByLoss // the lock-delay of a hold that was lost
	ObstacleQueue   = locktypes.OthersFirst   // requests that came before; see Lock.Waiters
)

// Why tells what keeps a request from being granted.
type Why struct {
	Obstacle  Obstacle
	Left      time.Duration // until it ends at the latest; 0: not known
	Elsewhere []string      // of ObstacleQueue: other names that the first in the queue waits for
	Lock      LockInfo      // as of the same moment; its name alone if nobody uses it

	Ahead    int           // requests that stand before it in the queue
	Expected time.Duration // how long it will wait, if holds take as long as lately; 0: nobody can tell
	Holds    int           // how many there were lately, if enough. With Expected 0: the lock is held for longer than any of them took
}

const opWhy = "ask why"

// Why asks what would keep a request with these options from being granted now. It asks for nothing itself. With InSession, a request of that
// session that waits already is the one that is meant.
func (c *Client) Why(ctx context.Context, name string, opts ...Option) (Why, error) {
	d := &demand{op: opWhy, ask: wire.Acquire{Names: []string{name}, Mode: ModeExclusive}}
	for _, o := range opts {
		o(d)
	}
	if err := d.check(c); err != nil {
		return Why{}, &Error{Code: uint16(wire.Invalid), Op: opWhy, Name: name, Known: true, Err: err}
	}
	trace, life := traceOf(ctx), wire.Life{}
	if d.session != nil {
		life.ID = wire.ID(d.session.ID())
	}
	m, err := c.ask(ctx, &query{op: opWhy, name: name, request: func(id uint64) wire.Message {
		return &wire.Get{ID: id, Trace: trace, Name: name, Most: uint64(readingOf(nil).most), Mode: d.ask.Mode, Limit: uint32(d.slots), Life: life}
	}})
	if err != nil {
		return Why{}, err
	}
	r, ok := m.(*wire.LockReply)
	if !ok {
		return Why{}, unexpected(m, opWhy, name)
	}
	w := Why{
		Obstacle: r.Why.Obstacle, Elsewhere: r.Why.Elsewhere, Lock: LockInfo{Name: name, Index: r.Index},
		Ahead: int(r.Forecast.Ahead), Expected: r.Forecast.Wait, Holds: int(r.Forecast.Holds),
	}
	if r.Found {
		w.Lock = lockInfo(r)
	}
	if d.session == nil {
		w.Ahead = w.Lock.Waiting
	} else if i := slices.IndexFunc(w.Lock.Waiters, func(o Waiter) bool { return o.Session == d.session.ID() }); i >= 0 {
		w.Ahead = i // also if the node runs a release that does not tell
	}
	if r.Why.Until != 0 {
		w.Left = max(r.Why.Until-r.Clock, 0)
	}
	return w, nil
}
