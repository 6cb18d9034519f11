//go:build unix

package redis_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	mathrand "math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	redsyncpool "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	goredis "github.com/redis/go-redis/v9"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/integrations/internal/gatewaytest"
)

const (
	// busyLock changes its holder during faults. pinnedLock has one holder throughout each fault.
	busyLock, pinnedLock = "busy", "pinned"

	// contentionTTL is short, because a lock whose reply is lost stays unavailable for that long.
	contentionTTL = 500 * time.Millisecond
)

// TestClientsNeverOverlap kills the leader and a gateway while Redis and native clients contend.
func TestClientsNeverOverlap(t *testing.T) {
	t.Parallel()
	c := startContention(t, 0)
	rounds := size(3, 30)
	for round := range rounds {
		c.waitForProgress()
		c.injectFault(round)
	}
	c.waitForProgress()
	holds := c.stop()
	for _, violation := range violations(holds) {
		t.Error(violation)
	}
	counts := map[string]int{}
	for _, h := range holds {
		counts[h.contender]++
	}
	t.Logf("%d holds in %d rounds of faults: %v", len(holds), rounds, counts)
}

// TestOverlapIsDetected runs the same workload with the Redis clients in another database, where
// they do not exclude the native clients.
func TestOverlapIsDetected(t *testing.T) {
	t.Parallel()
	c := startContention(t, 1)
	gatewaytest.WaitUntil(t, "two holds to overlap", func() bool {
		return slices.ContainsFunc(violations(c.history()), func(v violation) bool { return v.overlap })
	})
}

// A hold is a period in which a client was entitled to use a lock.
type hold struct {
	name, contender string
	token           uint64
	start, end      time.Time
}

// A violation is two holds of one lock that overlap, or whose tokens do not increase.
type violation struct {
	first, second hold
	overlap       bool
}

func (v violation) String() string {
	return fmt.Sprintf("%s: %s acquired token %d at %v after the end of token %d of %s", v.first.name,
		v.second.contender, v.second.token, v.second.start.Sub(v.first.end), v.first.token, v.first.contender)
}

func violations(holds []hold) []violation {
	slices.SortFunc(holds, func(a, b hold) int { return a.start.Compare(b.start) })
	var found []violation
	previous := map[string]hold{}
	for _, h := range holds {
		last := previous[h.name]
		if overlap := h.start.Before(last.end); overlap || h.token <= last.token {
			found = append(found, violation{first: last, second: h, overlap: overlap})
		}
		previous[h.name] = h
	}
	return found
}

// A grant is a lock that a contender has acquired.
type grant struct {
	token      uint64
	validUntil func() time.Time
	extend     func(context.Context) // moves validUntil if it succeeds
	release    func(context.Context)
	expires    bool // the lock ends without a release
}

// A contender tries to acquire a lock once. Errors are expected during faults.
type contender func(ctx context.Context, name string) (*grant, error)

// fencingToken fails if the client that stored value no longer holds the lock.
func fencingToken(ctx context.Context, r *goredis.Client, name, value string) (uint64, error) {
	return r.Do(ctx, "LOCKD.TOKEN", name, value).Uint64()
}

func redsyncContender(r *goredis.Client) contender {
	locks := redsync.New(redsyncpool.NewPool(r))
	return func(ctx context.Context, name string) (*grant, error) {
		mutex := locks.NewMutex(name, redsync.WithExpiry(contentionTTL), redsync.WithTimeoutFactor(1))
		if err := mutex.TryLockContext(ctx); err != nil {
			return nil, err
		}
		token, err := fencingToken(ctx, r, name, mutex.Value())
		return &grant{
			token: token, validUntil: mutex.Until, expires: true,
			extend:  func(ctx context.Context) { _, _ = mutex.ExtendContext(ctx) },
			release: func(ctx context.Context) { _, _ = mutex.UnlockContext(ctx) },
		}, err
	}
}

func redislockContender(r *goredis.Client) contender {
	return func(ctx context.Context, name string) (*grant, error) {
		// Unlike redsync, this contender allows no margin for clock drift.
		deadline := time.Now().Add(contentionTTL)
		lock, err := redislock.Obtain(ctx, r, name, contentionTTL, nil)
		if err != nil {
			return nil, err
		}
		token, err := fencingToken(ctx, r, name, lock.Token())
		return &grant{
			token: token, validUntil: func() time.Time { return deadline }, expires: true,
			extend: func(ctx context.Context) {
				if sent := time.Now(); lock.Refresh(ctx, contentionTTL, nil) == nil {
					deadline = sent.Add(contentionTTL)
				}
			},
			release: func(ctx context.Context) { _ = lock.Release(ctx) },
		}, err
	}
}

// sessionContender waits in the queue, so it receives the lock as soon as a key ends.
func sessionContender(native *client.Client) contender {
	return func(ctx context.Context, name string) (*grant, error) {
		lock, err := native.Lock(ctx, name, client.MaxWait(contentionTTL))
		if err != nil {
			return nil, err
		}
		return &grant{
			token: lock.Token(), validUntil: lock.ValidUntil,
			extend:  func(context.Context) {},
			release: func(ctx context.Context) { _ = lock.Unlock(ctx) },
		}, nil
	}
}

