//go:build unix

package redis_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/integrations/internal/gatewaytest"
)

// A library is a lock library in one configuration.
type library struct {
	name     string
	start    driverFactory
	database int
	prefix   string // what the library and the database add to the name of a lock

	noExpiry        bool // the lock is acquired without a TTL
	noExtend        bool // the library cannot extend a lock
	noReleaseResult bool // the library does not report whether it still held the lock
}

func libraries() []library {
	return []library{
		{name: "redsync-resp2", start: redsyncDriver(2)},
		{name: "redsync-resp3", start: redsyncDriver(3)},
		{name: "redislock-resp2", start: redislockDriver(2), database: 1, prefix: "db1/"},
		{name: "redislock-resp3", start: redislockDriver(3)},
		{name: "redis-py4", start: pythonDriver("== 4")},
		{name: "redis-py4-no-expiry", start: pythonDriver("== 4"), noExpiry: true, noExtend: true},
		{name: "redis-py7-resp2", start: pythonDriver(">= 7", "2")},
		{name: "redis-py7-resp2-no-expiry", start: pythonDriver(">= 7", "2"), noExpiry: true, noExtend: true},
		{name: "redis-py7-resp3", start: pythonDriver(">= 7", "3")},
		{name: "redis-py7-resp3-no-expiry", start: pythonDriver(">= 7", "3"), noExpiry: true, noExtend: true},
		{name: "redlock4", start: nodeDriver("redlock4", 2)},
		{name: "redlock5", start: nodeDriver("redlock5", 3)},
		{name: "redis-semaphore", start: nodeDriver("semaphore", 3), prefix: "mutex:", noReleaseResult: true},
		{name: "laravel", start: laravelDriver, noExtend: true},
		{name: "laravel-no-expiry", start: laravelDriver, database: 1, prefix: "db1/", noExpiry: true, noExtend: true},
	}
}

func TestLibraries(t *testing.T) {
	t.Parallel()
	testLibraries(t, gatewaytest.Options{})
}

func TestLibrariesWithTLSAndAccessRules(t *testing.T) {
	t.Parallel()
	const rules = `hold: [jobs/, db1/jobs/, "mutex:jobs/"]`
	testLibraries(t, gatewaytest.Options{Access: map[string]string{"billing": rules, "shipping": rules}})
}

func testLibraries(t *testing.T, options gatewaytest.Options) {
	cluster := gatewaytest.Start(t, options)
	for _, lib := range libraries() {
		t.Run(lib.name, func(t *testing.T) {
			s := &scenario{
				library: lib, t: t, driver: lib.start(t, cluster.CAFile), secure: options.Access != nil,
				native: cluster.Client(t, gatewaytest.Admin),
				first:  cluster.StartGateway(t), second: cluster.StartGateway(t),
			}
			s.checkLifecycle()
			s.checkNativeHolder()
			s.checkBrokenHolder()
			s.checkGatewayFailure()
			if s.secure {
				s.checkAccessRules()
			}
		})
	}
}

// A scenario runs the checks for one library.
type scenario struct {
	library

	t             *testing.T
	driver        driver
	secure        bool
	native        *client.Client
	first, second *gatewaytest.Gateway

	key string // the name that the current check passes to the library
}

func (s *scenario) use(key string) { s.key = "jobs/" + s.name + "/" + key }

func (s *scenario) lockName() string { return s.prefix + s.key }

// url returns the address of a gateway. With access rules, it includes an identity's credential.
func (s *scenario) url(g *gatewaytest.Gateway, identity string) string {
	if s.secure {
		return fmt.Sprintf("rediss://:%s@%s/%d", gatewaytest.Credential(identity), g.Redis, s.database)
	}
	return fmt.Sprintf("redis://%s/%d", g.Redis, s.database)
}

func (s *scenario) send(op, url, value string, ttl time.Duration) response {
	s.t.Helper()
	if s.noExpiry {
		ttl = 0
	}
	return s.driver(request{Op: op, URL: url, Name: s.key, Seconds: int(ttl.Seconds()), Value: value})
}

