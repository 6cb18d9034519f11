package acceptance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// An offeredLoad acquires and releases shared locks at a fixed rate.
type offeredLoad struct {
	clients  []*client.Client
	timeout  time.Duration
	names    int // number of distinct locks; 0 means a new one for each request
	requests int
	grants   atomic.Int64
	wg       sync.WaitGroup
}

// offer starts rate requests per second, and returns the grants per second.
func (l *offeredLoad) offer(ctx context.Context, rate, seconds int) int {
	before := l.grants.Load()
	for range rate * seconds {
		l.requests++
		c, name := l.clients[l.requests%len(l.clients)], fmt.Sprintf("%p/%d", l, l.requests)
		if l.names > 0 {
			name = fmt.Sprint("hot/", l.requests%l.names)
		}
		l.wg.Go(func() {
			lockCtx, cancel := context.WithTimeout(ctx, l.timeout)
			defer cancel()
			if lock, err := c.Lock(lockCtx, name, client.Shared()); err == nil {
				l.grants.Add(1)
				_ = lock.Unlock(ctx) // a failure would only lower the load
			}
		})
		pause(ctx, time.Second/time.Duration(rate))
	}
	return int(l.grants.Load()-before) / seconds
}

// checkAllGranted waits for all requests, and fails the test if any has timed out.
func (l *offeredLoad) checkAllGranted(t *testing.T) {
	t.Helper()
	l.wg.Wait()
	if got := int(l.grants.Load()); got != l.requests {
		t.Errorf("%d of %d requests were granted within %v, want all", got, l.requests, l.timeout)
	}
}

func reportsOverload(t *testing.T, cluster *testcluster.Cluster) bool {
	t.Helper()
	h, err := cluster.Server(0).Health(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(h.Warnings, func(w lockd.HealthWarning) bool { return w.Check == "load" })
}

// TestOverload offers more load than the disks can write, beside a holder of a short lease and
// callers without a deadline.
func TestOverload(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const capacity = 200 // pairs of entries per second
	tests := []struct{ clients, nodes, factor, names int }{
		{21, 3, 2, 0}, {1, 1, 2, 3}, {1, 1, 10, 0}, {200, 3, 4, 0},
	}
	if tier.Short() {
		tests = tests[:2]
	}
	for _, test := range tests {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			t.Parallel()
			runInBubble(t, func(t *testing.T, cluster *testcluster.Cluster) {
				ctx, flood := t.Context(), &offeredLoad{timeout: 2 * time.Second, names: test.names}
				for i := range test.clients {
					c := dialFrom(t, cluster, "flood", time.Minute, onlyNode(cluster, i%test.nodes))
					mustUnlock(t, mustLock(t, c, "first"))
					flood.clients = append(flood.clients, c)
				}
				holder := flood.clients[0]
				held := mustLock(t, holder, "held")
				lease, err := holder.TryLease(ctx, "lease", 3*time.Second)
				if err != nil {
					t.Fatal(err)
				}
				for _, n := range cluster.Nodes {
					n.Config.Disk.SetEntryDelay(time.Second / (2 * capacity))
				}
				firstIndex := mustGet(t, holder, "held").Index

				flood.wg.Go(func() {
					for range 12 {
						if err := lease.Renew(ctx, 3*time.Second); err != nil {
							t.Errorf("renew the lease: %v", err)
						}
						pause(ctx, time.Second)
					}
				})
				flood.offer(ctx, test.factor*capacity, 4)
				patient := lockAsync(ctx, holder, "patient")
				// The call overtakes others after twice their timeout, both in its client and at the
				// node. It may also wait one timeout for its client's slot, and one for its turn.
				if got := flood.offer(ctx, test.factor*capacity, 12); got < capacity*8/10 {
					t.Errorf("got %d grants/s, want at least 80%% of %d", got, capacity)
				}
				if !reportsOverload(t, cluster) {
					t.Error("the health report has no warning about the overload")
				}
				select {
				case <-patient.done:
				default:
					t.Error("a call without a deadline is still waiting")
				}
				// The flood's requests use all capacity for one timeout. The requests that have queued
				// behind them can take as long again.
				flood.offer(ctx, capacity/2, 4)
				after := &offeredLoad{clients: flood.clients, timeout: 100 * time.Millisecond}
				after.offer(ctx, capacity/2, 1)
				after.checkAllGranted(t)
				flood.wg.Wait()
				pause(ctx, 2*time.Second)
				if reportsOverload(t, cluster) {
					t.Error("the warning has outlasted the overload")
				}
				checkAllHeld(t, holder, []*client.Lock{held, patient.wait(t)})
				entries := mustGet(t, holder, "held").Index - firstIndex
				if got := float64(entries) / float64(flood.grants.Load()+after.grants.Load()); got > 2.3 {
					t.Errorf("got %.2f log entries per grant, want at most 2.3", got)
				}
			})
		})
	}
}

