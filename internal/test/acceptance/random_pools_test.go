package acceptance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/security/access"
)

const (
	poolName     = "b/pool"
	maxPoolItems = 7
	maxMembers   = 5
	// stableTime is how long a balanced pool must remain unchanged. It exceeds every settle time.
	stableTime = 400 * time.Millisecond
)

// poolRun is the use of one pool next to the other operations of a run.
type poolRun struct {
	*workload
	round   int
	isCalm  atomic.Bool    // The faults have ended.
	running sync.WaitGroup // Goroutines of the members.

	// The following fields belong to the goroutine that changes the membership.
	operator *actor
	members  []*poolMember // Members that have not been stopped.
	joined   int

	mu         sync.Mutex               // guards the fields below
	shards     map[uint64]*runningShard // Keyed by token.
	lastTokens map[string]uint64        // Token of the latest start of each shard.
	lastCount  int                      // PoolCount of the latest start.
	lastChange time.Time                // Time of the latest start or return.
}

// startPool makes members and other users of a pool act until end, in most runs. The caller must
// call finish after the workers and the faults have ended.
func (w *workload) startPool(
	ctx context.Context, workers *sync.WaitGroup, round int, end time.Time,
) (finish func()) {
	if w.seed.weight("pool") == 0 {
		return func() {}
	}
	p := &poolRun{
		workload: w, round: round, operator: w.newAdmin(fmt.Sprint("pool ", round)),
		shards: map[uint64]*runningShard{}, lastTokens: map[string]uint64{},
	}
	for range 2 {
		user := p.operator.fork()
		user.appHost = oneOf(user.rand, w.hosts...)
		workers.Go(func() { user.work(ctx, end, time.Second, poolOperations()) })
	}
	workers.Go(func() {
		p.ensurePool(ctx)
		changes := []choice[func(context.Context)]{
			{"member joins", 2, p.join},
			{"member leaves", 1, p.leave},
			{"member is killed", 1, p.kill},
			{"member is disturbed", 2, p.disturb},
		}
		for r := p.operator.rand; time.Now().Before(end); pause(ctx, randomDuration(r, time.Second)) {
			switch len(p.members) {
			case 0, 1:
				p.join(ctx)
			case maxMembers:
				p.leave(ctx)
			default:
				choose(w.seed, r, changes).value(ctx)
			}
		}
	})
	return func() { p.finish(ctx) }
}

// finish checks that the pool becomes balanced, and then stops its members. It repeats the check
// after single changes, because any later request would hide that the cluster has missed one.
func (p *poolRun) finish(ctx context.Context) {
	p.isCalm.Store(true)
	changes := []func(context.Context){p.join, p.leave, p.resize, p.borrowItem}
	r := p.operator.rand
	r.Shuffle(len(changes), func(i, j int) { changes[i], changes[j] = changes[j], changes[i] })
	for _, change := range slices.Insert(changes, 0, p.join) {
		change(ctx)
		p.eventually(ctx, "imbalance", func() string {
			p.ensurePool(ctx) // A deletion with an unknown outcome can take effect late.
			return p.describeImbalance()
		})
		p.count("pool balanced")
	}
	for len(p.members) > 0 {
		p.leave(ctx)
	}
	p.running.Wait()
}

func (p *poolRun) ensurePool(ctx context.Context) {
	if len(p.oracle.itemNames()) == 0 {
		p.resize(ctx)
	}
}

// resize is like actor.setPool, but starts no fault.
func (p *poolRun) resize(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	config := p.operator.newPoolConfig()
	err := p.operator.client.SetPool(ctx, poolName, config)
	p.trace("client: set %s to %+v: error %v", poolName, config, err)
}

// borrowItem takes an item from its member with a direct request and a break, and releases it after
// all other activity in the pool has ended.
func (p *poolRun) borrowItem(ctx context.Context) {
	a, items := p.operator, p.oracle.itemNames()
	if len(items) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	name := oneOf(a.rand, items...)
	victims := p.oracle.liveGrants(name)
	var breaker sync.WaitGroup
	defer breaker.Wait()
	breaker.Go(func() {
		pause(ctx, checkInterval)
		for _, g := range victims {
			_ = a.client.Break(ctx, name, g.token, client.BreakOptions{Reason: a.host, Grace: checkInterval})
		}
	})
	req := request{names: []string{name}, mode: client.ModeExclusive, prevToken: p.oracle.newestToken()}
	if l, err := a.client.Lock(ctx, name); err == nil {
		p.count("item borrowed")
		a.registerClaim(req, l, -1)
		pause(ctx, time.Second+stableTime)
		_ = l.Unlock(ctx) // After a timeout, the release continues in the background.
	}
}

func poolOperations() []choice[operation] {
	return []choice[operation]{
		{"any item", 3, (*actor).lockAnyItem},
		{"direct use of an item", 2, (*actor).useItem},
		{"break in a pool", 2, (*actor).breakInPool},
		{"set pool", 2, (*actor).setPool},
		{"delete pool", 1, (*actor).deletePool},
		{"read pool", 1, (*actor).readPool},
	}
}

