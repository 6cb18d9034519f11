package rolling

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
)

const (
	sessionTTL      = 10 * time.Second
	requestTimeout  = 10 * time.Second
	requestInterval = 4 * time.Millisecond
	requestsPerStep = 200 // minimum number of requests between operator steps
)

// A load is a set of clients that send requests continuously. It counts the requests and records
// every failure.
type load struct {
	t         testing.TB
	endpoints []string
	ttl       time.Duration // session TTL
	timeout   time.Duration // timeout of each request
	options   []func(*client.Config)
	cancel    context.CancelFunc
	wg        sync.WaitGroup
	clients   []*client.Client
	longHolds []*longHold

	mu            sync.Mutex // guards the fields below
	sections      map[string]*criticalSection
	counts        map[string]int64
	maxLatency    map[string]time.Duration
	failures      []string
	totalRequests int64
	goalReached   chan struct{} // closed when totalRequests reaches goal
	goal          int64
}

// A criticalSection tracks the holder and the latest token of an exclusive lock.
type criticalSection struct {
	held      atomic.Bool
	lastToken atomic.Uint64
}

// A longHold is a lock that is held for the entire test.
type longHold struct {
	kind        string
	name        string
	lock        *client.Lock
	token       uint64
	session     client.SessionID
	lost        <-chan struct{}
	minValidity atomic.Int64 // minimum remaining validity observed, in nanoseconds
}

// startLoad starts clients that use the given endpoints. The options modify each client's
// configuration.
func startLoad(t testing.TB, endpoints []string, options ...func(*client.Config)) *load {
	t.Helper()
	return startLoadWithTimeouts(t, endpoints, sessionTTL, requestTimeout, options...)
}

// startLoadWithTimeouts is like startLoad, with the given session TTL and request timeout.
func startLoadWithTimeouts(
	t testing.TB,
	endpoints []string,
	ttl, timeout time.Duration,
	options ...func(*client.Config),
) *load {
	t.Helper()
	l := &load{
		t:          t,
		endpoints:  endpoints,
		ttl:        ttl,
		timeout:    timeout,
		sections:   map[string]*criticalSection{},
		counts:     map[string]int64{},
		maxLatency: map[string]time.Duration{},
		options:    options,
	}
	ctx, cancel := context.WithCancel(t.Context())
	l.cancel = cancel
	t.Cleanup(l.stop)
	l.acquireLongHolds()
	for _, h := range l.longHolds {
		l.wg.Go(func() { l.monitor(ctx, h) })
	}
	for i := range 3 {
		a, b := l.newClient(), l.newClient()
		privateName, sharedName := fmt.Sprintf("own/%d", i), fmt.Sprintf("shared/%d", i%2)
		l.repeat(ctx, func() { l.lockAndUnlock(ctx, a, privateName) })
		l.repeat(ctx, func() { l.lockAndUnlock(ctx, a, "contended") })
		l.repeat(ctx, func() { l.lockAndUnlock(ctx, b, "contended") })
		l.repeat(ctx, func() { l.tryLock(ctx, b, sharedName) })
		l.repeat(ctx, func() { l.lockBoth(ctx, a) })
	}
	c := l.newClient()
	l.repeat(ctx, func() { l.cycleLease(ctx, c, "lease/short") })
	for range 2 {
		candidate := l.newClient()
		l.repeat(ctx, func() { l.campaign(ctx, candidate) })
	}
	for range 2 {
		reader := l.newClient()
		l.repeat(ctx, func() { l.read(ctx, reader) })
	}
	return l
}

func (l *load) newClient() *client.Client {
	l.t.Helper()
	config := client.Config{Endpoints: l.endpoints, TTL: l.ttl}
	for _, option := range l.options {
		option(&config)
	}
	c, err := client.New(config)
	if err != nil {
		l.t.Fatal(err)
	}
	// A client that the test has not closed would keep reconnecting while other tests run.
	l.t.Cleanup(func() { _ = c.Close(l.t.Context()) })
	l.clients = append(l.clients, c)
	return c
}

// repeat calls work in a new goroutine until ctx is canceled. It limits the rate to leave CPU time
// for other tests.
func (l *load) repeat(ctx context.Context, work func()) {
	l.wg.Go(func() {
		tick := time.NewTicker(requestInterval)
		defer tick.Stop()
		for ctx.Err() == nil {
			work()
			select {
			case <-tick.C:
			case <-ctx.Done():
			}
		}
	})
}

// request runs one request, records the result and reports whether it succeeded within the timeout.
// Canceling ctx does not interrupt the request.
func (l *load) request(ctx context.Context, op string, f func(ctx context.Context) error) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), l.timeout)
	defer cancel()
	start := time.Now()
	err := f(ctx)
	latency := time.Since(start)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts[op]++
	l.maxLatency[op] = max(l.maxLatency[op], latency)
	l.totalRequests++
	if l.goalReached != nil && l.totalRequests >= l.goal {
		close(l.goalReached)
		l.goalReached = nil
	}
	if err != nil {
		l.failures = append(l.failures,
			fmt.Sprintf("%s %s: %v (after %v)",
				start.UTC().Format("15:04:05.000"), op, err, latency.Round(time.Millisecond)))
	}
	return err == nil
}

