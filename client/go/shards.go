package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/client/go/internal/work"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// ErrMoved is the cause with which [Client.RunShards] cancels the context of a shard that moves to
// another member, or whose pool has changed.
var ErrMoved = errors.New("the shard is moving")

const opShards = "run shards of"

// memberRequests is the number of requests that a member keeps queued. It limits the shards that
// move to the member at a time.
const memberRequests = 8

// RunShards joins the named pool, and calls fn in a new goroutine for each item that the cluster
// assigns to this member. The cluster gives each item to one member, and keeps their numbers of
// shards even. [Lock.Item] names the shard, and [Lock.Token] fences its writes.
//
// The context of fn is canceled when the shard moves or is lost, and fn must then return promptly.
// A moving shard stays held until fn has returned. If fn returns by itself, the shard starts again
// after a short delay. If it returns an error, RunShards logs that, and another member gets the
// shard.
//
// RunShards joins again after a lost session. It returns nil if ctx is canceled or
// [Client.Shutdown] is called, and [ErrNoPool] if the pool does not exist or is deleted. In every
// case it first waits until all calls of fn have returned.
//
// The option [Value] publishes a value, such as an address, with the membership and each shard.
// [InSession], [LockDelay], [AtMost], [OnBreak] and [StopOnBreak] also apply.
func (c *Client) RunShards(
	ctx context.Context, pool string, fn func(context.Context, *Lock) error, opts ...Option,
) error {
	shard := &acquireRequest{op: opShards, hasFunction: true}
	if err := shard.init(c, []string{pool}, wire.Forever, opts); err != nil {
		return err
	}
	wasShutDown := c.wasShutDown()
	for attempt := 0; ; attempt++ {
		start := time.Now()
		err := c.runMember(ctx, shard, fn)
		switch {
		case errors.Is(ctx.Err(), context.Canceled) || (!wasShutDown && c.wasShutDown()):
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.Is(err, ErrInvalid) || errors.Is(err, ErrClosed):
			return err
		case time.Since(start) >= stableLeadershipAge:
			attempt = 0
		}
		c.pauseCampaign(ctx, attempt)
	}
}

// A member is one membership of a pool. It ends with its hold.
type member struct {
	c     *Client
	hold  *Lock
	shard *acquireRequest // template of the member's requests
	fn    func(context.Context, *Lock) error
	stop  context.CancelCauseFunc // ends the requests and the shards
	tasks sync.WaitGroup

	mu sync.Mutex // guards moves
	// moves has a function for each running shard, which stops it. A move can arrive before the grant
	// of its shard, and is then stored as nil.
	moves map[uint64]context.CancelCauseFunc
}

// runMember joins a pool and runs its shards. It returns the reason that the membership ended, after
// all shards have stopped.
func (c *Client) runMember(ctx context.Context, shard *acquireRequest, fn func(context.Context, *Lock) error) error {
	join := &acquireRequest{op: opShards, hasFunction: true, session: shard.session}
	StopOnBreak()(join)
	join.msg = wire.Acquire{Names: shard.msg.Names, Mode: ModeShared, Wait: wire.Forever, Value: shard.msg.Value}
	hold, err := c.lock(ctx, join.forPool(locktypes.Options{Join: true}))
	if err != nil {
		return err
	}
	shards, stop := context.WithCancelCause(ctx)
	m := &member{
		c: c, hold: hold, shard: shard.forPool(locktypes.Options{Member: hold.token}), fn: fn, stop: stop,
		moves: make(map[uint64]context.CancelCauseFunc),
	}
	err = c.runLocked(ctx, hold, func(ctx context.Context) error {
		for range memberRequests {
			m.tasks.Go(func() { m.request(shards) })
		}
		select {
		case <-ctx.Done():
			stop(context.Cause(ctx))
		case <-shards.Done():
		}
		return nil
	})
	stop(err)
	m.tasks.Wait()
	return context.Cause(shards)
}

// forPool returns a copy of req with the given options for a pool.
func (req *acquireRequest) forPool(o locktypes.Options) *acquireRequest {
	clone := *req
	clone.pool, clone.msg.Options = &poolRequest{options: o}, slices.Collect(o.All)
	return &clone
}

// request follows the cluster's instructions until ctx ends. Each one starts or moves a shard.
func (m *member) request(ctx context.Context) {
	for failures := 0; ctx.Err() == nil; {
		r := m.c.acquire(ctx, new(*m.shard))
		switch isFinal := errors.Is(r.err, ErrInvalid) && !errors.Is(r.err, ErrForbidden); {
		case r.lock != nil:
			failures = 0
			m.tasks.Go(func() { m.run(ctx, r.lock) })
		case r.err == nil:
			m.move(r.outcome.Token)
		case isFinal || errors.Is(r.err, ErrLockLost) || errors.Is(r.err, ErrClosed) || ctx.Err() != nil:
			m.stop(r.err)
		default: // A quota or a full cluster is no reason to stop the running shards.
			m.c.log.warnRarely("failed to request a shard; retrying", "error", r.err)
			backoff(ctx, failures, campaignBackoff, maxCampaignBackoff)
			failures++
		}
	}
}

// move stops the shard with the given token. No shard has the token 0.
func (m *member) move(token uint64) {
	m.mu.Lock()
	stop := m.moves[token]
	m.moves[token] = nil
	m.mu.Unlock()
	if stop != nil {
		stop(ErrMoved)
	}
}

// register records the function that stops a shard. It returns false if the shard has already moved.
func (m *member) register(token uint64, stop context.CancelCauseFunc) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, hasMoved := m.moves[token]
	m.moves[token] = stop
	return !hasMoved
}

func (m *member) unregister(token uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.moves, token)
}

// run calls the application's function for one shard, and then releases the shard.
func (m *member) run(shards context.Context, l *Lock) {
	defer m.unregister(l.token)
	// The function observes a loss through its context, and an unconfirmed release is logged.
	_ = m.c.runLocked(shards, l, func(held context.Context) error {
		defer func() {
			if shards.Err() != nil {
				m.hold.unlock() // Leave first, so that the shard does not return to this member.
			}
		}()
		ctx, stop := context.WithCancelCause(held)
		defer stop(nil)
		if !m.register(l.token, stop) || held.Err() != nil {
			l.discard()
			return nil
		}
		err := m.fn(&holdContext{Context: ctx, hold: held}, l)
		if err != nil && !isInterruption(err) && !work.IsCancellation(ctx, err) {
			m.c.log.warn("the function of a shard failed", "lock", l.Name(), "error", err)
		}
		return err
	})
}
