package gateway

import (
	"context"
	"fmt"
	"sync"

	client "github.com/lockd/lockd/client/go"
)

// maxPendingWrites is the number of pending writes of one credential at which acquisitions are
// rejected. Only they can stay pending without a time limit.
const maxPendingWrites = 50_000

// pendingWrites holds the writes that this gateway may still undo or trim. It is safe for
// concurrent use.
type pendingWrites struct {
	mu         sync.Mutex               // guards byRevision
	byRevision map[uint64]chan struct{} // each is nil until a read waits for it
}

func (p *pendingWrites) add(revision uint64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.byRevision) >= maxPendingWrites && kindOf(revision) == byAcquisition {
		return fmt.Errorf("%w: %d changes are waiting for the cluster", client.ErrOverloaded, maxPendingWrites)
	}
	if p.byRevision == nil {
		p.byRevision = make(map[uint64]chan struct{})
	}
	p.byRevision[revision] = nil
	return nil
}

// done returns a channel that is closed when the write is removed, or nil if it is not pending.
func (p *pendingWrites) done(revision uint64) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	done, isPending := p.byRevision[revision]
	if isPending && done == nil {
		done = make(chan struct{})
		p.byRevision[revision] = done
	}
	return done
}

func (p *pendingWrites) remove(revision uint64) {
	p.mu.Lock()
	done := p.byRevision[revision]
	delete(p.byRevision, revision)
	p.mu.Unlock()
	if done != nil {
		close(done)
	}
}

// settle ends the pending write w. If cleanUp is not nil, it first runs that in the background.
func (w *write) settle(ctx context.Context, cleanUp func(context.Context)) {
	if cleanUp == nil {
		w.pending.remove(w.revision)
		return
	}
	w.caller = nil
	w.pool.goCleanUp(ctx, w.backend, func(ctx context.Context) {
		cleanUp(ctx)
		w.pending.remove(w.revision)
	})
}
