package server

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
)

// query is a request that changes nothing.
type query struct {
	id      uint64
	trace   wire.TraceContext
	name    string // of the lock that it is about, if it is about one
	stale   bool   // it is answered from what this node has applied
	asked   wire.Message
	who     *access.Identity // nil: no rules are in force
	arrived time.Time
	span    trace.Span
}

// turns are queries of one connection that are answered one after the other, so that no more than one answer at a time is larger
// than what the client has room for. Their goroutine exists only while there are any.
type turns struct {
	mu      sync.Mutex // guards the fields below
	queue   []*query
	running bool
}

// query lets a query wait for its turn: those that need the leader do not hold up those that do not.
func (c *client) query(ctx context.Context, q *query) {
	identity, v := c.withinRate(q.asked.Type())
	if identity != "" {
		c.server.quotas.EndQuery(identity)
	}
	if v == nil {
		v = c.admit()
	}
	if v != nil {
		c.refuse(q.asked.Type(), q.id, v)
		return
	}
	q.arrived = time.Now()
	q.span = c.server.startSpan(ctx, q.asked.Type(), q.trace, q.name)
	t := &c.reads
	if q.stale {
		t = &c.views
	}
	if *t == nil {
		*t = &turns{}
	}
	(*t).add(q, func(queries []*query) { c.serveQueries(ctx, queries) }, &c.server.wg)
}

func (t *turns) add(q *query, serve func([]*query), wg *sync.WaitGroup) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.queue = append(t.queue, q)
	if t.running {
		return
	}
	t.running = true
	wg.Go(func() {
		for {
			t.mu.Lock()
			queries := t.queue
			t.queue = nil
			t.running = len(queries) > 0
			t.mu.Unlock()
			if len(queries) == 0 {
				return
			}
			serve(queries)
		}
	})
}

// serveQueries answers queries, all of them stale or none, after one look at where the log is.
func (c *client) serveQueries(ctx context.Context, queries []*query) {
	var refused *verdict
	if !queries[0].stale {
		refused = c.server.readIndex(ctx)
	}
	for _, q := range queries {
		if err := c.WaitWritable(); err != nil {
			refused = refusal(wire.ShuttingDown, 0, "the connection is being closed")
		}
		v := refused
		var m wire.Message
		ask, watches := q.asked.(*wire.Watch)
		switch {
		case v != nil:
		case watches:
			m, v = c.watch(ask)
		default:
			m, v = c.server.view(ctx, q)
		}
		if v != nil {
			m = v.failure(q.id)
		} else {
			v = &verdict{outcome: wire.Outcome{Code: wire.OK}}
		}
		endSpan(q.span, v)
		c.leaves(Request{Type: q.asked.Type(), Code: v.outcome.Code, Name: q.name, Span: q.span}, q.arrived)
		if minSize(m) < largeResponseBytes {
			c.send(m)
		} else {
			c.server.buffers.Admit(c.Stream, func() { c.send(m) })
		}
		if watches && v.outcome.Code == wire.OK {
			c.Wake() // behind the answer
		}
		c.server.answered()
	}
}

// largeResponseBytes is the size from which a response waits for space in the buffer budget.
const largeResponseBytes = 64 << 10

// minSize returns a lower bound for the encoded size of a response.
func minSize(m wire.Message) (n int) {
	switch m := m.(type) {
	case *wire.LockReply:
		for i := range m.Lock.Holders {
			n += len(m.Lock.Holders[i].Value) + len(m.Lock.Holders[i].Metadata)
		}
		for i := range m.Lock.Waiters {
			n += len(m.Lock.Waiters[i].Value) + len(m.Lock.Waiters[i].Metadata)
		}
	case *wire.SessionReply:
		for i := range m.Sessions {
			n += len(m.Sessions[i].Metadata)
		}
	case *wire.ListReply:
		for i := range m.Locks {
			n += len(m.Locks[i].Name)
		}
	}
	return n
}

// readIndex waits until this node has applied all that was answered anywhere before.
func (s *Server) readIndex(ctx context.Context) *verdict {
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	began := time.Now()
	index, err := s.o.Raft.Read(ctx)
	if err == nil {
		err = s.o.State.Wait(ctx, index) // Raft counts what it has handed over
	}
	switch {
	case err == nil:
		s.fresh.note(began)
		return nil
	case errors.Is(err, raft.ErrClosed), errors.Is(err, context.Canceled):
		return refusal(wire.ShuttingDown, 0, "the node is shutting down")
	case errors.Is(err, context.DeadlineExceeded):
		return refusal(wire.NoLeader, leaderless, "no leader has confirmed the read within "+leaderWait.String())
	}
	return refusal(wire.NoLeader, leaderless, err.Error())
}