// TestFloodLeavesRoomForOthers runs a client that needs a quarter of the capacity beside a flood.
func TestFloodLeavesRoomForOthers(t *testing.T) {
	tier.System(t)
	t.Parallel()
	runInBubble(t, func(t *testing.T, cluster *testcluster.Cluster) {
		ctx := t.Context()
		var flood, moderate offeredLoad
		for _, l := range []*offeredLoad{&flood, &moderate} {
			l.clients, l.timeout = []*client.Client{dialFrom(t, cluster, "app", time.Minute)}, 2*time.Second
		}
		for _, n := range cluster.Nodes {
			n.Config.Disk.SetEntryDelay(2500 * time.Microsecond)
		}
		flood.wg.Go(func() { flood.offer(ctx, 400, 12) })
		moderate.offer(ctx, 50, 10)
		// A wait behind many requests for its lock times out in the backlog.
		for range 3000 {
			lockAsync(ctx, flood.clients[0], "free", client.MaxWait(4*time.Second), client.Shared())
		}
		pause(ctx, time.Millisecond)
		_, err := flood.clients[0].Lock(ctx, "free", client.MaxWait(time.Second), client.Shared())
		if errors.Is(err, client.ErrNotAcquired) || !errors.Is(err, client.ErrOverloaded) {
			t.Errorf("got error %v, want ErrOverloaded without ErrNotAcquired", err)
		}
		flood.wg.Wait()
		moderate.checkAllGranted(t)
	})
}

// skipLongLoad keeps a test out of the race detector's runs, which use -short.
func skipLongLoad(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("this load is too long for -short; TestOverload covers the same concurrent code")
	}
}

// TestSlowDisksAreNotOverload slows the syncs under a steady load that large batches can serve.
func TestSlowDisksAreNotOverload(t *testing.T) {
	tier.System(t)
	skipLongLoad(t)
	t.Parallel()
	const slow, medium, fast = 400 * time.Millisecond, 150 * time.Millisecond, 5 * time.Millisecond
	for name, test := range map[string]struct {
		initial, timeout time.Duration
		delays           []time.Duration
	}{
		"sudden": {0, 3 * time.Second, []time.Duration{slow}},
		"uneven": {0, 3 * time.Second, []time.Duration{slow, slow, slow, slow, fast}},
		"busy":   {medium / 3, time.Second, []time.Duration{medium}}, // no commit has a light load
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T, cluster *testcluster.Cluster) {
				load := &offeredLoad{timeout: test.timeout}
				for i, n := range cluster.Nodes {
					n.Config.Disk.SetSyncDelay(test.initial)
					load.clients = append(load.clients, dialFrom(t, cluster, "app", time.Minute, onlyNode(cluster, i)))
				}
				load.offer(t.Context(), 300, 1)
				load.wg.Go(func() { load.offer(t.Context(), 300, 12) })
				for step := range 120 {
					for _, n := range cluster.Nodes {
						n.Config.Disk.SetSyncDelay(test.delays[step%len(test.delays)])
					}
					pause(t.Context(), 100*time.Millisecond)
				}
				load.checkAllGranted(t)
			})
		})
	}
}

