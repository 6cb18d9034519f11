package nemesis

import (
	"context"
	"fmt"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/checker"
)

// leaseTTL is the TTL of the leases that jobs acquire.
const leaseTTL = time.Second

// useLease acquires a lease, sometimes renews it or takes it over, and then releases it or lets it
// expire.
func (a *actor) useLease(ctx context.Context) {
	op := checker.Operation{
		Kind:  checker.Acquire,
		Keys:  []string{a.randomKey("lease")},
		Mode:  checker.Exclusive,
		Lease: true,
	}
	waitCtx, cancel := context.WithTimeout(ctx, a.randomTimeout())
	defer cancel()
	pending := a.recorder.Begin(op)
	l, err := a.client.AcquireLease(waitCtx, op.Keys[0], leaseTTL)
	if err != nil {
		pending.Done(err)
		return
	}
	h := a.recordLease(pending, l, op.Keys)
	a.holdFor(ctx, h, a.randomHoldTime())
	if a.rng.IntN(3) == 0 {
		a.renew(ctx, l, h)
		a.holdFor(ctx, h, a.randomHoldTime())
	}
	if a.rng.IntN(3) == 0 {
		h = a.takeOver(ctx, l, h)
		if h == nil {
			return
		}
		a.holdFor(ctx, h, a.randomHoldTime())
	}
	if a.rng.IntN(8) > 0 {
		_ = a.release(ctx, h) // the recorded history includes the error
		return
	}
	a.holdFor(ctx, h, 2*leaseTTL)
	a.holds.Delete(h)
}

// recordLease records the grant of a lease and returns its hold.
func (a *actor) recordLease(pending *checker.Pending, l *client.Lease, keys []string) *hold {
	h := &hold{
		Hold:    l,
		keys:    keys,
		token:   l.Token(),
		floor:   l.Floor(),
		ctx:     l.Context(),
		isLease: true,
		unlock:  l.Release,
	}
	a.recordGrant(pending, h)
	return h
}

func (a *actor) renew(ctx context.Context, l *client.Lease, h *hold) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	pending := a.recorder.Begin(h.operation(checker.Renew))
	err := l.Renew(ctx, leaseTTL)
	pending.Done(err)
	if err == nil {
		a.recordValidity(h)
	}
}

// takeOver takes over a lease as a successor process would. It returns nil if the request failed or
// its outcome is unknown.
func (a *actor) takeOver(ctx context.Context, l *client.Lease, h *hold) *hold {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	defer a.holds.Delete(h)
	pending := a.recorder.Begin(checker.Operation{
		Kind: checker.HandOver, Keys: h.keys, Mode: checker.Exclusive, Lease: true, Previous: h.token,
	})
	next, err := l.TakeOver(ctx, leaseTTL)
	if err != nil {
		pending.Done(err)
		return nil
	}
	return a.recordLease(pending, next, h.keys)
}

// runElection campaigns, sometimes proclaims a value, and resigns.
func (a *actor) runElection(ctx context.Context) {
	key := a.randomKey("election")
	waitCtx, cancel := context.WithTimeout(ctx, a.randomTimeout())
	defer cancel()
	var leader *client.Leadership
	h, err := a.acquire(waitCtx, checker.Operation{Keys: []string{key}, Mode: checker.Exclusive},
		func(ctx context.Context, name string, opts ...client.Option) (*client.Lock, error) {
			l, err := a.client.Campaign(ctx, name, []byte("elected"), opts...)
			if err != nil {
				return nil, err
			}
			leader = l
			return l.Lock, nil
		})
	if err != nil {
		return
	}
	a.holdFor(ctx, h, a.randomHoldTime())
	if a.rng.IntN(2) == 0 {
		a.proclaim(ctx, leader, h)
	}
	_ = a.release(ctx, h) // the recorded history includes the error
}

func (a *actor) proclaim(ctx context.Context, l *client.Leadership, h *hold) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	pending := a.recorder.Begin(h.operation(checker.SetValue))
	pending.Done(l.Proclaim(ctx, fmt.Append(nil, "leader in term ", h.token)))
}
