package client

import (
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// rejectIgnored fails and cancels an acquire that a 0.1.0 node has granted or queued without an
// option that it does not support. The cancellation also releases a grant. A queued request is
// rejected at once because its grant may come from an upgraded node and look complete.
//
// The parent is advisory and is not checked. Older nodes reject a minimum hold time themselves.
func (d *driver) rejectIgnored(now time.Duration, sl *connection, m wire.Message) {
	q, code := d.callAnsweredBy(sl, m)
	if q == nil || q.acquire == nil || q.over || code != wire.Granted && code != wire.Reentered && code != wire.Queued {
		return
	}
	var option string
	switch {
	case q.acquire.Count > 1:
		option = "SlotCount"
	case q.acquire.Priority > 0:
		option = "Priority"
	default:
		return
	}
	q.fail(&Error{
		Code: uint16(wire.Unsupported), Endpoint: sl.link.endpoint, Known: true,
		Err: fmt.Errorf("%w: %s was ignored", ErrUnsupported, option),
	})
	d.abandon(now, q)
}

// callAnsweredBy returns the call whose outcome m contains, or nil.
func (d *driver) callAnsweredBy(sl *connection, m wire.Message) (*call, wire.Code) {
	switch m := m.(type) {
	case *wire.Reply:
		if r, ok := sl.pending[m.ID].(clientcore.Request); ok {
			return callOf(r), m.Outcome.Code
		}
	case *wire.WaitOver:
		for _, q := range d.calls {
			if q.seq == m.Seq && q.life == d.life && publicID(m.Life) == d.life.id {
				return q, m.Outcome.Code
			}
		}
	}
	return nil, 0
}
