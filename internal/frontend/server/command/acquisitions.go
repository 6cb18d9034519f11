package command

import (
	"time"

	"github.com/lockd/lockd/internal/frontend/server/overload"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

// key identifies a command and its retries.
type key struct {
	kind    wire.Type
	session session.Ref
	seq     uint64
	name    string
}

func (cmd *Command) key() key {
	ref := session.Ref{ID: cmd.Info.Topic.Session, Index: cmd.Info.SessionIndex}
	return key{kind: cmd.Type, session: ref, seq: cmd.Info.Seq, name: cmd.Info.Name}
}

// IsOverloaded reports whether this node keeps delaying acquisitions.
func (p *Pipeline) IsOverloaded() bool { return p.gate.IsOverloaded() }

// pushAcquisition passes a command to the overload gate, and returns the throttle. A Cancel whose
// target is still waiting there is rejected together with its target.
func (p *Pipeline) pushAcquisition(cmd *Command, tableCmd locktable.Command) (throttle int) {
	flow := &cmd.Sender.acquisitions
	if cancel, ok := tableCmd.(*locktable.Cancel); ok {
		target := cmd.key()
		target.kind, target.seq = wire.TypeAcquire, cancel.Target
		if withdrawn := p.gate.Withdraw(flow, target); len(withdrawn) > 0 {
			rejectWithdrawn(append(withdrawn, cmd))
			return 0
		}
	}
	return p.gate.Push(cmd.Identity, flow, cmd.key(), cmd, cmd.ArrivedAt)
}

// Withdraw rejects the acquisitions of a closed connection that still wait at the gate.
func (p *Pipeline) Withdraw(s *Sender) { rejectWithdrawn(p.gate.WithdrawAll(&s.acquisitions)) }

func rejectWithdrawn(commands []*Command) {
	for _, cmd := range commands {
		cmd.Finish(request.Overloaded("canceled while waiting for the cluster"))
	}
}

// admitAcquisition moves a command from the overload gate to the fair queue. It does not block.
func (p *Pipeline) admitAcquisition(cmd *Command, ticket overload.Ticket[key, *Command]) {
	cmd.admission = ticket
	now := cmd.ArrivedAt
	if ticket.Waited {
		now = time.Now()
		if p.opts.Delayed != nil {
			p.opts.Delayed(now.Sub(cmd.ArrivedAt))
		}
	}
	p.schedule(cmd, now)
}
