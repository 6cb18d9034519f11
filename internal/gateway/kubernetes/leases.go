package kubernetes

import (
	"context"
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// getLease returns the Lease n.
func (h *handler) getLease(ctx context.Context, r *request, n leaseName) (*lease, error) {
	var key gateway.Key
	err := h.gateway.Do(ctx, &r.caller, func(tx *gateway.Txn) (err error) {
		key, err = tx.Get(n.lock())
		// Some electors start to lead as soon as they read a Lease with their name.
		if key.Held && r.origin.matches(recordOf(key, time.Now()).origin) {
			tx.Adopt(n.lock())
		}
		return err
	})
	switch {
	case err != nil:
		return nil, err
	case !key.Held:
		return nil, notFound(n)
	}
	return recordOf(key, time.Now()).lease(n, key.Token), nil
}

// createLease acquires the lock for the holder of l.
func (h *handler) createLease(ctx context.Context, r *request, n leaseName, l *lease) (*lease, error) {
	if l.Metadata.ResourceVersion != "" {
		return nil, badRequest("metadata.resourceVersion must be empty when a Lease is created")
	}
	r.transitions.resume(n, &l.Spec)
	first := newRecord(l, r.origin, time.Now())
	var last *gateway.Txn
	err := h.gateway.Do(ctx, &r.caller, func(tx *gateway.Txn) error {
		last = tx
		return acquire(tx, n, first)
	})
	if err != nil {
		return nil, err
	}
	return first.lease(n, last.Token(n.lock())), nil
}

// acquire stores r as the first record of a new hold.
func acquire(tx *gateway.Txn, n leaseName, r *record) error {
	value, err := r.encode()
	if err != nil {
		return err
	}
	switch key, err := tx.Get(n.lock()); {
	case err != nil:
		return err
	case key.Held:
		return alreadyExists(n)
	case r.Spec.HolderIdentity == "":
		return invalidField(n, "spec.holderIdentity", "is required: in lockd, a Lease exists only while it is held")
	}
	return tx.Put(n.lock(), value, r.Spec.duration())
}

// updateLease renews the Lease n, or releases it if l has no holder.
func (h *handler) updateLease(ctx context.Context, r *request, n leaseName, l *lease) (*lease, error) {
	var key gateway.Key
	var written *record
	err := h.gateway.Do(ctx, &r.caller, func(tx *gateway.Txn) (err error) {
		if key, err = tx.Get(n.lock()); err != nil {
			return err
		}
		if !key.Held {
			return notFound(n)
		}
		written, err = replace(tx, n, key, l, r.origin, l.Spec.duration())
		return err
	})
	if err != nil {
		return nil, err
	}
	return written.lease(n, key.Token), nil
}

// replace writes l to a key that is held, and returns the new record. Unless l releases the key,
// it lasts for at least ttl.
func replace(tx *gateway.Txn, n leaseName, key gateway.Key, l *lease, from origin, ttl time.Duration) (*record, error) {
	now := time.Now()
	current := recordOf(key, now)
	if err := checkUpdate(n, key, current, l, from); err != nil {
		return nil, err
	}
	next := current.next(l, from, now)
	if l.Spec.HolderIdentity == "" {
		return next, tx.Delete(n.lock())
	}
	return next, renew(tx, n, next, ttl)
}

// checkUpdate returns an error unless a client at from may replace the current record with l.
func checkUpdate(n leaseName, key gateway.Key, current *record, l *lease, from origin) error {
	holder, isRelease := current.Spec.HolderIdentity, l.Spec.HolderIdentity == ""
	switch {
	case l.Metadata.ResourceVersion != current.resourceVersion(key.Token):
		return conflict(n, "the object has been modified; get the latest version and try again")

	// A release does not name the holder. A client-go leader that has failed to renew reads the
	// Lease again and releases it, even if it has a new holder by then. The host is the only
	// evidence of the sender. The status is not Conflict, because client-go would retry.
	case isRelease && current.foreign:
		return forbidden(n, "%s; use lockd break to end its hold", whyReadOnly(key, holder))
	case isRelease && !from.matches(current.origin):
		return forbidden(n, "the holder %q last wrote the Lease from %s, so it cannot be released from %s; "+
			"let it expire or use lockd break", holder, current.origin, from)
	case isRelease:
		return nil

	case l.Spec.HolderIdentity != holder:
		return heldBy(n, holder)

	// A failed renewal is the only way to make a leader stop, so renewals fail from the start of
	// the grace period.
	case key.Breaking:
		return conflict(n, "an operator is breaking the hold, so it cannot be renewed")
	}
	return nil
}

func heldBy(n leaseName, holder string) error {
	return conflict(n, "it is held by %q and has not expired", holder)
}

// whyReadOnly explains why Kubernetes clients cannot change a foreign hold.
func whyReadOnly(key gateway.Key, holder string) string {
	if key.Restored {
		return "it predates a restore of the cluster"
	}
	return fmt.Sprintf("the holder %q is not a Kubernetes client", holder)
}

// renew stores r under the key's current token. It never moves the deadline back: the holder may
// still rely on a longer duration, if it missed the response or another client sent the update.
func renew(tx *gateway.Txn, n leaseName, r *record, ttl time.Duration) error {
	value, err := r.encode()
	if err != nil {
		return err
	}
	remaining, err := tx.TTL(n.lock())
	if err != nil {
		return err
	}
	remaining = min(remaining, locktypes.MaxLeaseTTL)
	return tx.Update(n.lock(), value, max(ttl, remaining))
}