func (l *load) fail(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failures = append(l.failures, time.Now().UTC().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

// enter enters the critical section of each name. It records a failure if a section is occupied or
// the lock's token is not the highest so far. The returned function checks that the lock is still
// held and leaves the sections.
func (l *load) enter(lock *client.Lock, names ...string) (exit func()) {
	var entered []*criticalSection
	for _, name := range names {
		section := l.section(name)
		if !section.held.CompareAndSwap(false, true) {
			l.fail("%s has two holders", name)
			continue
		}
		if previous := section.lastToken.Swap(lock.Token()); previous >= lock.Token() {
			l.fail("token %d of %s is not above the previous token %d", lock.Token(), name, previous)
		}
		entered = append(entered, section)
	}
	return func() {
		if err := lock.Err(); err != nil {
			l.fail("%v was lost: %v", names, err)
		}
		for _, section := range entered {
			section.held.Store(false)
		}
	}
}

func (l *load) section(name string) *criticalSection {
	l.mu.Lock()
	defer l.mu.Unlock()
	section := l.sections[name]
	if section == nil {
		section = &criticalSection{}
		l.sections[name] = section
	}
	return section
}

func (l *load) lockAndUnlock(ctx context.Context, c *client.Client, name string) {
	var lock *client.Lock
	if !l.request(ctx, "lock", func(ctx context.Context) (err error) { lock, err = c.Lock(ctx, name); return err }) {
		return
	}
	l.enter(lock, name)()
	l.request(ctx, "unlock", lock.Unlock)
}

func (l *load) lockBoth(ctx context.Context, c *client.Client) {
	var lock *client.Lock
	names := []string{"both/a", "both/b"}
	if !l.request(ctx, "lock both",
		func(ctx context.Context) (err error) { lock, err = c.LockAll(ctx, names); return err }) {
		return
	}
	l.enter(lock, names...)()
	l.request(ctx, "unlock", lock.Unlock)
}

func (l *load) tryLock(ctx context.Context, c *client.Client, name string) {
	var lock *client.Lock
	l.request(ctx, "try", func(ctx context.Context) (err error) {
		lock, err = c.TryLock(ctx, name)
		if errors.Is(err, client.ErrNotAcquired) {
			err = nil
		}
		return err
	})
	if lock != nil {
		l.enter(lock, name)()
		l.request(ctx, "unlock", lock.Unlock)
	}
}

func (l *load) cycleLease(ctx context.Context, c *client.Client, name string) {
	var lease *client.Lease
	if !l.request(ctx, "lease",
		func(ctx context.Context) (err error) { lease, err = c.AcquireLease(ctx, name, time.Minute); return err }) {
		return
	}
	l.request(ctx, "renew lease", func(ctx context.Context) error { return lease.Renew(ctx, 2*time.Minute) })
	l.request(ctx, "release lease", lease.Release)
}

func (l *load) campaign(ctx context.Context, c *client.Client) {
	var leadership *client.Leadership
	if !l.request(ctx, "campaign", func(ctx context.Context) (err error) {
		leadership, err = c.Campaign(ctx, "election", []byte("a"))
		return err
	}) {
		return
	}
	exit := l.enter(leadership.Lock, "election")
	l.request(ctx, "proclaim", func(ctx context.Context) error { return leadership.Proclaim(ctx, []byte("b")) })
	exit()
	l.request(ctx, "resign", leadership.Resign)
}

func (l *load) read(ctx context.Context, c *client.Client) {
	h := l.longHolds[int(time.Now().UnixNano())%len(l.longHolds)]
	send := func(op string, f func(ctx context.Context) error) {
		if ctx.Err() == nil {
			l.request(ctx, op, f)
		}
	}
	send("check token", func(ctx context.Context) error {
		check, err := c.CheckToken(ctx, h.name, h.token)
		if err == nil && check.Validity != client.TokenValid {
			err = fmt.Errorf("token %d of the held lock %s is %v, want valid", h.token, h.name, check.Validity)
		}
		return err
	})
	send("get", func(ctx context.Context) error {
		info, err := c.Get(ctx, h.name)
		if err == nil && len(info.Holders) == 0 {
			err = fmt.Errorf("the held lock %s has no holders", h.name)
		}
		return err
	})
	send("stale get", func(ctx context.Context) error { _, err := c.Get(ctx, h.name, client.Stale()); return err })
	send("list", func(ctx context.Context) error {
		n := 0
		for _, err := range c.List(ctx, "held/") {
			if err != nil {
				return err
			}
			n++
		}
		if n != len(l.longHolds) {
			return fmt.Errorf("List returned %d locks, want %d", n, len(l.longHolds))
		}
		return nil
	})
}

// acquireLongHolds acquires one lock of each kind, to be held for the entire test.
func (l *load) acquireLongHolds() {
	l.t.Helper()
	ctx := l.t.Context()
	c := l.newClient()
	add := func(kind, name string, acquire func() (*client.Lock, error)) {
		lock, err := acquire()
		if err != nil {
			l.t.Fatal(err)
		}
		h := &longHold{
			kind:    kind,
			name:    name,
			lock:    lock,
			token:   lock.Token(),
			session: lock.Session().ID(),
			lost:    lock.Context().Done(),
		}
		h.minValidity.Store(int64(l.ttl))
		l.longHolds = append(l.longHolds, h)
	}
	add("exclusive", "held/exclusive", func() (*client.Lock, error) { return c.Lock(ctx, "held/exclusive") })
	add("shared", "held/shared", func() (*client.Lock, error) { return c.Lock(ctx, "held/shared", client.Shared()) })
	add("slot", "held/slots", func() (*client.Lock, error) { return c.Lock(ctx, "held/slots", client.Slots(3)) })
	other := l.newClient()
	add("leader", "held/election", func() (*client.Lock, error) {
		leadership, err := other.Campaign(ctx, "held/election", []byte("me"))
		if err != nil {
			return nil, err
		}
		return leadership.Lock, nil
	})
	add("LockAll", "held/all/a",
		func() (*client.Lock, error) { return other.LockAll(ctx, []string{"held/all/a"}) })
}

// monitor watches h until ctx is canceled. It records a failure if the lock is lost, and tracks the
// shortest remaining validity that it observes.
func (l *load) monitor(ctx context.Context, h *longHold) {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-h.lost:
			l.fail("the %s lock %s was lost: %v", h.kind, h.name, context.Cause(h.lock.Context()))
			return
		case <-ctx.Done():
			// If the lock was also lost, keep looping so that the first case reports it.
			if h.lock.Context().Err() == nil {
				return
			}
		case <-tick.C:
			h.minValidity.Store(min(h.minValidity.Load(), int64(time.Until(h.lock.ValidUntil()))))
		}
	}
}

