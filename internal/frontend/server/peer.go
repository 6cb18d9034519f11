package server

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/frontend/server/page"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// peer is a connection from another node that considers this node the leader.
type peer struct {
	*conn.Stream
	server *Server
	node   uint64

	mu      sync.Mutex        // guards the fields below
	results []forwardedResult // results that have not been written yet
}

// forwardedResult is the result of one command in a Forward message.
type forwardedResult struct {
	batch uint64
	load  wire.Load
	wire.Result
}

// servePeer serves another node until its connection ends.
func (s *Server) servePeer(ctx context.Context, stream *conn.Stream, hello *wire.Hello) error {
	inbound, err := s.members.add(stream, hello)
	if err != nil {
		return err
	}
	defer s.members.remove(stream)
	stream.Reconfigure(&s.nodeLimits, nil)
	p := &peer{Stream: stream, server: s, node: hello.Node}
	stream.SetFill(p.appendResults)
	s.reportConnections()
	clock := s.clock()
	s.mu.Lock()
	welcome := s.newWelcomeLocked(hello, clock)
	s.mu.Unlock()
	err = stream.Send(welcome, true)
	for err == nil {
		var m wire.Message
		if m, err = stream.Read(); err == nil {
			s.recordMessage(inbound, m)
			err = p.handle(ctx, m)
		}
	}
	return p.handleReadError(err)
}

// handleReadError converts a malformed frame into a fatal error, because the commands in that frame
// would never get a response. Any other error is returned unchanged.
func (p *peer) handleReadError(err error) error {
	if bodyErr, ok := err.(*wire.BodyError); ok { //nolint:errorlint // wire.Reader does not wrap this error
		p.server.reportMalformed(bodyErr.Type)
		return conn.NewCloseError(wire.Malformed, err.Error())
	}
	return err
}

func (p *peer) handle(ctx context.Context, m wire.Message) error {
	switch m := m.(type) {
	case *wire.Digest:
		p.server.keepAlives.relay(p, m)
	case *wire.Disconnected:
		p.server.opts.LocalLeader.Disconnected(p.node, m.Sessions)
	case *wire.Forward:
		p.handleForward(m)
	case *wire.GetLiveness:
		return p.handleGetLiveness(m)
	case *wire.ReadKey:
		p.server.wg.Go(func() { p.serveReadKey(ctx, m) })
	case *wire.Goodbye:
		return errGoodbye
	case *wire.Hello:
		return conn.NewCloseError(wire.OutOfSync, "duplicate Hello")
	case *wire.Unknown: // ignore messages from newer versions
	default:
		return conn.NewCloseError(wire.Unsupported, fmt.Sprintf("only clients may send %s", m.Type()))
	}
	return nil
}

// handleForward validates and proposes the commands of a batch. They bypass the fair queue, because
// they have already passed the queue of the other node.
func (p *peer) handleForward(m *wire.Forward) {
	now := time.Now()
	p.server.commands.Bypassed(len(m.Commands), now)
	signal(p.server.activity)
	for i := range m.Commands {
		cmd := &command{
			origin:     p,
			arrivedAt:  now,
			batch:      m.Batch,
			batchIndex: uint64(i),
			info:       commandInfo{trace: m.Commands[i].Trace},
		}
		cmd.proposal.Data = m.Commands[i].Data
		p.server.inFlight.Add(1)
		res := p.validate(cmd)
		if res == nil && p.server.draining.Load() {
			res = rejection(wire.ShuttingDown, 0, "")
		}
		if limitErr := p.server.admitCommand(cmd); res == nil {
			res = limitErr
		}
		if res != nil {
			p.server.finish(cmd, res)
			continue
		}
		p.server.propose(cmd)
	}
}

// validate checks a forwarded command before it is proposed. An entry that cannot be decoded would
// stop every node.
func (p *peer) validate(cmd *command) *result {
	decoded, err := locktable.Decode(cmd.proposal.Data)
	if err != nil {
		return rejection(wire.Malformed, 0, err.Error())
	}
	var ok bool
	cmd.info.growsState, ok = forwardable(decoded)
	if !ok {
		return rejection(wire.Unsupported, 0, "only the leader may propose this command")
	}
	if locktable.Validate(decoded) != nil {
		return rejection(wire.Invalid, 0, "")
	}
	return nil
}

func (p *peer) owner() *Server { return p.server }

// canRespondDirectly implements commandOrigin.
func (p *peer) canRespondDirectly(*command) bool { return true }

// respond implements commandOrigin.
func (p *peer) respond(cmd *command, res *result) {
	r := wire.Result{Position: cmd.batchIndex, Index: res.index, NoEffect: res.noEffect, Outcome: res.outcome}
	p.mu.Lock()
	p.results = append(p.results, forwardedResult{cmd.batch, wire.Load(res.load), r})
	p.mu.Unlock()
	p.Wake()
	p.server.requestDone()
}

// appendResults is the stream's fill callback. It combines consecutive results of the same batch
// into one Forwarded message.
func (p *peer) appendResults(b []byte) []byte {
	p.mu.Lock()
	results := p.results
	p.results = nil
	p.mu.Unlock()
	clock := p.server.clock()
	for len(results) > 0 {
		var m *wire.Forwarded
		m, results = nextForwarded(results)
		m.Clock = clock
		framed, err := wire.Append(b, m)
		if err != nil {
			p.server.opts.Logger.Error("failed to encode results of forwarded commands", "error", err)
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
