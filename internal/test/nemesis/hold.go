package nemesis

import (
	"context"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/checker"
)

// requestTimeout limits the wait for a release, renewal, takeover or proclamation. The client
// library continues a release in the background.
const requestTimeout = 3 * time.Second

// acquireFunc has the signature of Client.Lock.
type acquireFunc func(ctx context.Context, name string, opts ...client.Option) (*client.Lock, error)

// hold is a lock or lease that an actor has acquired.
type hold struct {
	checker.Hold
	keys         []string
	token, floor uint64
	ctx          context.Context //nolint:containedctx // canceled when the hold ends
	leased       bool
	unlock       func(context.Context) error
}

func (h *hold) operation(k checker.Kind) checker.Operation {
	return checker.Operation{Kind: k, Keys: h.keys, Token: h.token, Lease: h.leased}
}

// acquire requests a lock and records the operation.
func (a *actor) acquire(
	ctx context.Context,
	op checker.Operation,
	acquire acquireFunc,
	opts ...client.Option,
) (*hold, error) {
	op.Kind = checker.Acquire
	pending := a.recorder.Begin(op)
	l, err := acquire(ctx, op.Keys[0], opts...)
	if err != nil {
		pending.Done(err)
		return nil, err
	}
	h := &hold{Hold: l, keys: op.Keys, token: l.Token(), floor: l.Floor(), ctx: l.Context(), unlock: l.Unlock}
	a.recordGrant(pending, h)
	return h, nil
}

// recordGrant records a grant. The clocks cannot jump during the call.
func (a *actor) recordGrant(pending *checker.Pending, h *hold) {
	a.clockMu.RLock()
	defer a.clockMu.RUnlock()
	a.holds.Store(h, nil)
	pending.Granted(h, nil)
}

// recordValidity records the current validity deadline of a hold.
func (a *actor) recordValidity(h *hold) {
	a.clockMu.RLock()
	defer a.clockMu.RUnlock()
	if h.ctx.Err() == nil {
		a.recorder.NoteHeld(h, h.keys...)
	}
}

// holdFor keeps a hold for d or until it is lost.
func (a *actor) holdFor(ctx context.Context, h *hold, d time.Duration) {
	const step = 300 * time.Millisecond
	for d > 0 && ctx.Err() == nil && h.ctx.Err() == nil {
		sleep(h.ctx, min(d, step))
		d -= step
		a.recordValidity(h)
	}
	if h.ctx.Err() != nil {
		a.recorder.Note(h.operation(checker.Lost))
	}
}

// release releases a hold and records the operation.
func (a *actor) release(ctx context.Context, h *hold) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	defer a.holds.Delete(h)
	pending := a.recorder.Begin(h.operation(checker.Release))
	err := h.unlock(ctx)
	pending.Done(err)
	return err
}
