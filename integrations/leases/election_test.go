//go:build unix

package leases

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"k8s.io/klog/v2"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/integrations/internal/gatewaytest"
)

// An election runs client-go candidates for one Lease, and fails the test if two of them lead at
// the same time.
type election struct {
	t      *testing.T
	name   string
	config leaderelection.LeaderElectionConfig

	mu     sync.Mutex
	leader string          // the candidate that was elected last
	term   context.Context // canceled when that candidate stops leading
}

// newElection returns an election whose Lease outlasts the test unless it is released.
func newElection(t *testing.T, name string) *election {
	return &election{t: t, name: name, config: leaderelection.LeaderElectionConfig{
		LeaseDuration: time.Hour, RenewDeadline: time.Minute, RetryPeriod: 100 * time.Millisecond,
		ReleaseOnCancel: true,
	}}
}

type candidate struct {
	*leaderelection.LeaderElector
	stop func() // cancels the candidate and waits for it to return
}

func (e *election) join(identity string, via *endpoint) candidate {
	config := e.config
	config.Lock = &resourcelock.LeaseLock{
		LeaseMeta:  metav1.ObjectMeta{Namespace: namespace, Name: e.name},
		Client:     via.client,
		LockConfig: resourcelock.ResourceLockConfig{Identity: identity},
		Labels:     map[string]string{"candidate": identity},
	}
	config.Callbacks = leaderelection.LeaderCallbacks{
		OnStartedLeading: func(ctx context.Context) {
			e.mu.Lock()
			defer e.mu.Unlock()
			if e.term != nil && e.term.Err() == nil {
				e.t.Errorf("%s was elected while %s was leading", identity, e.leader)
			}
			e.leader, e.term = identity, ctx
		},
		OnStoppedLeading: func() {},
	}
	elector, err := leaderelection.NewLeaderElector(config)
	check.OK(e.t, err)
	ctx, cancel := context.WithCancel(klog.NewContext(e.t.Context(), klog.Logger{}))
	var wg sync.WaitGroup
	wg.Go(func() { elector.Run(ctx) })
	stop := func() { cancel(); wg.Wait() }
	e.t.Cleanup(stop)
	return candidate{elector, stop}
}

func (e *election) lastLeader() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.leader
}

func (e *election) waitForLeader(identity string) {
	e.t.Helper()
	gatewaytest.WaitUntil(e.t, identity+" to lead", func() bool { return e.lastLeader() == identity })
}

func (c candidate) waitToObserve(t *testing.T, holder string) {
	t.Helper()
	gatewaytest.WaitUntil(t, "a candidate to observe "+holder, func() bool { return c.GetLeader() == holder })
}

// testElection runs two candidates with a gateway each. The leader's gateway restarts, and then the
// leader releases the Lease.
func testElection(t *testing.T, c *gatewaytest.Cluster, name, contentType string) {
	firstGateway := c.StartGateway(t)
	first := connect(t, c, firstGateway, "team", contentType)
	second := connect(t, c, c.StartGateway(t), "team", contentType)
	e := newElection(t, name)
	a := e.join("a", first)
	e.waitForLeader("a")
	b := e.join("b", second)
	b.waitToObserve(t, "a")
	token := second.waitForRenewals(t, name, 2)

	firstGateway.Restart()
	if got := second.waitForRenewals(t, name, 3); got != token {
		t.Errorf("the token changed from %d to %d when the gateway restarted", token, got)
	}
	info, err := c.Client(t, "team").Get(t.Context(), namespace+"/"+name)
	check.OK(t, err)
	if h := info.Holders[0]; h.Identity != "a" || h.Token != token || h.Origin.Account != "team" {
		t.Errorf("a native client sees %+v, want a of team with token %d", h, token)
	}

	a.stop()
	e.waitForLeader("b")
	if next := first.waitForRenewals(t, name, 1); next <= token {
		t.Errorf("the token of the second leader is %d, want more than %d", next, token)
	}
	if labels := first.get(t, name).Labels; labels["candidate"] != "b" {
		t.Errorf("got labels %v, want those of b", labels)
	}
	b.stop()
	if l := first.get(t, name); l.Name != "" {
		t.Errorf("the Lease exists after its release: %v", l)
	}
}

func testBreakStopsTheLeaderFirst(t *testing.T, c *gatewaytest.Cluster) {
	const name = "broken"
	via := connect(t, c, c.StartGateway(t), "team", protobufType)
	e := newElection(t, name)
	e.config.LeaseDuration, e.config.RenewDeadline, e.config.ReleaseOnCancel = 9*time.Second, 5*time.Second, false
	e.join("a", via)
	e.waitForLeader("a")
	e.join("b", via).waitToObserve(t, "a")
	token := via.waitForRenewals(t, name, 1)

	// The grace period is shorter than the renew deadline, but the Lease keeps its own deadline.
	options := client.BreakOptions{Grace: time.Second}
	check.OK(t, c.Client(t, gatewaytest.Admin).Break(t.Context(), namespace+"/"+name, token, options))
	e.waitForLeader("b")
}

// testNativeContender passes a lock from a native client to a candidate and back. Both have the
// same identity.
func testNativeContender(t *testing.T, c *gatewaytest.Cluster) {
	const name, lockName = "mixed", namespace + "/mixed"
	native := c.Client(t, "team")
	lock, err := native.TryLock(t.Context(), lockName)
	check.OK(t, err)
	via := connect(t, c, c.StartGateway(t), "team", protobufType)
	e := newElection(t, name)
	candidate := e.join("team", via)
	candidate.waitToObserve(t, "lockd:team")
	if e.lastLeader() != "" {
		t.Fatal("the candidate leads while a native client holds the lock")
	}

	check.OK(t, lock.Unlock(t.Context()))
	e.waitForLeader("team")
	token := via.waitForRenewals(t, name, 1)
	if _, err := native.TryLock(t.Context(), lockName); !errors.Is(err, client.ErrNotAcquired) {
		t.Fatalf("TryLock returned %v while the candidate leads, want ErrNotAcquired", err)
	}

	candidate.stop()
	next, err := native.TryLock(t.Context(), lockName)
	check.OK(t, err)
	if token <= lock.Token() || next.Token() <= token {
		t.Errorf("got tokens %d, %d and %d, want them to increase", lock.Token(), token, next.Token())
	}
}