// newPoolConfig returns a count or a list. The items of both overlap.
func (a *actor) newPoolConfig() client.PoolConfig {
	settle := max(randomDuration(a.rand, stableTime/2), locktypes.MinSettle)
	config := client.PoolConfig{Count: 1 + a.rand.IntN(maxPoolItems), Settle: settle}
	if a.rand.IntN(2) == 0 && a.chance("item list") {
		for _, i := range a.rand.Perm(maxPoolItems)[:config.Count] {
			config.Items = append(config.Items, fmt.Sprint(i))
		}
		config.Count = 0
	}
	return config
}

func (a *actor) setPool(ctx context.Context) {
	config := a.newPoolConfig()
	_ = a.do(ctx, fmt.Sprintf("set pool %+v", config), access.Break, []string{poolName},
		func(ctx context.Context) error { return a.client.SetPool(ctx, poolName, config) })
}

// deletePool deletes the pool, and often creates it again while its shards are stopping.
func (a *actor) deletePool(ctx context.Context) {
	err := a.do(ctx, "delete pool", access.Break, []string{poolName}, func(ctx context.Context) error {
		return a.client.DeletePool(ctx, poolName)
	})
	a.countIf(err == nil, "pool deleted")
	pause(ctx, randomDuration(a.rand, 500*time.Millisecond))
	a.setPool(ctx)
}

// lockAnyItem acquires a lock or a lease on any free item.
func (a *actor) lockAnyItem(ctx context.Context) {
	req := a.newRequestFor(poolName)
	req.mode, req.isForAnyItem, req.isLease = client.ModeExclusive, true, a.rand.IntN(2) == 0
	lock, lease := a.client.Lock, a.client.AcquireLease
	if req.isTry {
		lock, lease = a.client.TryLock, a.client.TryLease
	}
	var l *client.Lock
	var leased *client.Lease
	acquired := a.acquire(ctx, req, func(ctx context.Context, options ...client.Option) (err error) {
		if req.isLease {
			leased, err = lease(ctx, poolName, a.leaseTTL(), options...)
		} else {
			l, err = lock(ctx, poolName, options...)
		}
		return err
	})
	if acquired && req.isLease {
		a.count("lease on any item")
		req.names = []string{locktypes.ItemLock(poolName, leased.Item())}
		a.useLease(ctx, req, leased)
	} else if acquired {
		a.count("lock on any item")
		req.names = []string{locktypes.ItemLock(poolName, l.Item())}
		a.unlock(ctx, req, l, a.useLock(ctx, req, l))
	}
}

// preferring returns an actor that usually selects the given name.
func (a *actor) preferring(name string) *actor {
	a = a.fork()
	a.preferredName = name
	return a
}

func (a *actor) pickItem() string {
	return locktypes.ItemLock(poolName, fmt.Sprint(a.rand.IntN(maxPoolItems)))
}

// useItem requests an item by the name of its lock.
func (a *actor) useItem(ctx context.Context) {
	choose(a.seed, a.rand, acquisitions()).value(a.preferring(a.pickItem()), ctx)
}

// breakInPool breaks a hold of an item, or a membership.
func (a *actor) breakInPool(ctx context.Context) {
	a.preferring(oneOf(a.rand, a.pickItem(), a.pickItem(), poolName)).breakHold(ctx)
}

// readPool checks that the reported holder of each item was current during the read.
func (a *actor) readPool(ctx context.Context) {
	_ = a.do(ctx, "get pool", access.See, []string{poolName}, func(ctx context.Context) error {
		start := time.Now()
		info, err := a.client.Pool(ctx, poolName)
		for _, item := range info.Items {
			name, g := locktypes.ItemLock(poolName, item.Name), a.oracle.grantOf(item.Token)
			isCurrent := slices.Contains(g.names, name) && (g.endedAt.IsZero() || !g.endedAt.Before(start))
			if item.Token != 0 && !a.isSlow && (!isCurrent || item.Holder.Identity != g.host) {
				a.fail("wrong read", name, "%s is reported as %+v", name, item)
			}
		}
		return err
	})
	a.doPrefixQuery(ctx, "list of pools", "", func(ctx context.Context) error {
		pools, err := a.client.Pools(ctx, "")
		for _, status := range pools {
			a.requirePermission(a.role, access.See, "a list of pools", status.Name)
		}
		return err
	})
}

// isMissingPool reports whether a request for the pool has failed because the pool does not exist.
func isMissingPool(err error, names []string) bool {
	return names[0] == poolName && errors.Is(err, client.ErrNoPool)
}

func isMemberRequest(c *locktable.Acquire) bool { return c.Options != nil && c.Options.Member != 0 }

// itemNames returns the lock names of the pool's items according to the log.
func (o *oracle) itemNames() (names []string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for item := range o.table.Items(poolName, 0) {
		names = append(names, locktypes.ItemLock(poolName, item.Name))
	}
	return names
}
