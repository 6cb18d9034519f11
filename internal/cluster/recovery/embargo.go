package recovery

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/storage/nodestore"
)

// requestedEmbargo returns the embargo that the options request. The embargo is the period after
// startup during which no locks are granted, so that the holds of the old cluster can expire.
// The default is the maximum lease TTL, because leases that were acquired after the snapshot may
// have any TTL. Only the operator can determine that a shorter period is safe.
func requestedEmbargo(noWait bool, waitFor time.Duration) time.Duration {
	if noWait {
		return 0
	}
	return cmp.Or(waitFor, locktable.MaxLeaseTTL)
}

// ValidateWait returns an error if waitFor is negative.
func ValidateWait(waitFor time.Duration) error {
	if waitFor < 0 {
		return fmt.Errorf("WaitFor %v is negative", waitFor)
	}
	return nil
}

// resolveEmbargo returns the duration for which the node whose data is in d will grant no locks
// after its first start.
//
// If the restored cluster was itself still in an embargo, previousEmbargo is the time that was
// left. By default the new embargo is at least that long, to protect the holders in the cluster
// before it. An explicit option overrides this.
func resolveEmbargo(
	d nodestore.Store, previousEmbargo time.Duration, noWait bool, waitFor time.Duration, log *slog.Logger,
) (time.Duration, error) {
	embargo := requestedEmbargo(noWait, waitFor)
	if embargo >= previousEmbargo || (!noWait && waitFor == 0) {
		return max(embargo, previousEmbargo), nil
	}
	// The command that the node applies at its first start can extend an embargo but not shorten
	// it. Clear the old embargo now with an extra Incarnate command, which works at every cluster
	// version.
	resetCmd := &locktable.Incarnate{Exact: true, ResetEmbargo: true}
	_, _ = rand.Read(resetCmd.Incarnation[:]) // never fails
	return embargo, withState(d, log, func(state *replica.Replica, store checkpoint.Store) error {
		_, err := state.Bootstrap(store.Head().Config, resetCmd)
		return err
	})
}

// withState loads the checkpoint in d and calls f with the state and its store.
func withState(d nodestore.Store, log *slog.Logger, f func(*replica.Replica, checkpoint.Store) error) (err error) {
	store, err := d.OpenCheckpoint(nodestore.Identity{}, log)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	state, err := replica.Open(replica.Options{Store: store, Logger: log})
	if err != nil {
		return err
	}
	if err := state.Corruption(); err != nil {
		return err
	}
	return f(state, store)
}
