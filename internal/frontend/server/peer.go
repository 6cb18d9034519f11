package server

import (
	"fmt"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
)

// peer is the connection of another node, which takes this one for the leader.
type peer struct {
	*conn.Stream
	server *Server
	node   uint64

	mu      sync.Mutex // guards the fields below
	results []result   // of commands, not yet written
}

// result is the result of one command of a Forward.
type result struct {
	batch uint64
	wire.Result
}

// servePeer serves another node until its connection is over.
func (s *Server) servePeer(stream *conn.Stream, hello *wire.Hello) error {
	if err := s.members.add(stream, hello); err != nil {
		return err
	}
	defer s.members.remove(stream)
	stream.Reconfigure(&s.nodeLimits, nil)
	p := &peer{Stream: stream, server: s, node: hello.Node}
	stream.SetFill(p.frames)
	s.count()
	clock := s.clock()
	s.mu.Lock()
	welcome := s.welcoming(hello, clock)
	s.mu.Unlock()
	err := stream.Send(welcome, true)
	for err == nil {
		var m wire.Message
		if m, err = stream.Read(); err == nil {
			err = p.handle(m)
		}
	}
	return p.wrong(err)
}

// wrong ends the connection also for what is wrong with one frame only: whatever was in it would never be answered.
func (p *peer) wrong(err error) error {
	if body, ok := err.(*wire.BodyError); ok { //nolint:errorlint // as the Reader returns it
		p.server.malformed(body.Type)
		return conn.NewCloseError(wire.Malformed, err.Error())
	}
	return err
}

func (p *peer) handle(m wire.Message) error {
	switch m := m.(type) {
	case *wire.Digest:
		p.server.keepAlives.relay(p, m)
	case *wire.Disconnected:
		p.server.o.LocalLeader.Disconnected(p.node, m.Lives)
	case *wire.Forward:
		p.forward(m)
	case *wire.Goodbye:
		return errGoodbye
	case *wire.Hello:
		return conn.NewCloseError(wire.OutOfStep, "a second Hello")
	case *wire.Unknown: // of a later version, which means nothing to this one
	default:
		return conn.NewCloseError(wire.Unsupported, fmt.Sprintf("%s comes from clients only", m.Type()))
	}
	return nil
}

// forward proposes the commands of a batch, those that may enter the log.
func (p *peer) forward(m *wire.Forward) {
	for i := range m.Commands {
		cmd := &command{asker: p, arrived: time.Now(), batch: m.Batch, place: uint64(i), order: order{trace: m.Commands[i].Trace}}
		cmd.entry.Data = m.Commands[i].Data
		p.server.busy.Add(1)
		v := p.check(cmd)
		if v == nil && p.server.draining.Load() {
			v = refusal(wire.ShuttingDown, 0, "")
		}
		if accepted := p.server.accepts(cmd); v == nil {
			v = accepted
		}
		if v != nil {
			p.server.finish(cmd, v)
			continue
		}
		p.server.propose(cmd)
	}
}

// check decodes a command before it may enter the log: bytes that no state machine can read would stop every node.
func (p *peer) check(cmd *command) *verdict {
	decoded, err := locktable.Decode(cmd.entry.Data)
	if err != nil {
		return refusal(wire.Malformed, 0, err.Error())
	}
	var ok bool
	if cmd.order.grows, ok = forwardable(decoded); !ok {
		return refusal(wire.Unsupported, 0, "only the leader decides this")
	}
	if locktable.Validate(decoded) != nil { // nodes of older builds send it on
		return refusal(wire.Invalid, 0, "")
	}
	return nil
}

func (p *peer) front() *Server { return p.server }

// answer implements asker.
func (p *peer) answer(cmd *command, v *verdict) {
	p.mu.Lock()
	p.results = append(p.results, result{cmd.batch, wire.Result{Place: cmd.place, Index: v.index, Known: v.known, Outcome: v.outcome}})
	p.mu.Unlock()
	p.Wake()
	p.server.answered()
}

// frames appends what is to be answered, in one Forwarded for results of the same batch that are next to each other.
func (p *peer) frames(b []byte) []byte {
	p.mu.Lock()
	results := p.results
	p.results = nil
	p.mu.Unlock()
	clock := p.server.clock()
	for len(results) > 0 {
		var m *wire.Forwarded
		m, results = forwardedOf(results)
		m.Clock = clock
		framed, err := wire.Append(b, m)
		if err != nil {
			p.server.o.Logger.Error("results do not fit a message", "error", err)
			p.Close() // the other node tells its clients that nobody knows
			return b
		}
		b = framed
	}
	return b
}

// forwardedOf returns an answer with the first results, as many as are of the same batch and fit it, and the others.
func forwardedOf(results []result) (m *wire.Forwarded, rest []result) {
	m = &wire.Forwarded{Batch: results[0].batch}
	room, n := budget(replyBytes), 0
	for ; n < len(results) && n < wire.ForwardMax && results[n].batch == m.Batch; n++ {
		cycle := 0
		for _, step := range results[n].Outcome.Cycle {
			cycle += overhead + len(step.Name) + len(step.Metadata)
		}
		if !room.spend(cycle) {
			break
		}
		m.Results = append(m.Results, results[n].Result)
	}
	return m, results[n:]
}