// view answers a query from the state.
func (s *Server) view(ctx context.Context, q *query) (m wire.Message, v *verdict) {
	if ask, ok := q.asked.(*wire.Status); ok {
		m, v = s.status(ctx, ask, q.seesAll())
		if status, ok := m.(*wire.StatusReply); ok {
			status.Identities = q.tellIdentities(s.Identities(), q.seesAll())
		}
		return m, v
	}
	var age time.Duration
	if q.stale {
		age = s.age(ctx)
	}
	s.o.State.View(func(t *locktable.Table) {
		index, _ := t.Index()
		clock := s.clockOf(t)
		switch ask := q.asked.(type) {
		case *wire.CheckTokens:
			m = &wire.TokensReply{ID: q.id, Index: index, Clock: clock, Checks: checkTokens(t, ask)}
		case *wire.Get:
			lock, found := getLock(t, ask)
			q.hide(&lock)
			reply := &wire.LockReply{ID: q.id, Index: index, Clock: clock, Age: age, Found: found, Lock: lock}
			if ask.Mode != 0 {
				reply.Why = wire.Why(t.Why(&locktable.Acquire{Names: []string{ask.Name}, Mode: ask.Mode, Limit: ask.Limit}))
				reply.Why.Elsewhere = q.seen(reply.Why.Elsewhere)
				reply.Forecast = s.past.forecast(t, ask)
			}
			m = reply
		case *wire.List:
			reply := &wire.ListReply{ID: q.id, Index: index, Clock: clock, Age: age, Selected: ask.Select}
			if ask.Select {
				s.past.selectLocks(t, clock, ask, reply)
			} else {
				reply.Locks, reply.More = listLocks(t, ask)
			}
			m = reply
		case *wire.GetSession:
			m = &wire.SessionReply{ID: q.id, Index: index, Clock: clock, Age: age, Sessions: getSession(t, ask)}
		case *wire.ListSessions:
			sessions, more := listSessions(t, ask)
			m = &wire.SessionReply{ID: q.id, Index: index, Clock: clock, Age: age, More: more, Sessions: sessions}
		case *wire.History:
			m = s.past.holds(t, ask)
		case *wire.Top:
			m = s.past.top(t, ask)
		}
	})
	return m, nil
}

// status tells how this node is, by its own knowledge.
func (s *Server) status(ctx context.Context, ask *wire.Status, users bool) (wire.Message, *verdict) {
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	status, _, err := s.o.Raft.Status(ctx)
	if err != nil {
		return nil, refusal(wire.ShuttingDown, leaderless, err.Error())
	}
	m := &wire.StatusReply{
		ID: ask.ID, Node: s.self(), Leader: uint64(status.Leader.Node), Term: uint64(status.Term), Commit: uint64(status.Commit),
		Agent: s.o.Agent, HTTP: s.o.HTTP, Removed: s.removed.Load() != nil,
	}
	if s.o.HeldBackBy != nil {
		const most = 64 // of the message
		m.HeldBackBy = s.o.HeldBackBy()
		m.HeldBackBy = m.HeldBackBy[:min(len(m.HeldBackBy), most)]
	}
	if s.o.Budgets != nil {
		m.Budgets = s.o.Budgets(ctx)
	}
	if !users {
		for i := range m.Budgets {
			m.Budgets[i].Users = nil
		}
	}
	s.o.State.View(func(t *locktable.Table) {
		locks, living, _ := t.Len()
		m.Index, _ = t.Index()
		m.ClusterVersion, m.GrantsIn = t.Version(), t.EmbargoLeft()
		m.Clock, m.Locks, m.Sessions = s.clockOf(t), uint64(locks), uint64(living)
	})
	return m, nil
}

// freshness knows how old the applied state may be: there was a moment at which nothing was committed that it lacks.
type freshness struct {
	began   time.Time
	known   atomic.Int64 // that moment, since began; zero: there was none
	probing atomic.Bool
}

// note tells that the state holds all that was committed at this time.
func (s *freshness) note(at time.Time) {
	since := int64(at.Sub(s.began))
	for {
		known := s.known.Load()
		if since <= known || s.known.CompareAndSwap(known, since) {
			return
		}
	}
}

// ageMost is how old a state may be told to be before it is looked after.
const ageMost = 100 * time.Millisecond

// age returns how old the state may be, the longest time there is if nobody knows. If that is much, it makes sure that the next one
// who asks hears less.
func (s *Server) age(ctx context.Context) time.Duration {
	age := wire.Forever
	if known := s.fresh.known.Load(); known > 0 {
		age = max(0, time.Since(s.fresh.began)-time.Duration(known))
	}
	if age > ageMost && s.fresh.probing.CompareAndSwap(false, true) {
		s.wg.Go(func() {
			defer s.fresh.probing.Store(false)
			_ = s.readIndex(ctx) // it may fail: then the state goes on ageing
		})
	}
	return age
}
