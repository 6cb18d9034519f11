package acceptance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/security/access"
)

// poolMember is an application that calls RunShards.
type poolMember struct {
	*actor
	pool *poolRun
	// machine is the network host of a member that has its own client. It is empty if the member
	// shares the client and the session of an appHost with other actors.
	machine     string
	isBroken    bool                      // Every function fails until the faults end.
	pausedUntil atomic.Pointer[time.Time] // Functions do not return before this time.
	shutDownAt  atomic.Pointer[time.Time] // Time of the call of Shutdown by leave, or nil.
	cancel      context.CancelFunc
}

// runningShard is a shard whose function has been called.
type runningShard struct {
	*client.Lock
	member      *poolMember
	stop        <-chan struct{} // Done channel of the function's context.
	hasReturned atomic.Bool
}

// Err returns nil while the application may rely on the shard. Only a loss ends that period before
// the function returns, because the library must not release a shard under running work.
func (s *runningShard) Err() error {
	err := s.Lock.Err()
	if errors.Is(err, client.ErrReleased) && !s.hasReturned.Load() {
		return nil
	}
	return err
}

func (s *runningShard) String() string {
	return fmt.Sprintf("%s with token %d and count %d", s.Name(), s.Token(), s.PoolCount())
}

func (s *runningShard) isStopping() bool {
	select {
	case <-s.stop:
		return true
	default:
		return false
	}
}

// join starts a member.
func (p *poolRun) join(ctx context.Context) {
	a := p.operator.fork()
	a.appHost = oneOf(a.rand, a.hosts...)
	if !a.allowed(a.role, access.Hold, poolName) {
		a.appHost = p.operator.appHost
	}
	m := &poolMember{actor: a, pool: p, isBroken: a.rand.IntN(3) == 0 && a.chance("broken member")}
	m.pausedUntil.Store(new(time.Time))
	p.joined++
	if a.rand.IntN(4) > 0 && !m.useOwnClient(fmt.Sprint("member", p.round, "-", p.joined)) {
		return
	}
	a.trace("client: %s joins %s from machine %q", a.host, poolName, m.machine)
	runCtx, cancel := context.WithCancel(ctx)
	m.cancel = cancel
	p.members = append(p.members, m)
	p.running.Go(func() {
		m.runShards(runCtx)
		if m.machine != "" {
			m.shutDown(ctx)
		}
	})
}

func (m *poolMember) useOwnClient(machine string) (ok bool) {
	host := *m.appHost
	host.config.Dial = m.cluster.Net.Host(machine).Dial
	m.eachNode(func(node string) { m.cluster.Net.Delay(node, machine, hostLatency) })
	var err error
	if host.client, err = client.New(host.config); err != nil {
		m.fail("unexpected error", "", "%s: create a client: %v", machine, err)
	}
	m.appHost, m.machine, m.mayBeClosed = &host, machine, true
	return err == nil
}

func (m *poolMember) shutDown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), m.ttl+settleTime/4)
	defer cancel()
	_ = m.client.Shutdown(ctx) // It fails if the member cannot reach the cluster.
}

// runShards runs shards until the member leaves. It starts again while the pool does not exist, as
// a supervised process would.
func (m *poolMember) runShards(ctx context.Context) {
	var options []client.Option
	if m.chance("lock-delay") {
		options = append(options, client.LockDelay(randomDuration(m.rand, 500*time.Millisecond)))
	}
	if m.chance("stop on break") {
		options = append(options, client.StopOnBreak())
	}
	for {
		start, prevToken := time.Now(), m.oracle.newestToken()
		err := m.client.RunShards(ctx, poolName, func(ctx context.Context, l *client.Lock) error {
			return m.runShard(ctx, l, prevToken)
		}, options...)
		if !errors.Is(err, client.ErrNoPool) {
			at := m.shutDownAt.Load()
			startedTooLate := errors.Is(err, client.ErrClosed) && at != nil && !start.Before(*at)
			if err != nil && !startedTooLate {
				m.fail("unexpected error", poolName, "%s: run the shards of %s: %v", m.host, poolName, err)
			}
			return
		}
		m.count("member without a pool")
		if !pause(ctx, 300*time.Millisecond) {
			return
		}
	}
}

// runShard is the application's function. Until the faults end, it may fail or return by itself. It
// often needs some time to stop.
func (m *poolMember) runShard(ctx context.Context, l *client.Lock, prevToken uint64) (err error) {
	s := &runningShard{Lock: l, member: m, stop: ctx.Done()}
	defer m.pool.endShard(s)
	m.pool.startShard(s)
	req := request{names: []string{l.Name()}, mode: client.ModeExclusive, isCandidate: true, prevToken: prevToken}
	m.registerClaim(req, s, -1)

	r := rand.New(rand.NewPCG(uint64(m.seed), l.Token()))
	endsEarly := m.isBroken || (r.IntN(3) == 0 && m.seed.chance(r, "shard ends by itself"))
	result := client.Result{Outcome: client.OutcomeSucceeded}
	switch {
	case !endsEarly || !pause(ctx, randomDuration(r, time.Second)) || m.pool.isCalm.Load():
		<-ctx.Done()
		m.countIf(errors.Is(context.Cause(ctx), client.ErrMoved), "shard moved")
		m.countIf(errors.Is(context.Cause(ctx), client.ErrLockLost), "shard lost")
		err, result.Outcome = oneOf(r, ctx.Err(), context.Cause(ctx)), client.OutcomeInterrupted
	case m.isBroken || r.IntN(2) == 0:
		m.count("shard failed")
		err, result.Outcome = errors.New("secret"), client.OutcomeFailed
	default:
		m.count("shard returned")
	}
	ctx = context.WithoutCancel(ctx)
	pause(ctx, oneOf(r, 0, randomDuration(r, 50*time.Millisecond), randomDuration(r, time.Second)))
	pause(ctx, time.Until(*m.pausedUntil.Load()))
	m.expectFunctionResult(l, client.Result{}, result)
	return err
}

