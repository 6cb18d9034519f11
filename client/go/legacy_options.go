package client

import (
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// rejectIgnoredOptions handles a node of version 0.1.0, which ignores unsupported options. If such
// a node has granted or queued a request that uses such an option, rejectIgnoredOptions fails the
// call and cancels the request, which also releases a grant. It does not wait for a queued request
// to be granted, because an upgraded node could deliver that grant, and the client could then no
// longer detect that the option was ignored.
//
// The parent token is advisory and is not checked. A minimum hold time needs no check, because
// older nodes reject it.
func (d *driver) rejectIgnoredOptions(now time.Duration, sc *sessionConn, m wire.Message) {
	call, code := d.callForResponse(sc, m)
	if call == nil || call.acquire == nil || call.finished ||
		(code != wire.Granted && code != wire.Reentered && code != wire.Queued) {
		return
	}
	var option string
	switch {
	case call.acquire.msg.SlotCount > 1:
		option = "SlotCount"
	case call.acquire.msg.Priority > 0:
		option = "Priority"
	default:
		return
	}
	call.fail(&Error{
		Code: uint16(wire.Unsupported), Endpoint: sc.link.endpoint, Known: true,
		Err: fmt.Errorf("%w: %s was ignored", ErrUnsupported, option),
	})
	d.abandon(now, call)
}

// callForResponse returns the call that m responds to and the outcome code, or nil if there is
// none.
func (d *driver) callForResponse(sc *sessionConn, m wire.Message) (*pendingCall, wire.Code) {
	switch m := m.(type) {
	case *wire.Reply:
		return sc.pending[m.ID].call, m.Outcome.Code
	case *wire.WaitOver:
		for _, call := range d.calls {
			if call.seq == m.Seq && call.instance == d.instance && publicID(m.Session) == d.instance.id {
				return call, m.Outcome.Code
			}
		}
	}
	return nil, 0
}
