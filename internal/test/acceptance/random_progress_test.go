package acceptance

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

const (
	// maxGrantGap is the longest time without a grant for a client of the healthy majority.
	maxGrantGap = 15 * time.Second
	// progressTime leaves room for a transfer to a preferred leader and for a gap after it.
	progressTime = 32 * time.Second
	// maxLeaderChanges allows an election, a handover and a transfer to each of two better voters.
	maxLeaderChanges = 4

	attemptTimeout = 3 * time.Second
	maxSyncTime    = 600 * time.Millisecond // In the majority.
	hangTime       = 50 * time.Second       // Outlasts the run.

	// onlyFaults takes the place of a lock name, to omit the log from the trace of a failure.
	onlyFaults = "fault:"
)

// progressRun checks that a healthy majority serves its clients while all other faults persist. The
// method is from TigerBeetle's article "Simulation Testing For Liveness".
type progressRun struct {
	*workload
	rand     *rand.Rand
	majority []int
	outsider int  // The node whose disk and links are never repaired.
	isHung   bool // The outsider's writes hang.
}

// A permanentFault affects the outsider, or its links to the given nodes of the majority.
type permanentFault func(p *progressRun, peers []int)

var permanentFaults = []choice[permanentFault]{
	{"blocked client port", 3, onLinks(func(c *testcluster.Cluster, outsider, peer int) {
		c.Net.BlockPort(c.Name(peer), c.Addresses(outsider).Client)
	})},
	{"blocked Raft port", 1, onLinks(func(c *testcluster.Cluster, outsider, peer int) {
		c.Net.BlockPort(c.Name(peer), c.Addresses(outsider).Raft)
	})},
	{"no route to client ports", 1, onLinks(func(c *testcluster.Cluster, outsider, peer int) {
		c.Net.BlockPort(c.Name(outsider), c.Addresses(peer).Client)
	})},
	{"no route to Raft ports", 1, onLinks(func(c *testcluster.Cluster, outsider, peer int) {
		c.Net.BlockPort(c.Name(outsider), c.Addresses(peer).Raft)
	})},
	{"no outgoing packets", 1, onLinks(func(c *testcluster.Cluster, outsider, peer int) {
		c.Net.CutOneWay(c.Name(outsider), c.Name(peer))
	})},
	{"no incoming packets", 1, onLinks(func(c *testcluster.Cluster, outsider, peer int) {
		c.Net.CutOneWay(c.Name(peer), c.Name(outsider))
	})},
	{"unreachable for clients", 1, func(p *progressRun, _ []int) {
		for _, h := range p.hosts {
			p.cluster.Net.BlockPort(h.host, p.cluster.Addresses(p.outsider).Client)
		}
	}},
	{"hung writes", 3, func(p *progressRun, _ []int) {
		p.isHung = true
		p.disks[p.outsider].Load().SetSyncDelay(hangTime)
	}},
	{"hung reads", 1, func(p *progressRun, _ []int) { p.disks[p.outsider].Load().SetReadDelay(hangTime) }},
}

func onLinks(fault func(c *testcluster.Cluster, outsider, peer int)) permanentFault {
	return func(p *progressRun, peers []int) {
		for _, peer := range peers {
			fault(p.cluster, p.outsider, peer)
		}
	}
}

// progressSituations lists everything that a batch of progress runs must exercise.
func progressSituations() []string {
	situations := []string{
		"slow disk in the majority", "outsider leads", "outsider is preferred", "outsider serves",
		"outsider does not serve", "snapshot installed",
	}
	for _, f := range permanentFaults {
		situations = append(situations, "fault: "+f.name)
	}
	return situations
}

func newProgressRun(t *testing.T, s runSeed, total *coverage) *progressRun {
	t.Helper()
	r := s.newRand("progress")
	nodes := r.Perm(nodeCount)
	p := &progressRun{rand: r, outsider: nodes[0], majority: nodes[1:], workload: &workload{
		recorder: &recorder{start: time.Now(), coverage: total}, seed: s, names: []string{"a/x"},
		httpNodes: nodes[1:], gatewayTimeout: attemptTimeout, maxKeyTTL: client.DefaultTTL, isSlow: true,
		minGrace: 3 * maxSyncTime, // A session cannot open if that commit outlasts its validity.
	}}
	preferred := oneOf(r, nil, nodes[:1], nodes[:1], nodes[:2], nodes[1:2])
	p.countIf(slices.Contains(preferred, p.outsider), "outsider is preferred")
	p.startCluster(t, r, "", func(_ int, c *lockd.Config) { c.PreferredLeaders = namesOf(preferred) })
	t.Cleanup(p.cluster.CrashAll) // A graceful shutdown would keep the nodes busy until the disk returns.
	p.trace("fault: majority %v, preferred leaders %v", namesOf(p.majority), namesOf(preferred))
	p.hosts = []*appHost{p.newHost(t, "admin-any", adminRole, anyNode)}
	for _, node := range p.majority {
		p.hosts = append(p.hosts, p.newHost(t, "admin-"+p.cluster.Name(node), adminRole, node))
	}
	return p
}

