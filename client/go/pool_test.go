package client_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/client/go"
)

func TestAnyItem(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		c, ctx := env.newClient("a"), t.Context()
		must(t, c.SetPool(ctx, "p", client.PoolConfig{Items: []string{"x", "y/z"}}))
		first := mustLock(t, c, "p", client.AnyItem())
		lease := mustGet[*client.Lease](t)(c.AcquireLease(ctx, "p", time.Hour, client.AnyItem()))
		got := []string{first.Item(), first.Name(), lease.Item(), lease.Ref().Name}
		if diff := cmp.Diff([]string{"x", "p/x", "y/z", "p/y/z"}, got); diff != "" {
			t.Fatal(diff)
		}
		if _, err := c.TryLock(ctx, "p", client.AnyItem()); !errors.Is(err, client.ErrNotAcquired) {
			t.Fatalf("try on a busy pool: %v", err)
		}
		if _, err := c.TryLock(ctx, "p"); !errors.Is(err, client.ErrWrongKind) {
			t.Fatalf("plain request for a pool: %v", err)
		}
		granted := make(chan *client.Lock)
		go func() { granted <- mustLock(t, env.newClient("b"), "p", client.AnyItem()) }()
		time.Sleep(time.Second)
		must(t, lease.Release(ctx))
		second := <-granted
		if second.Item() != "y/z" {
			t.Fatalf("the waiter got %q", second.Item())
		}
		must(t, c.DeletePool(ctx, "p"))
		if _, err := c.Lock(ctx, "p", client.AnyItem()); !errors.Is(err, client.ErrNoPool) {
			t.Fatalf("request for a deleted pool: %v", err)
		}
		must(t, first.Unlock(ctx))
		must(t, second.Unlock(ctx))
		if _, err := c.Get(ctx, "p"); !errors.Is(err, client.ErrNotFound) {
			t.Fatalf("the deleted pool remains: %v", err)
		}
	})
}

func TestInvalidPools(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, ctx := env.newClient("a"), t.Context()
		mustLock(t, c, "busy")
		must(t, c.SetPool(ctx, "a", client.PoolConfig{Items: []string{"b/c"}}))
		var long []string
		for i := range 400 {
			long = append(long, fmt.Sprint(i, strings.Repeat("x", 400)))
		}
		set := func(name string, config client.PoolConfig) error { return c.SetPool(ctx, name, config) }
		for want, err := range map[string]error{
			"at least one item":     set("p", client.PoolConfig{}),
			`duplicate item "x"`:    set("p", client.PoolConfig{Items: []string{"x", "y", "x"}}),
			"not both":              set("p", client.PoolConfig{Count: 1, Items: []string{"x"}}),
			"between 1 and 100000":  set("p", client.PoolConfig{Count: 100_001}),
			"set a count instead":   set("p", client.PoolConfig{Items: long}),
			"control character":     set("p", client.PoolConfig{Items: []string{"x\r"}}),
			"in use as a lock":      set("busy", client.PoolConfig{Count: 1}),
			"another pool":          set("a/b", client.PoolConfig{Items: []string{"c"}}),
			"overlaps":              set("a/b/c", client.PoolConfig{Count: 1}),
			`delete pool "p": no`:   c.DeletePool(ctx, "p"),
			`shards of "p": no`:     c.RunShards(ctx, "p", nil),
			`get pool "p": no`:      errOf(c.Pool(ctx, "p")),
			"Shared does not apply": errOf(c.Lock(ctx, "a", client.AnyItem(), client.Shared())),
			"MaxWait does not":      c.RunShards(ctx, "a", nil, client.MaxWait(time.Second)),
		} {
			if !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want an invalid request with %q", err, want)
			}
		}
	})
}

func TestPoolIsReadInPages(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, ctx := env.newClient("a"), t.Context()
		must(t, c.SetPool(ctx, "p", client.PoolConfig{Count: 2500}))
		must(t, c.SetPool(ctx, "q", client.PoolConfig{Count: 1}))
		l := mustLock(t, c, "p/2499")
		info := mustGet[client.PoolInfo](t)(c.Pool(ctx, "p"))
		last := info.Items[len(info.Items)-1]
		if len(info.Items) != 2500 || info.Free != 2499 || last.Token != l.Token() || last.Holder.Identity != "a" {
			t.Errorf("got %d items, %d free, and the last %+v", len(info.Items), info.Free, last)
		}
		if pools := mustGet[[]client.PoolStatus](t)(c.Pools(ctx, "q")); len(pools) != 1 || pools[0].Name != "q" {
			t.Errorf("got pools %+v", pools)
		}
	})
}

// A fleet runs the members of the pool "p", and fails the test if a shard runs twice at a time.
type fleet struct {
	env           *testEnv
	isFaulty      func(host, item string) bool // optional; makes the work fail
	whileStopping func()                       // optional; delays the end of the work

	mu     sync.Mutex // guards the fields below
	owners map[string]string
	counts map[int]int // running shards by PoolCount
	starts int
	causes []error
}

func newFleet(t *testing.T, env *testEnv, config client.PoolConfig) *fleet {
	t.Helper()
	must(t, env.newClient("admin").SetPool(t.Context(), "p", config))
	return &fleet{env: env, owners: map[string]string{}, counts: map[int]int{}}
}

