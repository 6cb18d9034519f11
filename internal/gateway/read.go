package gateway

import (
	"context"
	"errors"
	"fmt"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// readKey is like [client.Client.ReadKey], but also records the leader's clock.
func (b *backend) readKey(
	ctx context.Context, name string, earlier []client.KeyUpdate, opts ...client.ReadOption,
) (client.KeyInfo, *leaderClock, error) {
	info, err := b.client.ReadKey(ctx, name, earlier, opts...)
	if err != nil {
		return info, nil, err
	}
	clock := &leaderClock{term: info.Term, uptime: info.Uptime, received: time.Now()}
	b.clock.Store(clock)
	return info, clock, nil
}

// load returns a new entry for tx, from the cluster or from memory.
func (r *request) load(ctx context.Context, tx *Txn, name string, fromMemory bool) (*entry, error) {
	if r.restriction != nil {
		if err := r.restriction.check("see", r.restriction.See, name); err != nil {
			return nil, err
		}
	}
	if fromMemory {
		return newEntry(name, r.recent.guess(name)), nil
	}
	return r.readEntry(ctx, tx, name)
}

// readEntry reads the state of a lock for tx. It returns errConflict if that state is not
// consistent with the earlier reads of tx.
func (r *request) readEntry(ctx context.Context, tx *Txn, name string) (*entry, error) {
	var opts []client.ReadOption
	if tx.guessing {
		opts = append(opts, client.Stale())
	}
	info, clock, err := r.readKey(ctx, name, tx.states(), opts...)
	switch {
	case errors.Is(err, client.ErrNotHeld):
		return nil, errConflict
	case err != nil:
		return nil, err
	}
	tx.clock = clock
	// A client must not rely on a key that this gateway is about to undo, and the renewal of a
	// Lease must not overtake a trim.
	mustWait := kindOf(info.Revision) == byAcquisition || r.caller.Protocol == Kubernetes
	if done := r.pending.done(info.Revision); mustWait && done != nil {
		select {
		case <-done:
			return nil, errConflict
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: a change of %q is still in progress", client.ErrUnavailable, name)
		}
	}
	return r.toEntry(name, &info), nil
}

// toEntry converts the result of a read, and remembers it for later guesses.
func (r *request) toEntry(name string, info *client.KeyInfo) *entry {
	p := r.caller.Protocol
	key := Key{
		Held: info.InUse, Foreign: info.InUse, Token: info.Token, Holder: info.Identity,
		Breaking: info.Breaking || info.Restored, revision: info.Revision, Restored: info.Restored, Owner: info.Owner,
	}
	// Some electors start to lead as soon as they read a Lease with their name.
	isHidden := info.Restored && p == Kubernetes
	if info.IsKey && info.Program == string(p) && !isHidden {
		key.Foreign, key.Value = false, info.Value
	}
	if p == Redis {
		age := info.Age
		if info.AcquiredAt != 0 { // cluster time omits pauses and elections
			age = max(age, info.Uptime-info.AcquiredAt)
		}
		key.GrantedBy = time.Now().Add(-age)
		if known := r.recent.guess(name); known.Token == key.Token && known.GrantedBy.Before(key.GrantedBy) {
			key.GrantedBy = known.GrantedBy // this response may have been slow
		}
		r.recent.store(name, key)
	}
	e := newEntry(name, key)
	if !key.Foreign {
		// The remaining time may be written back, and KeyExtend changes it without a new revision.
		e.update.Deadline = info.Deadline
	}
	if key.Held {
		// A lease exists until the leader has processed its deadline, so its TTL is never 0.
		e.ttl = max(info.Left, locktypes.MinKeyTTL)
	}
	return e
}