func namesOf(nodes []int) (names []string) {
	for _, node := range nodes {
		names = append(names, fmt.Sprint("n", node+1))
	}
	return names
}

func (p *progressRun) run(ctx context.Context) {
	leader := p.cluster.Name(oneOf(p.rand, p.outsider, p.outsider, p.majority[0], p.majority[1]))
	_, err := p.cluster.Server(0).Execute(ctx, lockd.ClusterCommand{Kind: lockd.CommandTransfer, Node: leader})
	p.trace("fault: transfer to %s: error %v", leader, err)
	var held []*client.Lock
	if p.rand.IntN(2) == 0 {
		p.runTemporaryFault(ctx)
	} else {
		held = p.acquireOnEachHost(ctx)
	}
	p.startPermanentFaults(ctx)

	end := time.Now().Add(progressTime)
	var clients sync.WaitGroup
	for _, h := range p.hosts {
		for protocol, acquire := range map[string]acquireFunc{"Go": tryNative, "HTTP": tryHTTP, "Redis": tryRedis} {
			a := &actor{workload: p.workload, appHost: h, rand: p.seed.newRand(h.host + protocol)}
			clients.Go(func() { a.requireGrants(ctx, protocol, acquire, end) })
		}
	}
	p.limitLeaderChanges(ctx, end)
	clients.Wait()
	for _, l := range held {
		if l.Err() != nil {
			p.fail("lost hold", onlyFaults, "%s: %v", l.Name(), l.Err())
		}
	}
	// Such a leader grants locks only until its unwritten entries reach their memory limit, which
	// would take too many requests.
	if leader, _ := p.cluster.Leader(); p.isHung && leader == p.outsider {
		p.fail("hung leader", onlyFaults, "n%d still leads", leader+1)
	}
	p.checkReadiness(ctx)
}

func (p *progressRun) acquireOnEachHost(ctx context.Context) (held []*client.Lock) {
	for _, h := range p.hosts {
		l, err := h.client.TryLock(ctx, "held/"+h.host)
		if err != nil {
			p.fail("no progress", onlyFaults, "%s has no grant before the first fault: %v", h.host, err)
		} else if h.config.Grace == 0 { // With a grace period, a reconnection may end the session.
			held = append(held, l)
		}
	}
	pause(ctx, randomDuration(p.rand, client.DefaultTTL/5))
	return held
}

// runTemporaryFault writes entries during a fault, so that a node lags or has just restarted when
// the permanent faults begin.
func (p *progressRun) runTemporaryFault(ctx context.Context) {
	repair := p.startNodeFault(ctx, choose(p.seed, p.rand, nodeFaults), p.rand.IntN(nodeCount))
	defer repair()
	ctx, cancel := context.WithTimeout(ctx, randomDuration(p.rand, attemptTimeout))
	defer cancel()
	for a := p.newAdmin("backlog"); pause(ctx, 100*time.Millisecond); {
		_ = tryNative(ctx, a, "backlog") // The fault may prevent all grants.
	}
}

func (p *progressRun) startPermanentFaults(ctx context.Context) {
	p.countIf(p.leaderOr(ctx, anyNode) == p.outsider, "outsider leads")
	for range 1 + p.rand.IntN(3) {
		fault := choose(p.seed, p.rand, permanentFaults)
		peers := oneOf(p.rand, p.majority, p.majority[:1], p.majority[1:])
		p.trace("fault: %s on n%d, permanently; peers %v", fault.name, p.outsider+1, namesOf(peers))
		p.count("fault: " + fault.name)
		fault.value(p, peers)
	}
	delay := oneOf(p.rand, 30*time.Millisecond, 300*time.Millisecond, maxSyncTime)
	allAreSlow := p.rand.IntN(4) == 0
	for _, node := range p.majority {
		if allAreSlow || p.rand.IntN(4) == 0 {
			p.trace("fault: writes on n%d take %v", node+1, delay)
			p.count("slow disk in the majority")
			p.disks[node].Load().SetSyncDelay(delay)
		}
	}
}

