package server

import (
	"context"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/reads"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// queryQueue serves the queries of one connection sequentially, so that the connection's output can
// exceed its size limit by at most one response. Its goroutine runs only while queries are pending.
type queryQueue struct {
	mu      sync.Mutex // guards the fields below
	queue   []*request.Query
	running bool
}

// handleQuery admits a query and queues it. Stale reads have a separate queue, so that they do not
// wait behind reads that need the leader.
func (c *client) handleQuery(ctx context.Context, q *request.Query) {
	quotaName, res := c.principal.CheckRate(request.TypeOf(q.Message.Type()).Urgent)
	c.principal.EndQuery(quotaName)
	if res == nil {
		res = c.startRequest(0)
	}
	if res != nil {
		c.reject(q.Message.Type(), q.ID, res)
		return
	}
	c.queries.Add(1)
	q.ArrivedAt = time.Now()
	q.Span = c.handler.tracer.StartSpan(ctx, q.Message.Type(), q.Trace, q.Name)
	switch req := q.Message.(type) {
	case *wire.CloseOnDisconnect:
		m, res := c.deferClose(req)
		c.finishQuery(q, m, res)
		return
	case *wire.ReadKey:
		// This read can wait for a commit, so it must not delay other reads. Its response is small.
		c.handler.queries.Go(func() { c.serveReadKey(ctx, q, req) })
		return
	}
	queue := &c.linearizableReads
	if q.Stale {
		queue = &c.staleReads
	}
	if *queue == nil {
		*queue = &queryQueue{}
	}
	(*queue).add(q, func(queries []*request.Query) { c.serveQueries(ctx, queries) }, &c.handler.queries)
}

func (qq *queryQueue) add(q *request.Query, serve func([]*request.Query), wg *sync.WaitGroup) {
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
func (c *client) serveQueries(ctx context.Context, queries []*request.Query) {
	var batchErr *request.Result
	if !queries[0].Stale {
		batchErr = c.handler.replica.WaitReadIndex(ctx)
	}
	for _, q := range queries {
		if err := c.WaitWritable(); err != nil {
			batchErr = request.Reject(wire.ShuttingDown, 0, "connection is closing")
		}
		res := batchErr
		var m wire.Message
		req, isWatch := q.Message.(*wire.Watch)
		switch {
		case res != nil:
		case isWatch:
			m, res = c.startWatch(req)
		default:
			m, res = c.handler.reads.Execute(ctx, q)
			if status, ok := m.(*wire.StatusReply); ok {
				status.Removed = c.handler.clients.removed.Load() != nil
			}
		}
		c.finishQuery(q, m, res)
	}
}

// finishQuery sends the response m, or the failure res if that is not nil.
func (c *client) finishQuery(q *request.Query, m wire.Message, res *request.Result) {
	if res != nil {
		m = res.Failure(q.ID)
	} else {
		res = &request.Result{Outcome: wire.Outcome{Code: wire.OK}}
	}
	request.EndSpan(q.Span, res)
	c.endRequest(Request{Type: q.Message.Type(), Code: res.Outcome.Code, Name: q.Name, Span: q.Span}, q.ArrivedAt)
	c.queries.Add(-1)
	if reads.MinEncodedSize(m) < largeResponseBytes {
		c.send(m)
	} else {
		c.handler.buffers.Admit(c.Stream, func() { c.send(m) })
	}
	if q.Message.Type() == wire.TypeWatch && res.Outcome.Code == wire.OK {
		c.Wake() // events may be sent now that the response is queued
	}
	c.handler.requests.Done()
}

// largeResponseBytes is the minimum size of a response that must wait for space in the buffer
// budget.
const largeResponseBytes = 64 << 10

// serveReadKey responds to a client's ReadKey.
func (c *client) serveReadKey(ctx context.Context, q *request.Query, req *wire.ReadKey) {
	reply, res := c.handler.reads.ReadKey(ctx, q, req)
	_ = c.WaitWritable() // a closed connection discards the response
	c.finishQuery(q, reply, res)
}
