package acceptance

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// exclusionChecker verifies mutual exclusion and token order from the clients' point of view.
type exclusionChecker struct {
	t *testing.T

	mu        sync.Mutex // guards the fields below
	held      map[string][]*client.Lock
	lastToken map[string]uint64
	grants    int
}

// recordGrant records a new hold. It fails the test if another hold on one of its names is still
// valid, or if its token is not higher than all earlier tokens of that name.
func (e *exclusionChecker) recordGrant(l *client.Lock) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.grants++
	for _, name := range l.Names() {
		e.held[name] = slices.DeleteFunc(e.held[name], func(other *client.Lock) bool { return other.Err() != nil })
		for _, other := range e.held[name] {
			if l.Err() == nil {
				e.t.Errorf("%s is held twice: tokens %d (until %v) and %d (until %v)",
					name, other.Token(), other.ValidUntil(), l.Token(), l.ValidUntil())
			}
		}
		if l.Err() == nil && l.Token() <= e.lastToken[name] {
			e.t.Errorf("%s: got token %d, want one above %d", name, l.Token(), e.lastToken[name])
		}
		e.lastToken[name] = max(e.lastToken[name], l.Token())
		e.held[name] = append(e.held[name], l)
	}
}

// runClient acquires and releases random locks until ctx is canceled.
func (e *exclusionChecker) runClient(ctx context.Context, c *client.Client, rng *rand.Rand, names []string) {
	for ctx.Err() == nil {
		callCtx, cancel := context.WithTimeout(ctx, time.Duration(1+rng.IntN(8000))*time.Millisecond)
		var l *client.Lock
		var err error
		switch name := names[rng.IntN(len(names))]; rng.IntN(4) {
		case 0:
			l, err = c.TryLock(callCtx, name)
		case 1:
			l, err = c.LockAll(callCtx, names)
		case 2:
			l, err = c.Lock(callCtx, name, client.MaxWait(time.Duration(1+rng.IntN(3000))*time.Millisecond))
		default:
			l, err = c.Lock(callCtx, name)
		}
		cancel()
		if err != nil {
			if !errors.Is(err, client.ErrUnavailable) && !errors.Is(err, context.Canceled) &&
				!errors.Is(err, client.ErrNotAcquired) {
				e.t.Errorf("acquire: %v", err)
			}
			continue
		}
		e.recordGrant(l)
		holdTimer := time.NewTimer(time.Duration(rng.IntN(2000)) * time.Millisecond)
		select {
		case <-holdTimer.C:
		case <-l.Context().Done():
		}
		holdTimer.Stop()
		callCtx, cancel = context.WithTimeout(context.WithoutCancel(ctx),
			time.Duration(rng.IntN(5000))*time.Millisecond)
		_ = l.Unlock(callCtx)
		cancel()
	}
}

// injectChaos injects random network faults and node crashes for the given number of steps, and
// then heals the cluster. It returns the number of faults of each kind.
func injectChaos(
	ctx context.Context,
	c *testcluster.Cluster,
	rng *rand.Rand,
	hosts []string,
	steps int,
) map[string]int64 {
	faults := map[string]int64{}
	for range steps {
		delay, cancel := context.WithTimeout(ctx, time.Duration(1+rng.IntN(1500))*time.Millisecond)
		<-delay.Done()
		cancel()
		a, b := hosts[rng.IntN(len(hosts))], hosts[rng.IntN(len(hosts))]
		switch rng.IntN(13) {
		case 0, 1:
			c.Net.Cut(a, b)
			faults["partial cut"]++
		case 2:
			c.Net.CutOneWay(a, b)
			faults["one-way cut"]++
		case 3, 4, 9, 10, 11, 12:
			for _, x := range hosts {
				for _, y := range hosts {
					if rng.IntN(2) == 0 {
						c.Net.Heal(x, y)
					}
				}
			}
		case 5:
			c.Net.Reset(a)
			faults["reset"]++
		case 6:
			c.Net.Delay(a, b, time.Duration(rng.IntN(300))*time.Millisecond)
			faults["delay"]++
		case 7:
			if i := rng.IntN(3); c.Running(i) {
				c.Crash(i)
				faults["crash"]++
			}
		case 8:
			for i := range 3 {
				if !c.Running(i) {
					c.Run(i)
				}
			}
		}
	}
	for _, x := range hosts {
		for _, y := range hosts {
			c.Net.Heal(x, y)
			c.Net.Delay(x, y, 0)
		}
	}
	for i := range 3 {
		if !c.Running(i) {
			c.Run(i)
		}
	}
	c.WaitReady()
	return faults
}

// TestChaos runs competing clients while the network and the nodes fail at random. Two clients must
// never hold a lock at the same time, and every lock must be free at the end.
func TestChaos(t *testing.T) {
	tier.System(t)
	seeds.Run(t, seeds.EnvInt(t, "LOCKD_RUNS", 3), func(t *testing.T, seed uint64) {
		runInBubble(t, func(t *testing.T, c *testcluster.Cluster) {
			rng := rand.New(rand.NewPCG(seed, 1))
			e := &exclusionChecker{t: t, held: map[string][]*client.Lock{}, lastToken: map[string]uint64{}}
			names, hosts := []string{"x", "y"}, []string{c.Name(0), c.Name(1), c.Name(2)}
			ctx, stop := context.WithCancel(t.Context())
			var wg sync.WaitGroup
			for i := range 4 {
				host := fmt.Sprint("c", i)
				hosts = append(hosts, host)
				cl := dialFrom(t, c, host, time.Duration(1+2*i)*time.Second, func(cfg *client.Config) {
					if i%2 == 1 {
						cfg.Grace = time.Second
					}
				})
				for j := range 3 {
					clientRNG := rand.New(rand.NewPCG(seed, uint64(10*i+j+2)))
					wg.Go(func() { e.runClient(ctx, cl, clientRNG, names) })
				}
			}
			faults := injectChaos(ctx, c, rng, hosts, 100)
			stop()
			wg.Wait()
			time.Sleep(20 * time.Second)
			verifier := dialFrom(t, c, "last", 5*time.Second)
			for _, name := range names {
				if _, err := verifier.TryLock(t.Context(), name); err != nil {
					t.Errorf("%s was not released: %v: %+v", name, err, mustGet(t, verifier, name))
				}
			}
			t.Logf("%d grants, faults: %v", e.grants, faults)
		})
	})
}