// startShard checks the order of the tokens of a shard, and that the running shards agree on the
// count. The oracle checks that no other hold overlaps with s.
func (p *poolRun) startShard(s *runningShard) {
	// A hold that was broken with --now may outlast the start of the next one.
	isExclusive := func(s *runningShard) bool { return s.Err() == nil && !p.oracle.grantOf(s.Token()).brokenNow }
	p.mu.Lock()
	defer p.mu.Unlock()
	p.shards[s.Token()], p.lastChange = s, time.Now()
	if !isExclusive(s) {
		return
	}
	if last := p.lastTokens[s.Name()]; s.Token() <= last {
		p.fail("token order", s.Name(), "%v starts after token %d", s, last)
	}
	p.lastTokens[s.Name()] = s.Token()
	for _, other := range p.shards {
		if other.PoolCount() != s.PoolCount() && isExclusive(other) {
			p.fail("two counts", poolName, "%v starts while %v runs", s, other)
		}
	}
	p.countIf(p.lastCount > 0 && s.PoolCount() > 0 && s.PoolCount() != p.lastCount, "shard with another count")
	p.countIf(s.PoolCount() == 0, "listed shard")
	p.countIf(s.member.machine == "", "shard in a shared session")
	p.lastCount = s.PoolCount()
}

func (p *poolRun) endShard(s *runningShard) {
	s.hasReturned.Store(true)
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.shards, s.Token())
	p.lastChange = time.Now()
}

// describeImbalance returns the empty string if exactly the items of the pool are running, the
// members' numbers of shards differ by at most one, and no shard has started or stopped recently.
func (p *poolRun) describeImbalance() string {
	items := p.oracle.itemNames()
	p.mu.Lock()
	defer p.mu.Unlock()
	var running []string
	counts := make([]int, len(p.members))
	for _, token := range slices.Sorted(maps.Keys(p.shards)) {
		s := p.shards[token]
		i := slices.Index(p.members, s.member)
		if i < 0 || s.isStopping() {
			return fmt.Sprintf("%v is still stopping", s)
		}
		running = append(running, s.Name())
		counts[i]++
	}
	switch {
	case len(items) == 0 || !slices.Equal(sorted(running), sorted(items)):
		return fmt.Sprintf("the running shards are %v, want %v", sorted(running), sorted(items))
	case slices.Max(counts)-slices.Min(counts) > 1:
		return fmt.Sprintf("the members of %s run %v shards", poolName, counts)
	case time.Since(p.lastChange) < stableTime:
		return fmt.Sprintf("the shards of %s keep starting and stopping", poolName)
	}
	return ""
}

// removeMember removes a random member from the list and returns it.
func (p *poolRun) removeMember() *poolMember {
	i := p.operator.rand.IntN(len(p.members))
	m := p.members[i]
	p.members = slices.Delete(p.members, i, i+1)
	return m
}

// leave stops a member in an orderly way, through its context or with Shutdown.
func (p *poolRun) leave(ctx context.Context) {
	m := p.removeMember()
	p.trace("client: %s on machine %q leaves %s", m.host, m.machine, poolName)
	if m.machine == "" || p.operator.rand.IntN(2) == 0 {
		m.cancel()
		return
	}
	p.count("member shut down")
	m.shutDownAt.Store(new(time.Now()))
	p.running.Go(func() {
		m.shutDown(ctx)
		m.cancel()
	})
}

// kill disconnects and stops a member. Only the end of an earlier fault can reconnect it.
func (p *poolRun) kill(context.Context) {
	m := p.removeMember()
	defer m.cancel()
	if m.machine == "" {
		return
	}
	p.trace("fault: %s is killed", m.machine)
	p.count("member killed")
	p.cluster.Isolate(m.machine)
	if p.operator.rand.IntN(2) == 0 {
		p.cluster.Net.Reset(m.machine)
	}
}

// disturb starts a network fault of a member. It may also block the member's functions for that
// time, which resembles a paused process.
func (p *poolRun) disturb(ctx context.Context) {
	r := p.operator.rand
	m := oneOf(r, p.members...)
	if m.machine == "" {
		return
	}
	duration := randomDuration(r, 2*m.ttl)
	if r.IntN(2) == 0 {
		p.count("member paused")
		m.pausedUntil.Store(new(time.Now().Add(duration)))
	}
	p.startClientFault(ctx, choose(p.seed, r, clientFaults), m.machine, duration)
}