// limitLeaderChanges blocks until end, and fails the run if the leadership keeps moving.
func (p *progressRun) limitLeaderChanges(ctx context.Context, end time.Time) {
	_, lastTerm := p.cluster.Leader()
	for changes := 0; time.Now().Before(end); pause(ctx, time.Second/2) {
		if leader, term := p.cluster.Leader(); term > lastTerm {
			p.trace("fault: n%d leads in term %d", leader+1, term)
			lastTerm = term
			changes++
		}
		if changes > maxLeaderChanges {
			p.fail("unstable leadership", onlyFaults, "the leader changed %d times", changes)
		}
	}
}

// An acquireFunc makes one attempt to acquire an unused lock.
type acquireFunc func(ctx context.Context, a *actor, name string) error

func tryNative(ctx context.Context, a *actor, name string) error {
	l, err := a.client.TryLock(ctx, name)
	if err == nil {
		_ = l.Unlock(ctx) // The client completes the release in the background.
	}
	return err
}

func tryHTTP(ctx context.Context, a *actor, name string) error {
	return a.exchange(ctx, http.MethodPost, lockPath(name), map[string]any{"ttl": "5m", "identity": a.host}, nil)
}

func tryRedis(ctx context.Context, a *actor, name string) error {
	c := a.newRedisClient()
	defer c.disconnect()
	c.via = a.appHost
	var reply redisReply
	if c.connect(ctx) {
		_ = c.conn.SetDeadline(time.Now().Add(attemptTimeout))
		reply = c.roundTrip(0, 0, "SET", name, "value", "NX", "EX", 300)
	}
	if !reply.isSuccess() {
		return fmt.Errorf("got reply %q", reply)
	}
	return nil
}

func (a *actor) attempt(ctx context.Context, acquire acquireFunc) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	return acquire(ctx, a, fmt.Sprint("progress/", a.rand.Uint64()))
}

// requireGrants acquires locks until end. It fails the run if the requests fail for maxGrantGap.
func (a *actor) requireGrants(ctx context.Context, protocol string, acquire acquireFunc, end time.Time) {
	for pause(ctx, min(time.Until(end), randomDuration(a.rand, 5*time.Second))) && time.Now().Before(end) {
		for start := time.Now(); ; pause(ctx, 100*time.Millisecond) {
			err := a.attempt(ctx, acquire)
			if gap := time.Since(start); gap > maxGrantGap {
				a.fail("no progress", onlyFaults, "the %s client on %s had no grant for %v: %v",
					protocol, a.host, gap, err)
				return
			}
			if err == nil {
				a.count(fmt.Sprintf("grant within %2d s", time.Since(start)/time.Second+1))
				break
			}
		}
	}
}

// checkReadiness checks that the majority is ready, and that the outsider is ready and healthy only
// if it serves. The outsider has had no HTTP callers so far.
func (p *progressRun) checkReadiness(ctx context.Context) {
	via := func(node int) *actor {
		host := *p.hosts[0]
		host.node = node
		return &actor{workload: p.workload, appHost: &host, rand: p.rand}
	}
	for _, node := range p.majority {
		if err := via(node).exchange(ctx, http.MethodGet, "/ready", nil, nil); err != nil {
			p.fail("readiness", onlyFaults, "n%d of the majority is not ready: %v", node+1, err)
		}
	}
	isReady := via(p.outsider).exchange(ctx, http.MethodGet, "/ready", nil, nil) == nil
	health, err := p.cluster.Server(p.majority[0]).Health(ctx)
	isHealthy := err == nil && !slices.ContainsFunc(health.Servers, func(s lockd.ServerHealth) bool { return !s.Fit })
	err = via(p.outsider).attempt(ctx, tryHTTP)
	p.countIf(err == nil, "outsider serves")
	p.countIf(err != nil, "outsider does not serve")
	if err != nil && (isReady || isHealthy) {
		p.fail("readiness", onlyFaults, "n%d grants no lock, but ready is %t and healthy is %t: %v",
			p.outsider+1, isReady, isHealthy, err)
	}
}
