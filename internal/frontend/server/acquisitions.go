package server

import (
	"time"

	"github.com/lockd/lockd/internal/frontend/server/overload"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

// commandKey identifies a command and its retries.
type commandKey struct {
	kind    wire.Type
	session session.Ref
	seq     uint64
	name    string
}

func (cmd *command) key() commandKey {
	ref := session.Ref{ID: cmd.info.topic.session, Index: cmd.info.sessionIndex}
	return commandKey{kind: cmd.kind, session: ref, seq: cmd.info.seq, name: cmd.info.name}
}

// IsOverloaded reports whether this node keeps delaying acquisitions.
func (s *Server) IsOverloaded() bool { return s.acquisitions.IsOverloaded() }

// pushAcquisition passes a command to the overload gate, and throttles the client if necessary. A
// Cancel whose target is still waiting there is rejected together with its target.
func (c *client) pushAcquisition(cmd *command, tableCmd locktable.Command) {
	gate := c.server.acquisitions
	if cancel, ok := tableCmd.(*locktable.Cancel); ok {
		target := cmd.key()
		target.kind, target.seq = wire.TypeAcquire, cancel.Target
		if withdrawn := gate.Withdraw(&c.acquisitions, target); len(withdrawn) > 0 {
			c.server.rejectWithdrawn(append(withdrawn, cmd))
			return
		}
	}
	if limit := gate.Push(cmd.identity, &c.acquisitions, cmd.key(), cmd, cmd.arrivedAt); limit > 0 {
		c.send(&wire.Throttle{Limit: uint32(limit)})
	}
}

func (s *Server) rejectWithdrawn(commands []*command) {
	for _, cmd := range commands {
		s.finish(cmd, rejection(wire.Overloaded, overloadRetryAfter, "canceled while waiting for the cluster"))
	}
}

// admitAcquisition moves a command from the overload gate to the fair queue. It does not block.
func (s *Server) admitAcquisition(cmd *command, ticket overload.Ticket[commandKey, *command]) {
	cmd.admission = ticket
	now := cmd.arrivedAt
	if ticket.Waited {
		now = time.Now()
		if s.opts.Events.Delayed != nil {
			s.opts.Events.Delayed(now.Sub(cmd.arrivedAt))
		}
	}
	cmd.origin.(*client).schedule(cmd, now) //nolint:errcheck // only clients use the gate
}
