package gateway

import (
	"context"
	"errors"
	"fmt"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/shed"
)

// maxAcquisitions limits the acquisitions that one credential has in flight. A session's window of
// 1,024 requests then has room for as many releases, and for renewals.
const maxAcquisitions = 448

// errWaited ends a run that has waited for admission. The times that it used are outdated.
var errWaited = errors.New("the transaction has waited for admission")

// DeclareTry declares that the request neither changes nor confirms a key that is held. During an
// overload, it can then wait or be rejected without a read.
func (tx *Txn) DeclareTry() { tx.isTry = true }

// admit returns nil if tx may commit now. Only a transaction whose changes are all acquisitions can
// wait. The admission lasts for all further runs of the request.
func (r *request) admit(ctx context.Context, tx *Txn, fromMemory bool) error {
	if r.ticket != nil || !tx.onlyAcquires() {
		return nil
	}
	r.ticket = r.lane.TryEnter()
	if r.ticket != nil {
		return nil
	}
	if fromMemory && !tx.isTry {
		// A script that acquires a free key may renew a held one, and "free" is only a guess.
		r.readStale = true
		return errNeedsRead
	}
	start := time.Now()
	var err error
	r.ticket, err = r.lane.Enter(ctx,
		shed.Request{Source: r.caller.Host, Names: tx.acquiredNames(), HasLeft: r.caller.hasLeft})
	switch {
	case err == nil:
		r.waited, r.readStale = time.Since(start), !fromMemory
		return errWaited
	case errors.Is(err, shed.ErrCallerLeft), errors.Is(err, context.Canceled):
		return ErrCallerLeft
	}
	return fmt.Errorf("%w: %w", client.ErrOverloaded, shed.ErrRejected)
}

// endAdmission releases the ticket, if any, of a request that has ended with err.
func (r *request) endAdmission(err error) {
	if r.ticket != nil {
		r.ticket.Done(err == nil || r.hasCommitted)
	}
}
