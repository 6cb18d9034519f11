package server

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/internal/frontend/server/lockhistory"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/raft"
)

// query is a read-only request.
type query struct {
	id        uint64
	trace     wire.TraceContext
	name      string // lock name, if the query refers to a single lock
	stale     bool   // read the local state without a read index
	request   wire.Message
	identity  *access.Identity // nil if access control is off
	arrivedAt time.Time
	span      trace.Span
}

// queryQueue serves the queries of one connection sequentially, so that the connection's output can
// exceed its size limit by at most one response. Its goroutine runs only while queries are pending.
type queryQueue struct {
	mu      sync.Mutex // guards the fields below
	queue   []*query
	running bool
}

// handleQuery admits a query and queues it. Stale reads have a separate queue, so that they do not
// wait behind reads that need the leader.
func (c *client) handleQuery(ctx context.Context, q *query) {
	quotaName, res := c.checkRate(requestTypes[q.request.Type()].urgent)
	if quotaName != "" {
		c.server.quotas.EndQuery(quotaName)
	}
	if res == nil {
		res = c.startRequest(0)
	}
	if res != nil {
		c.reject(q.request.Type(), q.id, res)
		return
	}
	c.queries.Add(1)
	q.arrivedAt = time.Now()
	q.span = c.server.startSpan(ctx, q.request.Type(), q.trace, q.name)
	switch req := q.request.(type) {
	case *wire.CloseOnDisconnect:
		m, res := c.deferClose(req)
		c.finishQuery(q, m, res)
		return
	case *wire.ReadKey:
		// This read can wait for a commit, so it must not delay other reads. Its response is small.
		c.server.wg.Go(func() { c.serveReadKey(ctx, q, req) })
		return
	}
	queue := &c.linearizableReads
	if q.stale {
		queue = &c.staleReads
	}
	if *queue == nil {
		*queue = &queryQueue{}
	}
	(*queue).add(q, func(queries []*query) { c.serveQueries(ctx, queries) }, &c.server.wg)
}

func (qq *queryQueue) add(q *query, serve func([]*query), wg *sync.WaitGroup) {
	qq.mu.Lock()
	defer qq.mu.Unlock()
	qq.queue = append(qq.queue, q)
	if qq.running {
		return
	}
	qq.running = true
	wg.Go(func() {
		for {
			qq.mu.Lock()
			queries := qq.queue
			qq.queue = nil
			qq.running = len(queries) > 0
			qq.mu.Unlock()
			if len(queries) == 0 {
				return
			}
			serve(queries)
		}
	})
}

// serveQueries responds to a batch of queries that are either all stale or all linearizable.
// Linearizable queries share one read index.
func (c *client) serveQueries(ctx context.Context, queries []*query) {
	var batchErr *result
	if !queries[0].stale {
		batchErr = c.server.waitReadIndex(ctx)
	}
	for _, q := range queries {
		if err := c.WaitWritable(); err != nil {
			batchErr = rejection(wire.ShuttingDown, 0, "connection is closing")
		}
		res := batchErr
		var m wire.Message
		req, isWatch := q.request.(*wire.Watch)
		switch {
		case res != nil:
		case isWatch:
			m, res = c.startWatch(req)
		default:
			m, res = c.server.execute(ctx, q)
		}
		c.finishQuery(q, m, res)
	}
}

// finishQuery sends the response m, or the failure res if that is not nil.
func (c *client) finishQuery(q *query, m wire.Message, res *result) {
	if res != nil {
		m = res.failure(q.id)
	} else {
		res = &result{outcome: wire.Outcome{Code: wire.OK}}
	}
	endSpan(q.span, res)
	c.endRequest(Request{Type: q.request.Type(), Code: res.outcome.Code, Name: q.name, Span: q.span}, q.arrivedAt)
	c.queries.Add(-1)
	if minEncodedSize(m) < largeResponseBytes {
		c.send(m)
	} else {
		c.server.buffers.Admit(c.Stream, func() { c.send(m) })
	}
	if q.request.Type() == wire.TypeWatch && res.outcome.Code == wire.OK {
		c.Wake() // events may be sent now that the response is queued
	}
	c.server.requestDone()
}

