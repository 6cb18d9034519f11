package link

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/command"
	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/frontend/server/page"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
)

// Peer is a connection from another node that considers this node the leader.
type Peer struct {
	*conn.Stream
	opts    *Options
	node    raft.PeerID
	heardAt atomic.Pointer[time.Time] // time of the latest message, starting with the Hello

	mu      sync.Mutex        // guards the fields below
	results []forwardedResult // results that have not been written yet
}

// forwardedResult is the result of one command in a Forward message.
type forwardedResult struct {
	batch uint64
	load  wire.Load
	wire.Result
}

func (p *Peer) nodeID() uint64 { return uint64(p.node.Node) }

func (p *Peer) silence() time.Duration { return time.Since(*p.heardAt.Load()) }

// CanRespondDirectly implements [command.Origin].
func (p *Peer) CanRespondDirectly(*command.Command) bool { return true }

// Respond implements [command.Origin].
func (p *Peer) Respond(cmd *command.Command, res *request.Result) {
	r := wire.Result{Position: cmd.Position, Index: res.Index, NoEffect: res.NoEffect, Outcome: res.Outcome}
	p.mu.Lock()
	p.results = append(p.results, forwardedResult{cmd.Batch, wire.Load(res.Load), r})
	p.mu.Unlock()
	p.Wake()
}

// appendResults is the stream's fill callback. It combines consecutive results of the same batch
// into one Forwarded message.
func (p *Peer) appendResults(b []byte) []byte {
	p.mu.Lock()
	results := p.results
	p.results = nil
	p.mu.Unlock()
	clock := p.opts.Replica.Clock()
	for len(results) > 0 {
		var m *wire.Forwarded
		m, results = nextForwarded(results)
		m.Clock = clock
		framed, err := wire.Append(b, m)
		if err != nil {
			p.opts.Logger.Error("failed to encode results of forwarded commands", "error", err)
			p.Close() // the peer then fails its commands with an unknown outcome
			return b
		}
		b = framed
	}
	return b
}

// nextForwarded returns a message with the leading results that belong to one batch and fit in one
// frame. It also returns the remaining results.
func nextForwarded(results []forwardedResult) (m *wire.Forwarded, rest []forwardedResult) {
	m = &wire.Forwarded{Batch: results[0].batch}
	budget, n := page.Budget(page.MaxBytes), 0
	for ; n < len(results) && n < wire.MaxForwardCommands && results[n].batch == m.Batch; n++ {
		size := len(results[n].Outcome.Holder)
		for _, step := range results[n].Outcome.Cycle {
			size += page.StructOverhead + len(step.Name) + len(step.Metadata)
		}
		if !budget.Reserve(size) {
			break
		}
		m.Results = append(m.Results, results[n].Result)
		m.Load = cmp.Or(results[n].load, m.Load)
	}
	return m, results[n:]
}

// handleGetLiveness responds to another node's request.
func (p *Peer) handleGetLiveness(m *wire.GetLiveness) error {
	response := &wire.LivenessResponse{Batch: m.Batch, Sessions: localLiveness(p.opts.Replica.Leader, m.Sessions)}
	response.Clock, _ = p.opts.Replica.Leader.Clock()
	return p.Send(response, true)
}

// serveReadKey responds to a ReadKey that another node has relayed.
func (p *Peer) serveReadKey(ctx context.Context, req *wire.ReadKey) {
	ctx, cancel := context.WithTimeout(ctx, request.LeaderTimeout)
	defer cancel()
	var m wire.Message = request.UnconfirmedRead().Failure(req.ID)
	if reply := readKeyAsLeader(ctx, p.opts.Replica, req); reply != nil {
		m = reply
	}
	if err := p.Send(m, false); err != nil {
		p.opts.Logger.Error("failed to encode response", "type", m.Type().String(), "error", err)
	}
}