// expect performs an operation as the identity billing, and returns the value of the lock.
func (s *scenario) expect(want bool, op string, g *gatewaytest.Gateway, value string, ttl time.Duration) string {
	s.t.Helper()
	got := s.send(op, s.url(g, "billing"), value, ttl)
	if got.Error != "" || got.OK != want {
		s.t.Fatalf("%s %s: got %+v, want OK=%v", op, s.key, got, want)
	}
	return got.Value
}

// A libraryHold is a lock that the library has acquired.
type libraryHold struct {
	value string
	token uint64
	ttl   time.Duration // the most recently set TTL
}

func (s *scenario) acquire(g *gatewaytest.Gateway) *libraryHold {
	s.t.Helper()
	h := &libraryHold{value: s.expect(true, "acquire", g, "", time.Hour), ttl: time.Hour}
	h.token = s.holder().Token
	s.checkHeld(h)
	return h
}

func (s *scenario) extend(g *gatewaytest.Gateway, h *libraryHold, ttl time.Duration) {
	s.t.Helper()
	if !s.noExtend {
		s.expect(true, "extend", g, h.value, ttl)
		h.ttl = ttl
	}
	s.checkHeld(h)
}

func (s *scenario) release(g *gatewaytest.Gateway, h *libraryHold) {
	s.t.Helper()
	s.expect(true, "release", g, h.value, time.Hour)
	got, err := s.native.CheckToken(s.t.Context(), s.lockName(), h.token)
	check.OK(s.t, err)
	if got.Validity == client.TokenValid {
		s.t.Fatalf("token %d of %s is valid after the release", h.token, s.lockName())
	}
}

// expectLost checks that the library can neither extend nor release a hold that has ended.
func (s *scenario) expectLost(h *libraryHold) {
	s.t.Helper()
	if !s.noExtend {
		s.expect(false, "extend", s.first, h.value, 9*time.Hour)
	}
	s.expect(s.noReleaseResult, "release", s.first, h.value, time.Hour)
}

// holder returns the only holder of the lock, as a native client reads it.
func (s *scenario) holder() client.Holder {
	s.t.Helper()
	info, err := s.native.Get(s.t.Context(), s.lockName())
	check.OK(s.t, err)
	if len(info.Holders) != 1 {
		s.t.Fatalf("%s has the holders %+v, want one", s.lockName(), info.Holders)
	}
	return info.Holders[0]
}

func (s *scenario) checkHeld(h *libraryHold) {
	s.t.Helper()
	got := s.holder()
	// TTLs are whole hours, so the rounded result does not depend on the speed of the test.
	ttl := h.ttl
	if s.noExpiry {
		ttl = 0
	}
	if got.Token != h.token || got.Left.Round(time.Hour) != ttl || !strings.Contains(string(got.Value), h.value) {
		s.t.Fatalf("%s has the holder %+v, want token %d, TTL %v and value %q",
			s.lockName(), got, h.token, ttl, h.value)
	}
	if got.Identity == "" || s.secure && got.Origin.Account != "billing" {
		s.t.Fatalf("the holder of %s has identity %q and account %q", s.lockName(), got.Identity, got.Origin.Account)
	}
}

// checkHistory checks how the holds of the lock have ended, by token.
func (s *scenario) checkHistory(want map[uint64]client.EndReason) {
	s.t.Helper()
	history, err := s.native.History(s.t.Context(), s.lockName())
	check.OK(s.t, err)
	got := map[uint64]client.EndReason{}
	for _, record := range history.Holds {
		got[record.Token] = record.How
	}
	if diff := cmp.Diff(want, got); diff != "" {
		s.t.Fatalf("history of %s (-want +got):\n%s", s.lockName(), diff)
	}
}