// largeResponseBytes is the minimum size of a response that must wait for space in the buffer
// budget.
const largeResponseBytes = 64 << 10

// minEncodedSize returns a lower bound for the encoded size of a response.
func minEncodedSize(m wire.Message) (n int) {
	switch m := m.(type) {
	case *wire.LockReply:
		for i := range m.Lock.Holders {
			n += len(m.Lock.Holders[i].Value) + len(m.Lock.Holders[i].Metadata)
		}
		for i := range m.Lock.Waiters {
			n += len(m.Lock.Waiters[i].Value) + len(m.Lock.Waiters[i].Metadata)
		}
	case *wire.JobsReply:
		for i := range m.Jobs {
			n += len(m.Jobs[i].Name) + len(m.Jobs[i].Last.Metadata) + len(m.Jobs[i].Running.Metadata)
		}
	case *wire.SessionReply:
		for i := range m.Sessions {
			n += len(m.Sessions[i].Metadata) + sessionLocksSize(&m.Sessions[i])
		}
	case *wire.HistoryReply:
		n = lockhistory.MinSize(m)
	case *wire.ListReply:
		for i := range m.Locks {
			n += len(m.Locks[i].Name) + len(m.Locks[i].Metadata)
		}
	}
	return n
}

// waitReadIndex blocks until this node has applied every entry that was committed before the call.
// It returns a rejection if that fails.
func (s *Server) waitReadIndex(ctx context.Context) *result {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	start := time.Now()
	index, err := s.opts.Raft.Read(ctx)
	if err == nil {
		err = s.opts.State.Wait(ctx, index) // Raft may return before the entries are applied
	}
	switch {
	case err == nil:
		s.freshness.advance(start)
		return nil
	case errors.Is(err, raft.ErrClosed), errors.Is(err, context.Canceled):
		return rejection(wire.ShuttingDown, 0, "the node is shutting down")
	case errors.Is(err, context.DeadlineExceeded):
		return unconfirmedRead()
	}
	return rejection(wire.NoLeader, noLeaderRetryAfter, err.Error())
}

func unconfirmedRead() *result {
	return rejection(wire.NoLeader, noLeaderRetryAfter, "read not confirmed by a leader within "+leaderTimeout.String())
}

// execute runs a query against the local state.
func (s *Server) execute(ctx context.Context, q *query) (m wire.Message, res *result) {
	if req, ok := q.request.(*wire.CheckCertificate); ok {
		return s.checkCertificate(q, req)
	}
	if req, ok := q.request.(*wire.Status); ok {
		m, res = s.status(ctx, req, q.canSeeAll())
		if status, ok := m.(*wire.StatusReply); ok {
			status.Identities = q.visibleIdentities(s.Identities(), q.canSeeAll())
		}
		return m, res
	}
	if req, ok := q.request.(*wire.History); ok {
		return s.queryHistory(ctx, q, req)
	}
	var age time.Duration
	if q.stale {
		age = s.stateAge(ctx)
	}
	readClock := s.clockInView
	if reportsAges(q.request) {
		s.refreshClock(ctx, q)
		readClock = s.estimateClock
	}
	var targets livenessTargets
	s.opts.State.View(func(t *locktable.Table) {
		index, _ := t.Index()
		clock := readClock(t)
		switch req := q.request.(type) {
		case *wire.CheckTokens:
			reply := &wire.TokensReply{ID: q.id, Index: index, Clock: clock}
			reply.Checks, res = checkTokens(t, req)
			m = reply
		case *wire.Get:
			lock, found := getLock(t, req, clock)
			q.redactLock(&lock)
			reply := &wire.LockReply{ID: q.id, Index: index, Clock: clock, Age: age, Found: found, Lock: lock}
			if req.Mode != 0 {
				acquire := &locktable.Acquire{Names: []string{req.Name}, Mode: req.Mode, Limit: req.Limit}
				reply.Explanation = wire.Explanation(t.Explain(acquire))
				reply.Lock.Limit = t.LimitFor(acquire)
				reply.Explanation.Elsewhere = q.visibleNames(reply.Explanation.Elsewhere)
				reply.Forecast = s.history.Forecast(t, req, resolveSession(t, req.Session))
			}
			m = reply
		case *wire.List:
			reply := &wire.ListReply{ID: q.id, Index: index, Clock: clock, Age: age}
			s.list(t, q, req, reply)
			m = reply
		case *wire.ListJobs:
			m = s.listJobs(t, q, req, clock)
		case *wire.GetSession:
			m = &wire.SessionReply{ID: q.id, Index: index, Clock: clock, Age: age, Sessions: getSession(t, req)}
		case *wire.ListSessions:
			sessions, more := listSessions(t, req)
			m = &wire.SessionReply{ID: q.id, Index: index, Clock: clock, Age: age, More: more, Sessions: sessions}
		case *wire.Top:
			m = s.history.Top(t, req)
		}
		if wantsLiveness(q.request) {
			targets = findLivenessTargets(t, m)
		}
	})
	if res != nil {
		return nil, res
	}
	s.fillLiveness(ctx, targets)
	return m, nil
}

