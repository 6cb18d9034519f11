package gateway

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/security/impersonate"
	"github.com/lockd/lockd/internal/shed"
)

const (
	// maxRuns limits how often a transaction runs.
	maxRuns = 50
	// immediateRuns is the number of runs before the first backoff.
	immediateRuns = 3
	// maxSlowReads limits how often a slow read of a TTL is repeated, because all reads may be
	// slow.
	maxSlowReads = 5
	// maxCallerLen limits the identity and the host in the metadata of a key.
	maxCallerLen = 256
)

// errConflict ends a run whose keys were not in the state that it used.
var errConflict = errors.New("the keys have changed")

var errSlowReads = fmt.Errorf("%w in time: reads are too slow to report a remaining time", client.ErrUnavailable)

// Errors of a transaction that has committed.
var (
	errLeftAfterCommit = fmt.Errorf("%w: %w", ErrOutcomeUnknown, ErrCallerLeft)
	errTooSlow         = fmt.Errorf("%w, but too slowly for its keys to last as requested", ErrOutcomeUnknown)
)

// A request is the state of one call of [Gateway.Do].
type request struct {
	*backend
	caller      *Caller
	restriction *restriction // nil if there is none
	readStale   bool         // the next run uses stale reads as its guesses
	runs        int          // number of earlier runs
	slowReads   int          // number of runs that were repeated for an outdated TTL
	// unconfirmed is the state in which earlier runs found the keys to confirm, by name.
	unconfirmed map[string]client.KeyUpdate

	ticket       *shed.Ticket  // nil unless the request was admitted as an acquisition
	waited       time.Duration // for the ticket
	hasCommitted bool          // the cluster has applied a change of the request
}

// Do runs f as a transaction: its reads and changes take effect atomically. If f returns an error,
// nothing is changed and Do returns that error. After a success, the caller must observe c.ReplyBy.
//
// Do may call f several times, and only the last call is guaranteed to see the actual state.
// Therefore f must have no side effects, other than on tx and on results that it overwrites.
func (g *Gateway) Do(ctx context.Context, c *Caller, f func(tx *Txn) error) error {
	ctx, cancel := context.WithTimeout(ctx, g.timeout)
	defer cancel()
	c.replyBy = time.Time{}
	c.acquired = nil
	c.gateway = g
	c.suspendedAtStart = g.clock.Suspended()
	b, err := g.pool.get(ctx, c.Credential)
	if err != nil {
		return err
	}
	defer g.pool.release(ctx, b)
	r := &request{backend: b, caller: c, readStale: c.ExpectsChange}
	r.restriction, err = g.pool.restrictionOf(ctx, c)
	if err != nil {
		return err
	}
	defer func() { r.endAdmission(err) }()
	err = r.runUntilFinal(ctx, f)
	g.pool.recordUnavailability(err)
	return err
}

// runUntilFinal repeats the transaction until a run has used the actual state.
func (r *request) runUntilFinal(ctx context.Context, f func(tx *Txn) error) error {
	for run := range maxRuns {
		if run >= immediateRuns && !sleep.For(ctx, rand.N(time.Duration(run)*time.Millisecond)) {
			return ErrContended
		}
		r.runs = run
		err := r.run(ctx, f)
		if errors.Is(err, errWaited) {
			err = r.run(ctx, f)
		}
		r.pool.recordDenial(err)
		if errors.Is(err, ErrUnauthenticated) {
			r.verified.Store(false)
		}
		if !errors.Is(err, errConflict) && !errors.Is(err, errNeedsRead) {
			return err
		}
	}
	return ErrContended
}

// run calls f once and commits its changes.
func (r *request) run(ctx context.Context, f func(tx *Txn) error) error {
	tx := &Txn{caller: r.caller, unconfirmed: r.unconfirmed, clock: r.clock.Load(), start: time.Now()}
	fromMemory := r.runs == 0 && r.caller.Protocol == Redis && tx.clock.isRecent()
	tx.guessing = fromMemory || r.readStale
	tx.load = func(name string) (*entry, error) { return r.load(ctx, tx, name, fromMemory) }
	defer traceKeys(ctx, tx)
	err := f(tx)
	if err == nil && r.restriction != nil {
		err = r.restriction.checkChanges(tx)
	}
	if err == nil && slices.ContainsFunc(tx.entries, (*entry).revivesRestored) {
		err = ErrRestored
	}
	r.readStale = errors.Is(tx.err, errNeedsRead) // usually an extension
	switch {
	case tx.err != nil:
		return tx.err
	case fromMemory && slices.ContainsFunc(tx.entries, (*entry).isOnlyReliedOn):
		return errNeedsRead // isOutdated needs the TTL
	case err == nil && tx.isOutdated():
		return r.repeatSlowRead(errSlowReads)
	case err == nil && tx.hasChanges():
		if err := r.admit(ctx, tx, fromMemory); err != nil {
			return err
		}
		err = r.commit(ctx, tx)
		if errors.Is(err, errConflict) && !fromMemory {
			r.reserve(ctx, tx)
		}
	case tx.guessing && len(tx.entries) > 0:
		return errNeedsRead // a read is cheaper than a commit that only confirms the guesses
	case err == nil && slices.ContainsFunc(tx.entries, (*entry).isConfirmed):
		return r.confirm(ctx, tx)
	case err == nil:
		r.caller.replyBy = tx.limitReply(time.Time{})
	case tx.usesTTL && time.Since(tx.start) > MaxShortfall:
		return r.repeatSlowRead(err) // err may be the result of an outdated time
	}
	return err
}

// repeatSlowRead returns errNeedsRead, or err once the request has made maxSlowReads slow reads.
func (r *request) repeatSlowRead(err error) error {
	r.slowReads++
	if r.slowReads >= maxSlowReads {
		return err
	}
	return errNeedsRead
}

// commit applies the changes of tx if all of its keys are still in the state that it used.
func (r *request) commit(ctx context.Context, tx *Txn) error {
	c := r.caller
	ctx = impersonate.NewContext(ctx, impersonate.Principal{
		Identity: locktypes.FitText(c.Identity, maxCallerLen),
		Host:     locktypes.FitText(c.Host, maxCallerLen),
		Program:  string(c.Protocol),
	})
	if r.ticket != nil {
		ctx = impersonate.WithThrottle(ctx, r.lane.Throttle)
	}
	w := &write{
		backend: r.backend, clock: tx.clock, revision: newRevision(tx.revisionKind()), owner: c.Owner,
		margin: r.initialMargin(ctx), caller: c,
	}
	if err := r.pending.add(w.revision); err != nil {
		return err
	}
	acquired := newAcquisition(w, tx)
	token, err := w.send(ctx, tx.updates())
	mayExist := acquired != nil && (err == nil || errors.Is(err, ErrOutcomeUnknown))
	if err == nil {
		r.hasCommitted = true
		tx.setCommitted(token, w.revision)
		err = w.coverReply(ctx, tx)
	}
	if err == nil && tx.isOutdated() {
		err = errTooSlow
	}
	if err == nil && acquired != nil && c.hasLeft() {
		err = errLeftAfterCommit
	}
	switch {
	case err != nil && mayExist:
		w.settle(ctx, acquired.undo)
		return err
	case err != nil:
		w.settle(ctx, nil)
		return err
	}
	c.replyBy, c.acquired = tx.limitReply(w.replyDeadline(tx)), acquired
	w.settle(ctx, w.trimmer(tx, r.waited))
	if c.Protocol == Redis {
		for _, e := range tx.entries {
			r.recent.store(e.update.Name, e.key)
		}
	}
	return nil
}
