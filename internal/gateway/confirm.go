package gateway

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/platform/sleep"
)

// A revisionKind is the kind of write that chose a revision. It is stored in the top bits of the
// revision, which are 0 in the revisions that the cluster assigns to unguarded changes.
type revisionKind uint64

const (
	byChange       revisionKind = 1
	byAcquisition  revisionKind = 2 // the key can still be undone
	byConfirmation revisionKind = 3
	byReservation  revisionKind = 4 // a change is about to follow, so confirmations wait

	revisionKindShift = 61
)

// reservationPolls is the number of times that a confirmation reads a reserved key before it
// proceeds.
const reservationPolls = 20

func newRevision(kind revisionKind) uint64 {
	return uint64(kind)<<revisionKindShift | rand.Uint64N(1<<revisionKindShift)
}

// writtenBy returns the kind of the key's revision at the start of the transaction.
func (e *entry) writtenBy() revisionKind { return kindOf(e.update.Revision) }

func kindOf(revision uint64) revisionKind { return revisionKind(revision >> revisionKindShift) }

func (tx *Txn) revisionKind() revisionKind {
	switch {
	case slices.ContainsFunc(tx.entries, (*entry).isAcquired):
		return byAcquisition
	case tx.hasChanges():
		return byChange
	}
	return byConfirmation
}

// Confirm declares that the caller may take the reply as proof that it holds a key that the
// transaction has read. The commit then changes the key's revision, so that no abandoned request
// can still delete the key.
func (tx *Txn) Confirm(name string) { tx.ConfirmFor(name, 0) }

// ConfirmFor is like Confirm for a reply that implies that the key lasts for at least d.
func (tx *Txn) ConfirmFor(name string, d time.Duration) {
	e := tx.relyOn(name, d)
	if e == nil {
		return
	}
	// A revision that has changed during this request has the same effect. Concurrent confirmations
	// therefore do not compete.
	if earlier := tx.unconfirmed[name]; earlier.Token != e.update.Token || earlier.Revision == e.update.Revision {
		e.update.Action = client.KeyConfirm
	}
}

// Adopt is like Confirm, but only keeps the key's acquisition from being undone. It therefore
// causes at most one commit for each hold. Both fail for a restored key.
func (tx *Txn) Adopt(name string) {
	if e := tx.relyOn(name, 0); e != nil && (e.writtenBy() == byAcquisition || e.key.Restored) {
		tx.Confirm(name)
	}
}

// confirm commits a transaction that changes only revisions. The transaction must then run again,
// because its result may have become outdated during the commit.
func (r *request) confirm(ctx context.Context, tx *Txn) error {
	if r.unconfirmed == nil {
		r.unconfirmed = make(map[string]client.KeyUpdate)
	}
	isReserved := false
	for _, e := range tx.entries {
		if e.isConfirmed() {
			r.unconfirmed[e.update.Name] = e.update
			isReserved = isReserved || e.writtenBy() == byReservation
		}
	}
	if isReserved && r.runs < reservationPolls {
		sleep.For(ctx, r.window()/reservationPolls)
		return errConflict
	}
	// If the outcome is unknown, the next run needs time to read it.
	ctx, cancel := context.WithTimeout(ctx, timeLeft(ctx)/2)
	defer cancel()
	err := r.commit(ctx, tx)
	r.caller.replyBy = time.Time{} // the next run produces the reply
	isOnlyReader := errors.Is(err, client.ErrForbidden) && len(r.unconfirmed) == 1
	switch {
	case errors.Is(err, ErrOutcomeUnknown):
	case err != nil && !isOnlyReader:
		return err
	default:
		for _, e := range tx.entries {
			if e.isConfirmed() { // the key of another identity has kept its revision
				r.unconfirmed[e.update.Name] = client.KeyUpdate{Token: e.update.Token, Revision: ^e.update.Revision}
			}
		}
	}
	return errConflict
}

// reserve makes confirmations wait for the next run of tx, whose commit has failed. Otherwise
// frequent confirmations could keep a distant holder from ever renewing or releasing its key.
func (r *request) reserve(ctx context.Context, tx *Txn) {
	var updates []client.KeyUpdate
	for _, e := range tx.entries {
		if e.isChanged() && e.writtenBy() == byConfirmation {
			u := e.update
			updates = append(updates,
				client.KeyUpdate{Name: u.Name, InUse: true, Token: u.Token, Action: client.KeyConfirm})
		}
	}
	if len(updates) > 0 {
		w := &write{backend: r.backend, clock: tx.clock, revision: newRevision(byReservation), caller: r.caller}
		_, _ = w.send(ctx, updates) // the next run reports any lasting error
	}
}