// TestGradualSlowdownIsNotOverload raises a delay each second, under a steady load beside a light
// client.
func TestGradualSlowdownIsNotOverload(t *testing.T) {
	tier.System(t)
	skipLongLoad(t)
	t.Parallel()
	const ms = time.Millisecond
	steep := []time.Duration{0, 50 * ms, 100 * ms, 200 * ms, 300 * ms, 400 * ms, 500 * ms}
	mild := []time.Duration{0, 10 * ms, 20 * ms, 40 * ms, 60 * ms, 80 * ms}
	for name, test := range map[string]struct {
		disks, links []int // the nodes that slow down, counted from the leader
		delays       []time.Duration
		rate         int
		timeout      time.Duration
	}{
		"all disks":       {[]int{0, 1, 2}, nil, steep, 200, 2 * time.Second},
		"followers":       {[]int{1, 2}, nil, steep, 200, 2 * time.Second},
		"network":         {nil, []int{1, 2}, steep, 200, 2 * time.Second},
		"disk and link":   {[]int{1}, []int{2}, steep, 200, 2 * time.Second},
		"many in a batch": {[]int{0, 1, 2}, nil, mild, 1500, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T, cluster *testcluster.Cluster) {
				ctx, leader, seconds := t.Context(), cluster.MustLeader(), len(test.delays)+3
				var load, light offeredLoad
				for _, l := range []*offeredLoad{&load, &light} {
					l.clients, l.timeout = []*client.Client{dialFrom(t, cluster, "app", time.Minute)}, test.timeout
				}
				load.wg.Go(func() { load.offer(ctx, test.rate, seconds) })
				light.wg.Go(func() { light.offer(ctx, 5, seconds) })
				for _, delay := range test.delays {
					for _, i := range test.disks {
						cluster.Nodes[(leader+i)%3].Config.Disk.SetSyncDelay(delay + ms)
					}
					for _, i := range test.links {
						cluster.Net.Delay(cluster.Name(leader), cluster.Name((leader+i)%3), delay/2)
					}
					pause(ctx, time.Second)
				}
				load.checkAllGranted(t)
				light.checkAllGranted(t)
			})
		})
	}
}

// TestDelayedBurstKeepsItsOrder requests one lock many times, faster than the disks can write.
func TestDelayedBurstKeepsItsOrder(t *testing.T) {
	tier.System(t)
	skipLongLoad(t)
	t.Parallel()
	const callers = 10_000
	runInBubble(t, func(t *testing.T, cluster *testcluster.Cluster) {
		ctx := t.Context()
		held := mustLock(t, dialFrom(t, cluster, "holder", time.Minute), "hot")
		c := dialFrom(t, cluster, "app", time.Minute, onlyNode(cluster, (cluster.MustLeader()+1)%3))
		mustUnlock(t, mustLock(t, c, "first"))
		for _, n := range cluster.Nodes {
			n.Config.Disk.SetEntryDelay(time.Millisecond)
		}
		var queued, done sync.WaitGroup
		tokens := make([]uint64, callers)
		for i := range callers {
			queued.Add(1)
			markQueued := sync.OnceFunc(queued.Done)
			done.Go(func() {
				defer markQueued()
				lock, err := c.Lock(ctx, "hot", client.OnQueued(func(client.QueueInfo) { markQueued() }))
				if err == nil {
					tokens[i] = lock.Token()
					err = lock.Unlock(ctx)
				}
				if err != nil {
					t.Errorf("caller %d: %v", i, err)
				}
			})
			pause(ctx, 100*time.Microsecond)
			if i%100 == 0 { // reads must not displace a request
				done.Go(func() { _, _ = c.Get(ctx, "first") })
			}
		}
		queued.Wait()
		if !reportsOverload(t, cluster) {
			t.Error("admission control has not delayed the burst")
		}
		mustUnlock(t, held)
		done.Wait()
		if !slices.IsSorted(tokens) {
			t.Error("a request has overtaken an earlier one")
		}
	})
}

// TestOverloadAfterSlowSyncs starts an overload while syncs are slow. If they recover, the target
// latency must fall again. If they do not, the cluster still needs large batches.
func TestOverloadAfterSlowSyncs(t *testing.T) {
	tier.System(t)
	skipLongLoad(t)
	t.Parallel()
	const capacity, ms = 200, time.Millisecond
	for _, test := range []struct {
		before, after time.Duration
		want          int
	}{{900 * ms, 0, capacity * 8 / 10}, {100 * ms, 100 * ms, capacity / 4}} {
		t.Run(fmt.Sprint(test.before), func(t *testing.T) {
			t.Parallel()
			runInBubble(t, func(t *testing.T, cluster *testcluster.Cluster) {
				ctx, flood := t.Context(), &offeredLoad{timeout: 2 * time.Second}
				for i := range 6 {
					c := dialFrom(t, cluster, "flood", time.Minute, onlyNode(cluster, i%3))
					flood.clients = append(flood.clients, c)
				}
				flood.offer(ctx, capacity/2, 1)
				for _, delay := range []time.Duration{test.before, test.after} {
					for _, n := range cluster.Nodes {
						n.Config.Disk.SetEntryDelay(time.Second / (2 * capacity))
						n.Config.Disk.SetSyncDelay(delay)
					}
					flood.offer(ctx, 2*capacity, 1)
				}
				flood.offer(ctx, 2*capacity, 12)
				if got := flood.offer(ctx, 2*capacity, 15); got < test.want {
					t.Errorf("got %d grants/s, want at least %d", got, test.want)
				}
				flood.wg.Wait()
			})
		})
	}
}