func leaseContender(native *client.Client) contender {
	return func(ctx context.Context, name string) (*grant, error) {
		lease, err := native.TryLease(ctx, name, contentionTTL)
		if err != nil {
			return nil, err
		}
		return &grant{
			token: lease.Token(), validUntil: lease.ValidUntil, expires: true,
			extend:  func(ctx context.Context) { _ = lease.Renew(ctx, contentionTTL) },
			release: func(ctx context.Context) { _ = lease.Release(ctx) },
		}, nil
	}
}

// A contention is a cluster with two gateways, and the clients that contend for its locks.
type contention struct {
	t          *testing.T
	cluster    *gatewaytest.Cluster
	gateways   [2]*gatewaytest.Gateway
	redis      [2]*goredis.Client // one for each gateway
	contenders map[string]contender
	cancel     context.CancelFunc
	workers    sync.WaitGroup

	mu    sync.Mutex // guards holds
	holds []hold
}

// startContention starts the workload, with the Redis clients in the given database.
func startContention(t *testing.T, database int) *contention {
	cluster := gatewaytest.Start(t, gatewaytest.Options{})
	c := &contention{t: t, cluster: cluster, contenders: map[string]contender{
		"session": sessionContender(cluster.Client(t, "session")),
		"lease":   leaseContender(cluster.Client(t, "lease")),
	}}
	for i := range c.gateways {
		c.gateways[i] = cluster.StartGateway(t)
		c.redis[i] = newGoRedis(t, fmt.Sprintf("redis://%s/%d", c.gateways[i].Redis, database), "", 2+i)
		c.contenders[fmt.Sprint("redsync", i)] = redsyncContender(c.redis[i])
		c.contenders[fmt.Sprint("redislock", i)] = redislockContender(c.redis[i])
	}
	ctx, cancel := context.WithCancel(t.Context())
	c.cancel = cancel
	t.Cleanup(func() { c.stop() })
	seeds := mathrand.New(mathrand.NewPCG(seed(t), 0))
	for _, who := range slices.Sorted(maps.Keys(c.contenders)) {
		for _, name := range []string{busyLock, pinnedLock} {
			random := mathrand.New(mathrand.NewPCG(seeds.Uint64(), 0))
			c.workers.Go(func() { c.contend(ctx, random, who, name) })
		}
	}
	return c
}

// contend acquires a lock repeatedly until ctx is canceled, and records the holds.
func (c *contention) contend(ctx context.Context, random *mathrand.Rand, who, name string) {
	// The pauses only shape the workload. No assertion depends on their length.
	pause := func(limit time.Duration) {
		select {
		case <-time.After(time.Duration(random.Int64N(int64(limit)))):
		case <-ctx.Done():
		}
	}
	for ; ctx.Err() == nil; pause(40 * time.Millisecond) {
		g, err := c.contenders[who](ctx, name)
		if err != nil {
			continue
		}
		h := hold{name: name, contender: who, token: g.token, start: time.Now()}
		pause(5 * time.Millisecond)
		if random.IntN(4) == 0 {
			g.extend(ctx)
		}
		// Some holders use the lock until it expires, which detects an early expiry.
		h.end = g.validUntil()
		if !g.expires || random.IntN(20) > 0 {
			if now := time.Now(); now.Before(h.end) {
				h.end = now
			}
			g.release(ctx)
		}
		c.record(h)
		pause(200 * time.Millisecond) // otherwise the fastest contenders would starve the others
	}
}

// record adds a hold to the history, unless it had expired when the client received it.
func (c *contention) record(h hold) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if h.start.Before(h.end) {
		c.holds = append(c.holds, h)
	}
}

func (c *contention) history() []hold {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.holds)
}

// stop ends the workload and returns its history.
func (c *contention) stop() []hold {
	c.cancel()
	c.workers.Wait()
	return c.history()
}

// waitForProgress waits until every contender has acquired busyLock again.
func (c *contention) waitForProgress() {
	c.t.Helper()
	since := time.Now()
	for who := range c.contenders {
		gatewaytest.WaitUntil(c.t, who+" to acquire the lock", func() bool {
			return slices.ContainsFunc(c.history(), func(h hold) bool {
				return h.name == busyLock && h.contender == who && h.start.After(since)
			})
		})
	}
}

// injectFault acquires pinnedLock through a gateway, and then kills that gateway, the leader, or
// both. After the recovery, it releases the lock through the other gateway.
func (c *contention) injectFault(round int) {
	ctx, value := c.t.Context(), rand.Text()
	victim, survivor := round%2, 1-round%2
	h := hold{name: pinnedLock, contender: "pinned"}
	gatewaytest.WaitUntil(c.t, "the pinned lock", func() bool {
		var err error
		// The token also reveals whether a SET with a lost reply has succeeded.
		c.redis[victim].SetNX(ctx, pinnedLock, value, time.Hour)
		h.token, err = fencingToken(ctx, c.redis[victim], pinnedLock, value)
		return err == nil
	})
	h.start = time.Now()

	killLeader, killGateway := round%3 != 2, round%3 != 1
	leader := c.cluster.Leader()
	if killLeader {
		c.cluster.Kill(leader)
	}
	if killGateway {
		c.gateways[victim].Restart()
	}
	c.waitForProgress()
	if killLeader {
		c.cluster.Run(leader)
		c.cluster.WaitReady()
	}

	h.end = time.Now()
	c.record(h)
	deleted, err := c.redis[survivor].Do(ctx, "DELEX", pinnedLock, "IFEQ", value).Int()
	check.OK(c.t, err)
	if deleted != 1 {
		c.t.Fatalf("round %d: the pinned lock with token %d was lost", round, h.token)
	}
}