// checkLifecycle acquires, extends, shortens and releases a lock, which excludes other clients.
func (s *scenario) checkLifecycle() {
	s.use("lifecycle")
	h := s.acquire(s.first)
	s.expect(false, "acquire", s.first, "", time.Hour)
	s.expect(false, "acquire", s.second, "", time.Hour)
	if _, err := s.native.TryLock(s.t.Context(), s.lockName()); !errors.Is(err, client.ErrNotAcquired) {
		s.t.Fatalf("TryLock: got %v, want %v", err, client.ErrNotAcquired)
	}
	s.extend(s.first, h, 4*time.Hour)
	s.extend(s.first, h, 2*time.Hour)
	s.release(s.first, h)

	next := s.acquire(s.second)
	if next.token <= h.token {
		s.t.Fatalf("token %d follows token %d", next.token, h.token)
	}
	s.expectLost(h)
	s.checkHeld(next)
	s.release(s.second, next)
	s.checkHistory(map[uint64]client.EndReason{h.token: client.EndReleased, next.token: client.EndReleased})
}

// checkNativeHolder passes a lock from the library to a waiting native client and back.
func (s *scenario) checkNativeHolder() {
	s.use("native")
	h := s.acquire(s.first)
	var lock *client.Lock
	granted := make(chan error, 1)
	go func() {
		var err error
		lock, err = s.native.Lock(s.t.Context(), s.lockName(), client.MaxWait(replyTimeout))
		granted <- err
	}()
	gatewaytest.WaitUntil(s.t, "the native client to queue", func() bool {
		info, err := s.native.Get(s.t.Context(), s.lockName())
		return err == nil && info.Waiting == 1
	})
	s.extend(s.first, h, 2*time.Hour)
	s.release(s.first, h)
	check.OK(s.t, <-granted)

	s.expect(false, "acquire", s.first, "", time.Hour)
	s.expectLost(h)
	if got := s.holder().Token; got != lock.Token() {
		s.t.Fatalf("the holder has token %d, want the native client's token %d", got, lock.Token())
	}
	check.OK(s.t, lock.Unlock(s.t.Context()))
	s.release(s.first, s.acquire(s.first))
}

// checkBrokenHolder breaks a hold, after which the library cannot affect the next hold.
func (s *scenario) checkBrokenHolder() {
	s.use("broken")
	h := s.acquire(s.first)
	check.OK(s.t, s.native.Break(s.t.Context(), s.lockName(), h.token, client.BreakOptions{Reason: "test", Now: true}))
	next := s.acquire(s.second)
	s.expectLost(h)
	s.checkHeld(next)
	s.release(s.first, next)
	s.checkHistory(map[uint64]client.EndReason{h.token: client.EndBroken, next.token: client.EndReleased})
}

// checkGatewayFailure extends and releases locks through a gateway that has not created them.
func (s *scenario) checkGatewayFailure() {
	s.use("failover")
	h := s.acquire(s.first)
	s.first.Kill()
	s.extend(s.second, h, 2*time.Hour)
	s.release(s.second, h)
	s.first.Run()

	s.use("restart")
	h = s.acquire(s.first)
	s.first.Restart()
	s.expect(false, "acquire", s.first, "", time.Hour)
	s.extend(s.first, h, 2*time.Hour)
	s.release(s.first, h)
}

// checkAccessRules checks that the library reports an error for each request that the rules deny.
func (s *scenario) checkAccessRules() {
	expectError := func(op, identity, value string, texts ...string) {
		s.t.Helper()
		got := s.send(op, s.url(s.first, identity), value, 9*time.Hour)
		if !slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(got.Error, text) }) {
			s.t.Fatalf("%s %s as %s: got %+v, want an error with one of %q", op, s.key, identity, got, texts)
		}
	}
	// redis-py replaces the error code with an exception class.
	denied := []string{"NOPERM", "NoPermissionError"}

	s.use("access")
	expectError("acquire", "unknown", "", "WRONGPASS", "AuthenticationError")
	h := s.acquire(s.first)
	if !s.noExtend {
		expectError("extend", "shipping", h.value, denied...)
	}
	expectError("release", "shipping", h.value, denied...)
	s.checkHeld(h)
	s.release(s.first, h)

	s.key = "payroll/" + s.name
	expectError("acquire", "billing", "", denied...)
}
