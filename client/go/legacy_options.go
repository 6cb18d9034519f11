package client

import (
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// rejectIgnoredOptions fails and cancels an acquire that a 0.1.0 node granted or queued while
// ignoring an unsupported option. The cancellation also releases a grant. A queued request is
// rejected immediately, because its grant could later come from an upgraded node and appear valid.
//
// The parent token is advisory and is not checked. Older nodes reject a minimum hold time
// themselves.
func (d *driver) rejectIgnoredOptions(now time.Duration, slot *connSlot, m wire.Message) {
	call, code := d.callForResponse(slot, m)
	if call == nil || call.acquire == nil || call.finished ||
		code != wire.Granted && code != wire.Reentered && code != wire.Queued {
		return
	}
	var option string
	switch {
	case call.acquire.Count > 1:
		option = "SlotCount"
	case call.acquire.Priority > 0:
		option = "Priority"
	default:
		return
	}
	call.fail(&Error{
		Code: uint16(wire.Unsupported), Endpoint: slot.link.endpoint, Known: true,
		Err: fmt.Errorf("%w: %s was ignored", ErrUnsupported, option),
	})
	d.abandon(now, call)
}

// callForResponse returns the call that m responds to and the outcome code, or nil if there is
// none.
func (d *driver) callForResponse(slot *connSlot, m wire.Message) (*pendingCall, wire.Code) {
	switch m := m.(type) {
	case *wire.Reply:
		if r, ok := slot.pending[m.ID].(clientcore.Request); ok {
			return requestCall(r), m.Outcome.Code
		}
	case *wire.WaitOver:
		for _, call := range d.calls {
			if call.seq == m.Seq && call.instance == d.instance && publicID(m.Session) == d.instance.id {
				return call, m.Outcome.Code
			}
		}
	}
	return nil, 0
}
