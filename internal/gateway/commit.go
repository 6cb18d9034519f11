package gateway

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/security/impersonate"
)

const (
	// maxRuns limits how often a transaction runs.
	maxRuns = 50
	// immediateRuns is the number of runs before the first backoff.
	immediateRuns = 3
	// maxCallerLen limits the identity and the host in the metadata of a key.
	maxCallerLen = 256
)

// errConflict ends a run whose keys were not in the state that it used.
var errConflict = errors.New("the keys have changed")

// Do runs f as a transaction: its reads and changes take effect atomically. If f returns an error,
// nothing is changed and Do returns that error.
//
// Do may call f several times, and only the last call is guaranteed to see the actual state.
// Therefore f must have no side effects, other than on tx and on results that it overwrites.
func (g *Gateway) Do(ctx context.Context, c *Caller, f func(tx *Txn) error) error {
	ctx, cancel := context.WithTimeout(ctx, g.timeout)
	defer cancel()
	b, err := g.pool.get(ctx, c.Credential)
	if err != nil {
		return err
	}
	defer g.pool.release(ctx, b)
	for run := range maxRuns {
		if run >= immediateRuns {
			select {
			case <-time.After(rand.N(time.Duration(run) * time.Millisecond)):
			case <-ctx.Done():
				return ErrContended
			}
		}
		err := b.run(ctx, c, run == 0 && c.Protocol == Redis, f)
		if errors.Is(err, ErrUnauthenticated) {
			b.verified.Store(false)
		}
		if !errors.Is(err, errConflict) && !errors.Is(err, errNeedsRead) {
			return err
		}
	}
	return ErrContended
}

// run calls f once and commits its changes.
func (b *backend) run(ctx context.Context, c *Caller, guess bool, f func(tx *Txn) error) error {
	tx := &Txn{caller: c, guessing: guess, load: func(name string) (*entry, error) {
		if guess {
			return newEntry(name, b.recent.guess(name)), nil
		}
		e, err := readEntry(ctx, b.client, c.Protocol, name)
		if err == nil && c.Protocol == Redis {
			b.recent.store(name, e.key)
		}
		return e, err
	}}
	err := f(tx)
	switch {
	case tx.err != nil:
		return tx.err
	case err == nil && tx.hasChanges():
		return b.commit(ctx, tx)
	case guess && len(tx.entries) > 0:
		return errNeedsRead // a read is cheaper than a commit that only confirms the guesses
	case err == nil && len(tx.entries) > 1:
		return b.commit(ctx, tx) // the keys were read at different times
	case len(tx.entries) > 1 && b.hasChanged(ctx, tx):
		return errConflict // err may describe a state that never existed
	}
	return err
}

// hasChanged reports whether a key is known to have changed since tx read it.
func (b *backend) hasChanged(ctx context.Context, tx *Txn) bool {
	checks := make([]client.KeyUpdate, len(tx.entries))
	for i, e := range tx.entries {
		checks[i] = e.update
		checks[i].Action, checks[i].TTL, checks[i].Value = client.KeyCheck, 0, nil
	}
	_, err := b.client.UpdateKeys(ctx, checks...)
	return errors.Is(err, client.ErrNotHeld)
}

// commit applies the changes of tx if all of its keys are still in the state that it used.
func (b *backend) commit(ctx context.Context, tx *Txn) error {
	updates := make([]client.KeyUpdate, len(tx.entries))
	for i, e := range tx.entries {
		updates[i] = e.update
	}
	c := tx.caller
	ctx = impersonate.NewContext(ctx, impersonate.Principal{
		Identity: locktypes.FitText(c.Identity, maxCallerLen),
		Host:     locktypes.FitText(c.Host, maxCallerLen),
		Program:  string(c.Protocol),
	})
	token, err := b.client.UpdateKeys(ctx, updates...)
	if e, ok := errors.AsType[*client.Error](err); ok && !e.Known && tx.hasChanges() {
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, e.Err)
	}
	switch {
	case errors.Is(err, client.ErrNotHeld):
		return errConflict
	case err != nil:
		return err
	}
	for _, e := range tx.entries {
		if e.update.Action == client.KeyPut {
			e.key.Token = token
			token++
		}
		if c.Protocol == Redis {
			b.recent.store(e.update.Name, e.key)
		}
	}
	return nil
}