// status returns the node's local view of its status. The top consumers of the budgets are included
// only if withConsumers is true.
func (s *Server) status(ctx context.Context, req *wire.Status, withConsumers bool) (wire.Message, *result) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	status, _, err := s.opts.Raft.Status(ctx)
	if err != nil {
		return nil, rejection(wire.ShuttingDown, noLeaderRetryAfter, err.Error())
	}
	m := &wire.StatusReply{
		ID:      req.ID,
		Node:    s.nodeID(),
		Leader:  uint64(status.Leader.Node),
		Term:    uint64(status.Term),
		Commit:  uint64(status.Commit),
		Agent:   s.opts.Agent,
		HTTP:    s.opts.HTTP,
		Removed: s.removed.Load() != nil,
	}
	if s.opts.IncompatibleMembers != nil {
		const maxBlockers = 64 // limit of the protocol
		m.UpgradeBlockers = s.opts.IncompatibleMembers()
		m.UpgradeBlockers = m.UpgradeBlockers[:min(len(m.UpgradeBlockers), maxBlockers)]
	}
	if s.opts.Budgets != nil {
		m.Budgets = s.opts.Budgets(ctx)
	}
	if !withConsumers {
		for i := range m.Budgets {
			m.Budgets[i].Consumers = nil
		}
	}
	s.opts.State.View(func(t *locktable.Table) {
		locks, sessions, _ := t.Len()
		m.Index, _ = t.Index()
		m.ClusterVersion, m.EmbargoRemaining = t.Version(), t.EmbargoLeft()
		m.Clock = s.clockInView(t)
		m.Locks = uint64(locks)
		m.Sessions = uint64(sessions)
	})
	return m, nil
}

// freshness tracks the latest time at which the applied state was known to include all committed
// entries.
type freshness struct {
	epoch        time.Time
	latestOffset atomic.Int64 // the tracked time as an offset from epoch; 0 if there is none yet
	refreshing   atomic.Bool
}

// advance records that the state includes all entries that were committed at time t.
func (f *freshness) advance(t time.Time) {
	offset := int64(t.Sub(f.epoch))
	for {
		latest := f.latestOffset.Load()
		if offset <= latest || f.latestOffset.CompareAndSwap(latest, offset) {
			return
		}
	}
}

// refreshAge is the age of the state above which a stale read triggers a refresh.
const refreshAge = 100 * time.Millisecond

// stateAge returns an upper bound for the age of the applied state, or [wire.Forever] if it is
// unknown. If the age exceeds refreshAge, stateAge requests a read index in the background, so that
// later reads get a tighter bound.
func (s *Server) stateAge(ctx context.Context) time.Duration {
	age := wire.Forever
	if latest := s.freshness.latestOffset.Load(); latest > 0 {
		age = max(0, time.Since(s.freshness.epoch)-time.Duration(latest))
	}
	if age > refreshAge && s.freshness.refreshing.CompareAndSwap(false, true) {
		s.wg.Go(func() {
			defer s.freshness.refreshing.Store(false)
			_ = s.waitReadIndex(ctx) // on failure, the age keeps growing
		})
	}
	return age
}
