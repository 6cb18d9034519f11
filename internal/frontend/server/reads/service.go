package reads

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/link"
	"github.com/lockd/lockd/internal/frontend/server/local"
	"github.com/lockd/lockd/internal/frontend/server/lockhistory"
	"github.com/lockd/lockd/internal/frontend/server/policy"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

// Options configures a [Service].
type Options struct {
	Node        *local.Node
	Replica     *local.Replica
	Router      *link.Router
	Policy      *policy.Policy
	History     *lockhistory.Service
	Diagnostics Diagnostics
	JobPrefixes request.JobPrefixes
}

// Service executes the queries of a node. It is safe for concurrent use.
type Service struct {
	opts       Options
	refreshing atomic.Bool    // stateAge is requesting a read index
	refresh    sync.WaitGroup // tracks that request
}

// New returns a service.
func New(opts Options) *Service { return &Service{opts: opts} }

// Wait blocks until the service's goroutine has exited. All calls of Execute must have returned,
// and their contexts must be done.
func (s *Service) Wait() { s.refresh.Wait() }

// Execute runs a query against the local state, and returns its response or a rejection.
func (s *Service) Execute(ctx context.Context, q *request.Query) (m wire.Message, res *request.Result) {
	switch req := q.Message.(type) {
	case *wire.CheckCertificate:
		return s.opts.Policy.CheckCertificate(q, req)
	case *wire.Status:
		return s.status(ctx, q)
	case *wire.History:
		return s.queryHistory(ctx, q, req)
	}
	var age time.Duration
	if q.Stale {
		age = s.stateAge(ctx)
	}
	readClock := s.opts.Replica.ClockInView
	if reportsAges(q.Message) {
		// A stale read does not wait for the leader, unless it has to wait for liveness anyway.
		s.opts.Router.RefreshClock(ctx, !q.Stale || wantsLiveness(q.Message))
		readClock = s.opts.Router.EstimateClock
	}
	var targets livenessTargets
	s.opts.Replica.View(func(t *locktable.Table) {
		index, _ := t.Index()
		clock := readClock(t)
		switch req := q.Message.(type) {
		case *wire.CheckTokens:
			reply := &wire.TokensReply{ID: q.ID, Index: index, Clock: clock}
			reply.Checks, res = checkTokens(t, req)
			m = reply
		case *wire.Get:
			lock, found := getLock(t, req, clock)
			redactLock(q, &lock)
			reply := &wire.LockReply{ID: q.ID, Index: index, Clock: clock, Age: age, Found: found, Lock: lock}
			if req.Mode != 0 {
				acquire := &locktable.Acquire{Names: []string{req.Name}, Mode: req.Mode, Limit: req.Limit}
				reply.Explanation = wire.Explanation(t.Explain(acquire))
				reply.Lock.Limit = t.LimitFor(acquire)
				reply.Explanation.Elsewhere = visibleNames(q, reply.Explanation.Elsewhere)
				reply.Forecast = s.opts.History.Forecast(t, req, resolveSession(t, req.Session))
			}
			m = reply
		case *wire.List:
			reply := &wire.ListReply{ID: q.ID, Index: index, Clock: clock, Age: age}
			s.list(t, q, req, reply)
			m = reply
		case *wire.ListJobs:
			m = s.listJobs(t, q, req, clock)
		case *wire.GetPool:
			m = getPool(t, q, req)
		case *wire.ListPools:
			m = listPools(t, q, req)
		case *wire.GetSession:
			m = &wire.SessionReply{ID: q.ID, Index: index, Clock: clock, Age: age, Sessions: getSession(t, req)}
		case *wire.ListSessions:
			sessions, more := listSessions(t, req)
			m = &wire.SessionReply{ID: q.ID, Index: index, Clock: clock, Age: age, More: more, Sessions: sessions}
		case *wire.Top:
			m = s.opts.History.Top(t, req)
		}
		if wantsLiveness(q.Message) {
			targets = findLivenessTargets(t, m)
		}
	})
	if res != nil {
		return nil, res
	}
	s.fillLiveness(ctx, targets)
	return m, nil
}

// reportsAges reports whether the response to a query describes how long holds have lasted.
func reportsAges(m wire.Message) bool {
	t := m.Type()
	return t == wire.TypeGet || t == wire.TypeList || t == wire.TypeGetSession || t == wire.TypeListJobs
}

// refreshAge is the age of the state above which a stale read triggers a refresh.
const refreshAge = 100 * time.Millisecond

// stateAge returns an upper bound for the age of the applied state, or [wire.Forever] if it is
// unknown. If the age exceeds refreshAge, stateAge requests a read index in the background, so that
// later reads get a tighter bound.
func (s *Service) stateAge(ctx context.Context) time.Duration {
	age := wire.Forever
	if confirmedAt, ok := s.opts.Replica.ConfirmedAt(); ok {
		age = max(0, time.Since(confirmedAt))
	}
	if age > refreshAge && s.refreshing.CompareAndSwap(false, true) {
		s.refresh.Go(func() {
			defer s.refreshing.Store(false)
			_ = s.opts.Replica.WaitReadIndex(ctx) // on failure, the age keeps growing
		})
	}
	return age
}

// queryHistory returns this node's records for a History request.
func (s *Service) queryHistory(
	ctx context.Context, q *request.Query, req *wire.History,
) (wire.Message, *request.Result) {
	reply, err := s.opts.History.Query(ctx, req, q.VisiblePrefixes(""), q.ArrivedAt)
	switch {
	case errors.Is(err, lockhistory.ErrOff):
		return nil, request.Reject(wire.Unsupported, 0, err.Error())
	case err != nil:
		return nil, request.Overloaded(err.Error())
	}
	return reply, nil
}

// ReadKey returns the leader's response to req, or a rejection. It can wait for a commit.
func (s *Service) ReadKey(ctx context.Context, q *request.Query, req *wire.ReadKey) (*wire.KeyReply, *request.Result) {
	reply, res := s.opts.Router.ReadKey(ctx, req)
	// The request may have been admitted for a key of the caller that has since ended.
	if res == nil && !q.CanSee(req.Name) && reply.Key.Account != q.Identity.Name {
		return nil, policy.Deny(q.Identity, access.See, req.Name)
	}
	return reply, res
}

// Leases returns the valid leases on the named lock that have the given lease ID, oldest first. The
// read is linearizable, and waits for a leader until ctx ends. It bypasses the access rules, so the
// caller must check them.
func (s *Service) Leases(ctx context.Context, name string, id wire.ID) (leases []locktable.Lease, err error) {
	for res := s.opts.Replica.WaitReadIndex(ctx); res != nil; res = s.opts.Replica.WaitReadIndex(ctx) {
		if res.Outcome.Code != wire.NoLeader || !sleep.For(ctx, res.RetryAfter) {
			return nil, fmt.Errorf("look up lease: %s", res.Text)
		}
	}
	s.opts.Replica.View(func(t *locktable.Table) { leases = t.LeasesByID(name, id) })
	return leases, nil
}

// MinEncodedSize returns a lower bound for the encoded size of a response.
func MinEncodedSize(m wire.Message) (n int) {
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
	case *wire.PoolReply:
		for i := range m.Items {
			n += len(m.Items[i].Name) + len(m.Items[i].Metadata)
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