// join starts a member. The returned function stops it, and returns the result of RunShards.
func (f *fleet) join(host string) (stop func() error) {
	ctx, cancel := context.WithCancel(f.env.t.Context())
	done := make(chan error, 1)
	go func() {
		done <- f.env.newClient(host).RunShards(ctx, "p", func(ctx context.Context, l *client.Lock) error {
			if !f.start(host, l) {
				return errors.New("faulty")
			}
			<-ctx.Done()
			if f.whileStopping != nil {
				f.whileStopping()
			}
			f.mu.Lock()
			defer f.mu.Unlock()
			delete(f.owners, l.Item())
			f.counts[l.PoolCount()]--
			f.causes = append(f.causes, context.Cause(ctx))
			return context.Cause(ctx)
		}, client.Value([]byte(host)))
	}()
	stop = sync.OnceValue(func() error {
		cancel()
		return <-done
	})
	f.env.t.Cleanup(func() { _ = stop() })
	return stop
}

func (f *fleet) start(host string, l *client.Lock) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.starts++
	if other := f.owners[l.Item()]; other != "" {
		f.env.t.Errorf("%s started shard %s while %s runs it", host, l.Item(), other)
	}
	for count, running := range f.counts {
		if count != l.PoolCount() && running > 0 {
			f.env.t.Errorf("a shard of %d started while %d shards of %d run", l.PoolCount(), running, count)
		}
	}
	if f.isFaulty != nil && f.isFaulty(host, l.Item()) {
		return false
	}
	f.owners[l.Item()] = host
	f.counts[l.PoolCount()]++
	return true
}

// expect waits for d, and then checks the sorted numbers of shards. It returns the number of starts
// since the previous call.
func (f *fleet) expect(d time.Duration, want ...int) (starts int) {
	f.env.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	byHost := map[string]int{}
	for _, host := range f.owners {
		byHost[host]++
	}
	if got := slices.Sorted(maps.Values(byHost)); !slices.Equal(got, want) {
		f.env.t.Fatalf("got shards %v, want %v", byHost, want)
	}
	starts, f.starts = f.starts, 0
	return starts
}

func TestShardsFollowMembers(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		f := newFleet(t, env, client.PoolConfig{Count: 100})
		f.whileStopping = func() { time.Sleep(50 * time.Millisecond) }
		stopA := f.join("a")
		f.join("b")
		if starts := f.expect(3*time.Second, 50, 50); starts != 100 {
			t.Errorf("the first assignment had %d starts", starts)
		}
		f.join("c")
		f.expect(9*time.Second, 50, 50)
		if moves := f.expect(3*time.Second, 33, 33, 34); moves != 33 || !errors.Is(f.causes[0], client.ErrMoved) {
			t.Errorf("a join caused %d moves, the first with the cause %v", moves, f.causes[0])
		}
		info := mustGet[client.LockInfo](t)(env.newClient("reader").Get(t.Context(), "p"))
		if h := info.Holders[2]; info.Pool.Members != 3 || string(h.Value) != "c" || h.Shards != 33 {
			t.Errorf("got the pool %+v with the member %+v", info.Pool, h)
		}

		f.join("d") // A replacement gets the shards of its predecessor, and no others.
		time.Sleep(time.Second)
		must(t, stopA())
		if moves := f.expect(time.Minute, 33, 33, 34); moves > 34 {
			t.Errorf("a replacement caused %d moves", moves)
		}

		env.partition("b")
		f.expect(16*time.Second, 50, 50)
		env.heal("b")
		f.expect(time.Minute, 33, 33, 34)
	})
}

func TestPoolChangesStopShardsFirst(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		f, admin, ctx := newFleet(t, env, client.PoolConfig{Count: 40}), env.newClient("operator"), t.Context()
		f.whileStopping = func() { time.Sleep(50 * time.Millisecond) }
		stopA := f.join("a")
		f.join("b")
		f.expect(3*time.Second, 20, 20)
		must(t, admin.SetPool(ctx, "p", client.PoolConfig{Count: 60}))
		f.expect(time.Second, 30, 30)
		must(t, admin.SetPool(ctx, "p", client.PoolConfig{Items: []string{"w", "x", "y", "z"}}))
		f.expect(time.Second, 2, 2)
		must(t, admin.SetPool(ctx, "p", client.PoolConfig{Items: []string{"w", "x", "y", "new"}}))
		if starts := f.expect(time.Second, 2, 2); starts != 1 || f.owners["z"] != "" {
			t.Errorf("replacing an item caused %d starts, with the owners %v", starts, f.owners)
		}
		must(t, admin.DeletePool(ctx, "p"))
		f.expect(time.Second)
		if err := stopA(); !errors.Is(err, client.ErrNoPool) {
			t.Errorf("RunShards returned %v", err)
		}
	})
}

func TestBrokenMemberLosesItsShards(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		f := newFleet(t, env, client.PoolConfig{Count: 6})
		f.isFaulty = func(host, _ string) bool { return host == "broken" }
		f.join("a")
		f.join("broken")
		f.expect(5*time.Second, 6)
		// The pauses last for 10, 20, 40, 80 and 160 s. Each end moves 3 shards there and back.
		if starts := f.expect(7*time.Minute, 6); starts > 5*6 {
			t.Errorf("the broken member caused %d starts", starts)
		}
	})
}

func TestFailingShardDoesNotPreventBalance(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		f := newFleet(t, env, client.PoolConfig{Count: 30})
		f.isFaulty = func(_, item string) bool { return item == "7" }
		f.join("a")
		f.join("b")
		f.expect(time.Minute, 14, 15)
		f.join("c")
		f.expect(time.Minute, 9, 10, 10)
		if starts := f.expect(time.Minute, 9, 10, 10); starts < 10 || starts > 15 {
			t.Errorf("got %d starts in a minute, want one every 5 s", starts)
		}
	})
}
