package gateway

import (
	"context"
	"errors"
	"time"

	client "github.com/lockd/lockd/client/go"
)

// This file serves a cluster at version 6, which has no guards, revisions or reads on the leader.

// versionCheckInterval is the time between attempts to use cluster version 7.
const versionCheckInterval = time.Second

// checkVersion turns the guards off if the cluster is still at version 6. The rejection of a
// ReadKey does not prove that, because a removed 0.3.0 node responds without a quorum. A
// linearizable read first moves the client to a member.
func (r *request) checkVersion(ctx context.Context, name string) error {
	if _, err := r.readUnguarded(ctx, name); err != nil {
		return err
	}
	_, _, err := r.readKey(ctx, name, nil)
	if errors.Is(err, client.ErrUnsupported) {
		r.clock.Store(&leaderClock{received: time.Now()})
		return nil
	}
	return err
}

// readUnguarded reads the state of a lock from any node.
func (r *request) readUnguarded(ctx context.Context, name string) (*entry, error) {
	lock, err := r.client.Get(ctx, name, client.Limit(1))
	switch {
	case errors.Is(err, client.ErrNotFound):
		return r.toEntry(name, &client.KeyInfo{}), nil
	case err != nil:
		return nil, err
	}
	var h client.Holder
	if len(lock.Holders) > 0 {
		h = lock.Holders[0]
	}
	state := client.KeyState{
		InUse: true, Left: h.Left, Deadline: h.KeyDeadline, Age: h.Since, Breaking: h.Broken != nil, Value: h.Value,
	}
	if h.Ended == client.EndUnknown {
		state.Token = h.Token
		state.IsKey = h.IsKey
		state.Restored = h.Restored
	}
	if h.KeyDeadline == Forever || (h.Lease == client.LeaseID{} && h.Left == 0) {
		state.Left = Forever
	}
	return r.toEntry(name, &client.KeyInfo{KeyState: state, Identity: h.Identity, Program: h.Origin.Program}), nil
}

// checkUnguardedReads returns errConflict if a key has changed since tx read it.
func (r *request) checkUnguardedReads(ctx context.Context, tx *Txn) error {
	checks := tx.updates()
	for i := range checks {
		checks[i].Action = client.KeyCheck
		checks[i].TTL = 0
		checks[i].Value = nil
	}
	_, err := r.client.UpdateKeys(ctx, checks...)
	if errors.Is(err, client.ErrNotHeld) {
		return errConflict
	}
	return err
}
