package nemesis

import (
	"context"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/checker"
)

// requestTimeout is the timeout of every request other than an acquire. If a release times out, the
// client library keeps retrying it in the background.
const requestTimeout = 3 * time.Second

// acquireFunc has the signature of Client.Lock.
type acquireFunc func(ctx context.Context, name string, opts ...client.Option) (*client.Lock, error)

// hold is a lock or lease that an actor has acquired. It lets jobs treat both kinds alike.
type hold struct {
	checker.Hold
	keys         []string
	token, floor uint64
	ctx          context.Context //nolint:containedctx // canceled when the hold ends
	isLease      bool
	unlock       func(context.Context) error
}

// operation returns a history record of kind k that refers to h.
func (h *hold) operation(k checker.Kind) checker.Operation {
	return checker.Operation{Kind: k, Keys: h.keys, Token: h.token, Lease: h.isLease}
}

// acquire requests a lock by calling acquireLock, and records the request and its result in the
// history.
func (a *actor) acquire(
	ctx context.Context,
	op checker.Operation,
	acquireLock acquireFunc,
	opts ...client.Option,
) (*hold, error) {
	op.Kind = checker.Acquire
	pending := a.recorder.Begin(op)
	l, err := acquireLock(ctx, op.Keys[0], opts...)
	if err != nil {
		pending.Done(err)
		return nil, err
	}
	h := &hold{Hold: l, keys: op.Keys, token: l.Token(), floor: l.Floor(), ctx: l.Context(), unlock: l.Unlock}
	a.recordGrant(pending, h)
	return h, nil
}

// recordGrant records in the history that h was granted. It holds clockMu, so that an injected
// clock jump cannot distort the recorded validity deadline.
func (a *actor) recordGrant(pending *checker.Pending, h *hold) {
	a.clockMu.RLock()
	defer a.clockMu.RUnlock()
	a.holds.Store(h, nil)
	pending.Granted(h, nil)
}

// recordValidity records the current validity deadline of h in the history, unless h has ended.
func (a *actor) recordValidity(h *hold) {
	a.clockMu.RLock()
	defer a.clockMu.RUnlock()
	if h.ctx.Err() == nil {
		a.recorder.NoteHeld(h, h.keys...)
	}
}

// holdFor waits for d, or until h is lost, and periodically records that h is still valid. If h is
// lost, it records the loss.
func (a *actor) holdFor(ctx context.Context, h *hold, d time.Duration) {
	const recordInterval = 300 * time.Millisecond
	for d > 0 && ctx.Err() == nil && h.ctx.Err() == nil {
		sleep(h.ctx, min(d, recordInterval))
		d -= recordInterval
		a.recordValidity(h)
	}
	if h.ctx.Err() != nil {
		a.recorder.Note(h.operation(checker.Lost))
	}
}

// release releases h and records the request and its result in the history.
func (a *actor) release(ctx context.Context, h *hold) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	defer a.holds.Delete(h)
	pending := a.recorder.Begin(h.operation(checker.Release))
	err := h.unlock(ctx)
	pending.Done(err)
	return err
}