// awaitProgress waits until the clients have completed another requestsPerStep requests.
func (l *load) awaitProgress() {
	l.t.Helper()
	l.mu.Lock()
	reached := make(chan struct{})
	l.goalReached, l.goal = reached, l.totalRequests+requestsPerStep
	l.mu.Unlock()
	timer := time.NewTimer(stepTimeout)
	defer timer.Stop()
	select {
	case <-reached:
	case <-timer.C:
		l.t.Fatalf("fewer than %d requests completed in %v", requestsPerStep, stepTimeout)
	}
}

// stop stops the clients and waits for their in-flight requests.
func (l *load) stop() {
	l.cancel()
	l.wg.Wait()
}

// finish stops the load and returns the number of requests. It fails the test if any request
// failed, or if one of l.longHolds no longer has its original session and token.
func (l *load) finish() (requests int64) {
	l.t.Helper()
	l.stop()
	for _, h := range l.longHolds {
		l.checkStillHeld(h)
		l.request(l.t.Context(), "unlock", h.lock.Unlock)
	}
	for _, c := range l.clients {
		l.request(l.t.Context(), "close", c.Close)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.failures) > 0 {
		l.t.Errorf("%d of %d requests failed:\n%s",
			len(l.failures), l.totalRequests, strings.Join(l.failures[:min(len(l.failures), 40)], "\n"))
	}
	for _, op := range slices.Sorted(maps.Keys(l.counts)) {
		l.t.Logf("%-14s %7d requests, maximum latency %v", op, l.counts[op], l.maxLatency[op].Round(time.Millisecond))
	}
	for _, h := range l.longHolds {
		l.t.Logf("%-14s minimum remaining validity %v",
			h.kind, time.Duration(h.minValidity.Load()).Round(time.Millisecond))
	}
	return l.totalRequests
}

// checkStillHeld verifies that both the client and the cluster still consider h's lock held.
func (l *load) checkStillHeld(h *longHold) {
	l.t.Helper()
	if err := h.lock.Err(); err != nil {
		l.fail("the %s lock %s is no longer held: %v", h.kind, h.name, err)
	}
	if session := h.lock.Session().ID(); session != h.session || h.lock.Token() != h.token {
		l.fail("%s is held by session %v with token %d, want %v with %d",
			h.name, session, h.lock.Token(), h.session, h.token)
	}
	l.request(l.t.Context(), "check token", func(ctx context.Context) error {
		check, err := l.clients[0].CheckToken(ctx, h.name, h.token)
		if err == nil && check.Validity != client.TokenValid {
			err = fmt.Errorf("%v", check.Validity)
		}
		return err
	})
	l.request(l.t.Context(), "session info", func(ctx context.Context) error {
		_, err := l.clients[0].SessionInfo(ctx, h.session)
		return err
	})
}
