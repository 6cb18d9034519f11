package command

import (
	"time"

	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// SubmitForwarded validates and proposes the commands of another node. They bypass the fair queue,
// because they have already passed the queue of the other node.
func (p *Pipeline) SubmitForwarded(origin Origin, m *wire.Forward) {
	now := time.Now()
	p.queue.Bypassed(len(m.Commands), now)
	p.opts.Requests.NoteActivity()
	for i := range m.Commands {
		cmd := &Command{
			pipeline:  p,
			Origin:    origin,
			ArrivedAt: now,
			Batch:     m.Batch,
			Position:  uint64(i),
			Info:      request.CommandInfo{Trace: m.Commands[i].Trace},
		}
		cmd.proposal.Data = m.Commands[i].Data
		p.opts.Requests.Start()
		res := validateForwarded(cmd)
		if res == nil && p.opts.Requests.IsDraining() {
			res = request.Reject(wire.ShuttingDown, 0, "")
		}
		if limitErr := p.reserve(cmd); res == nil {
			res = limitErr
		}
		if res != nil {
			cmd.Finish(res)
			continue
		}
		cmd.Propose()
	}
}

// validateForwarded checks a forwarded command before it is proposed. An entry that cannot be
// decoded would stop every node.
func validateForwarded(cmd *Command) *request.Result {
	decoded, err := locktable.Decode(cmd.proposal.Data)
	if err != nil {
		return request.Reject(wire.Malformed, 0, err.Error())
	}
	var ok bool
	cmd.Info.GrowsState, ok = request.Forwardable(decoded)
	if !ok {
		return request.Reject(wire.Unsupported, 0, "only the leader may propose this command")
	}
	if locktable.Validate(decoded) != nil {
		return request.Reject(wire.Invalid, 0, "")
	}
	return nil
}
