package rolling

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/tier"
)

const (
	// maxRecoveryTime is the maximum time until the first grant, measured from the moment that a
	// quorum of nodes has been started. Only make soak SUITE=outage enforces it.
	maxRecoveryTime = 5 * time.Second
	// longTTL is a session TTL that outlasts an outage.
	longTTL = time.Minute
)

// TestOutage stops all five nodes simultaneously, with SIGTERM or SIGKILL, and starts them in
// random order, either together or one at a time. A quorum must serve without the remaining nodes.
// All holds must keep their tokens and sessions, and no request with a long timeout may fail.
func TestOutage(t *testing.T) {
	tier.Full(t)
	n, seed := soakRounds(t), seeds.First(t)
	soak := n > 0
	if !soak {
		t.Parallel() // the recovery time is not checked
		n = 2
	}
	f := newFleet(t, 5, true)
	f.bootstrap()
	s := startOutageLoad(t, clientAddrs(f.machines))
	var slowest time.Duration
	for round := range n {
		order := rand.New(rand.NewPCG(seed, uint64(round))).Perm(len(f.machines))
		signal, gap := syscall.SIGTERM, time.Duration(0)
		if round%2 == 1 {
			signal = syscall.SIGKILL
		}
		if soak && round%4 >= 2 {
			gap = 2 * time.Second
		}
		s.load.awaitProgress()
		f.stopAll(signal)
		elapsed := f.startAll(t, order, gap)
		slowest = max(slowest, elapsed)
		for _, m := range f.machines {
			f.awaitHealthy(m)
		}
		s.check(t)
		t.Logf("seed %d, round %d: signal %q, start order %v, gap %v: first grant %v after the third start",
			seed, round, signal, order, gap, elapsed.Round(time.Millisecond))
		if soak && elapsed > maxRecoveryTime {
			t.Errorf("first grant %v after a quorum was started, want at most %v", elapsed, maxRecoveryTime)
		}
	}
	requests := s.finish(t)
	t.Logf("%d outages, %d requests, maximum recovery time %v", n, requests, slowest.Round(time.Millisecond))
}

// stopAll sends a signal to all nodes and waits for them to exit.
func (f *fleet) stopAll(signal syscall.Signal) {
	f.t.Helper()
	for _, m := range f.machines {
		m.Signal(signal)
	}
	for _, m := range f.machines {
		if err := m.Wait(); err != nil && signal == syscall.SIGTERM {
			f.t.Errorf("%s exited with %v after SIGTERM, want status 0", m.name, err)
		}
	}
}

// startAll starts all nodes in the given order, waiting for gap between starts. It returns the time
// until the first grant, measured from the moment that a quorum has been started. If gap is
// positive, the remaining nodes start only after that grant.
func (f *fleet) startAll(t *testing.T, order []int, gap time.Duration) (elapsed time.Duration) {
	t.Helper()
	quorum := len(order)/2 + 1
	var start time.Time
	for _, i := range order[:quorum] {
		if !start.IsZero() && gap > 0 {
			pause := time.NewTimer(gap)
			<-pause.C
		}
		start = time.Now()
		f.start(f.machines[i])
	}
	if gap == 0 {
		for _, i := range order[quorum:] {
			f.start(f.machines[i])
		}
	}
	c, err := client.New(client.Config{Endpoints: clientAddrs(f.machines), TTL: longTTL})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	lock, err := c.Lock(ctx, "first")
	elapsed = time.Since(start)
	if err == nil {
		err = errors.Join(lock.Unlock(ctx), c.Close(ctx))
	}
	if err != nil {
		t.Fatalf("first lock after the outage failed after %v: %v", elapsed, err)
	}
	if gap > 0 {
		for _, i := range order[quorum:] {
			f.start(f.machines[i])
		}
	}
	return elapsed
}

// An outageLoad holds locks and leases that must survive an outage.
type outageLoad struct {
	reader   *client.Client
	locks    []*client.Lock
	leases   []*client.Lease
	sessions map[client.SessionID]bool
	load     *load // uses timeouts that outlast an outage
}

// startOutageLoad acquires the locks and leases, and starts clients that compete for other locks.
func startOutageLoad(t *testing.T, endpoints []string) *outageLoad {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	s := &outageLoad{sessions: map[client.SessionID]bool{}, load: &load{
		t:          t,
		endpoints:  endpoints,
		sections:   map[string]*criticalSection{},
		counts:     map[string]int64{},
		maxLatency: map[string]time.Duration{},
		cancel:     cancel,
		ttl:        longTTL,
		timeout:    longTTL,
	}}
	t.Cleanup(s.load.stop)
	s.reader = s.load.newClient()
	for i := range 4 {
		c := s.load.newClient()
		for k := range 5 {
			name := fmt.Sprintf("kept/%d/%d", i, k)
			lock, err := c.Lock(ctx, name)
			if err != nil {
				t.Fatal(err)
			}
			s.locks = append(s.locks, lock)
			s.sessions[lock.Session().ID()] = true
		}
		lease, err := c.AcquireLease(ctx, fmt.Sprintf("lease/%d", i), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		s.leases = append(s.leases, lease)
		s.load.repeat(ctx, func() { s.load.lockAndUnlock(ctx, c, fmt.Sprint("contended/", i%2)) })
	}
	return s
}

// check verifies that the clients and the cluster still have all locks, leases and sessions.
func (ol *outageLoad) check(t *testing.T) {
	t.Helper()
	checkHeld := func(name string, token uint64, err error) {
		t.Helper()
		check, checkErr := ol.reader.CheckToken(t.Context(), name, token)
		if checkErr != nil {
			t.Fatal(checkErr)
		}
		if err != nil || check.Validity != client.TokenValid || check.Newest != token {
			t.Errorf("%s: holder error %v, token %d is %v, newest token %d; want a valid, newest token",
				name, err, token, check.Validity, check.Newest)
		}
	}
	for _, l := range ol.locks {
		checkHeld(l.Name(), l.Token(), l.Err())
	}
	for _, l := range ol.leases {
		checkHeld(l.Ref().Name, l.Token(), nil)
	}
	for id := range ol.sessions {
		if _, err := ol.reader.SessionInfo(t.Context(), id); err != nil {
			t.Errorf("session %v: %v", id, err)
		}
	}
}

// finish stops the load, checks that no request failed, and returns the number of requests.
func (ol *outageLoad) finish(t *testing.T) int64 {
	t.Helper()
	ol.load.stop()
	ol.check(t)
	for _, text := range ol.load.failures {
		t.Error(text)
	}
	for _, c := range ol.load.clients {
		if err := c.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
	return ol.load.totalRequests
}
