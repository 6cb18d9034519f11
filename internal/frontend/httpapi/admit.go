package httpapi

import (
	"context"
	"errors"
	"fmt"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/shed"
)

// admit blocks until an acquire request may go to the cluster. If it succeeds, call done with the
// request's error.
//
// A request that waits for a lock can take an hour, so it counts against its own, lower limit.
func (a *API) admit(ctx context.Context, req *request, params *acquireParams) (done func(error), err error) {
	hasLeft := func() bool { return a.opts.HasLeft != nil && a.opts.HasLeft(req.httpReq) }
	if params.Wait > 0 {
		if hasLeft() {
			return nil, unavailableError(shed.ErrCallerLeft)
		}
		if !a.waitLimiter.tryAcquire(req.client) {
			return nil, overloadedError(
				fmt.Sprintf("too many waiting requests on this node (maximum %d, half of that per caller)", MaxWaits),
			)
		}
		return func(error) { a.waitLimiter.release(req.client) }, nil
	}
	ticket, err := a.tries.Enter(ctx, shed.Request{Source: req.client, Names: params.Names, HasLeft: hasLeft})
	switch {
	case err == nil:
		return func(err error) { endAdmission(ticket, err) }, nil
	case errors.Is(err, context.Canceled):
		return nil, err
	case errors.Is(err, shed.ErrCallerLeft):
		return nil, unavailableError(err)
	}
	return nil, overloadedError(shed.ErrRejected.Error())
}

// endAdmission releases the ticket of a request that has ended with err.
func endAdmission(ticket *shed.Ticket, err error) {
	if errors.Is(err, context.Canceled) {
		ticket.Cancel()
		return
	}
	ticket.Done(err == nil || errors.Is(err, client.ErrNotAcquired))
}
