package client

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/impersonate"
)

// An Obstacle is the reason a request cannot be granted immediately. See [Client.Explain].
//
// The values are [ObstacleUnknown], [ObstacleNone], [ObstacleRestore], [ObstacleKind],
// [ObstacleHeld], [ObstacleDelay] and [ObstacleQueue].
type Obstacle = locktypes.Obstacle

// Obstacles to a grant.
const (
	// ObstacleUnknown means that the node has reported no obstacle.
	ObstacleUnknown = locktypes.ObstacleUnknown

	// ObstacleNone means that the request would be granted immediately.
	ObstacleNone = locktypes.NoObstacle

	// ObstacleRestore means that the cluster was restored and does not grant locks yet.
	ObstacleRestore = locktypes.Embargoed

	// ObstacleKind means that the name is in use as a different kind of lock or with a different
	// number of slots.
	ObstacleKind = locktypes.KindMismatch

	// ObstacleHeld means that the request conflicts with the current holders.
	ObstacleHeld = locktypes.HeldByOthers

	// ObstacleDelay means that the previous hold expired and its [LockDelay] has not elapsed.
	ObstacleDelay = locktypes.LockDelay

	// ObstacleQueue means that other requests are ahead in the queue.
	ObstacleQueue = locktypes.WaitersAhead
)

// An Explanation describes why a request would have to wait, and for how long.
type Explanation struct {
	Obstacle Obstacle

	// Left is the maximum time remaining until the obstacle clears, or 0 if it is unknown.
	Left time.Duration

	// Elsewhere lists the names of the other locks that the first queued request is also waiting
	// for. It is set only for [ObstacleQueue].
	Elsewhere []string

	// Lock is the state of the lock at the time of the explanation. If the lock is not in use, only
	// its Name, Index and Age are set.
	Lock LockInfo

	// Ahead is the number of requests ahead in the queue.
	Ahead int

	// Expected is the estimated wait time, based on the durations of recent holds. It is 0 if there
	// is no estimate.
	Expected time.Duration

	// Holds is the number of recent holds on which Expected is based, or 0 if there are too few for
	// an estimate. If Holds is positive and Expected is 0, the current hold has already lasted
	// longer than all of the recent holds.
	Holds int

	// TypicalHold is the median duration of the lock's recent holds, or 0 if none is recorded.
	// It excludes the time for which a hold remained after its holder had stopped.
	// TypicalHoldSamples is the number of those holds.
	TypicalHold        time.Duration
	TypicalHoldSamples int
}

const opExplain = "explain"

// Explain reports why a request for the named lock with the given options would have to wait.
// It does not request the lock. With [InSession], it describes that session's queued request, if
// there is one. The result includes the [Liveness] of each holder and waiter.
func (c *Client) Explain(ctx context.Context, name string, opts ...Option) (Explanation, error) {
	return c.explain(ctx, name, false, opts)
}

// ExplainStale is like [Client.Explain], but uses a [Stale] read, so it also works without a
// leader.
func (c *Client) ExplainStale(ctx context.Context, name string, opts ...Option) (Explanation, error) {
	return c.explain(ctx, name, true, opts)
}

func (c *Client) explain(ctx context.Context, name string, stale bool, opts []Option) (Explanation, error) {
	req := &acquireRequest{op: opExplain, msg: wire.Acquire{Names: []string{name}, Mode: ModeExclusive}}
	for _, o := range opts {
		o(req)
	}
	if err := req.validate(c, opts); err != nil {
		return Explanation{}, &Error{Code: uint16(wire.Invalid), Op: opExplain, Name: name, Known: true, Err: err}
	}
	trace, sessionRef := encodeTrace(ctx), wire.Ref{}
	if req.session != nil {
		sessionRef.ID = wire.ID(req.session.ID())
	}
	m, err := c.invoke(ctx, &rpc{op: opExplain, name: name, request: func(id uint64) wire.Message {
		return &wire.Get{
			ID:           id,
			Trace:        trace,
			Stale:        stale,
			Name:         name,
			MaxEntries:   uint64(cmp.Or(impersonate.EntryLimit(ctx), newReadOptions(nil).limit)),
			Mode:         req.msg.Mode,
			Limit:        uint32(req.slotLimit),
			Session:      sessionRef,
			WithLiveness: true,
		}
	}})
	if err != nil {
		return Explanation{}, err
	}
	r, ok := m.(*wire.LockReply)
	if !ok {
		return Explanation{}, unexpectedResponse(m, opExplain, name)
	}
	explanation := Explanation{
		Obstacle:  r.Explanation.Obstacle,
		Elsewhere: r.Explanation.Elsewhere,
		Lock:      LockInfo{Name: name, Index: r.Index, Age: r.Age},
		Ahead:     int(r.Forecast.WaitersAhead),
		Expected:  r.Forecast.Wait,
		Holds:     int(r.Forecast.Samples),

		TypicalHold:        r.Forecast.TypicalHold,
		TypicalHoldSamples: int(r.Forecast.TypicalHoldSamples),
	}
	if r.Found {
		explanation.Lock = newLockInfo(r)
	}
	inSession := func(w Waiter) bool { return w.Session == req.session.ID() }
	if req.session == nil {
		explanation.Ahead = explanation.Lock.Waiting
	} else if i := slices.IndexFunc(explanation.Lock.Waiters, inSession); i >= 0 {
		explanation.Ahead = i // also works with nodes that do not report the position
	}
	if r.Explanation.Until != 0 {
		explanation.Left = max(r.Explanation.Until-r.Clock, 0)
	}
	return explanation, nil
}
