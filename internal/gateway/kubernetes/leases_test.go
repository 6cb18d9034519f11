package kubernetes_test

import (
	"errors"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/test/testcluster"
)

func TestLeaseKeepsItsTokenAcrossGateways(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster, u user) {
		other := newUser(t, gateway.Options{Client: clientConfig(c)})
		u.expectFree()
		l := newLease("a", 15)
		l.Metadata.Labels = map[string]string{"app": "billing"}
		l.Metadata.Annotations = map[string]string{"note": "<b>", tokenAnnotation: "1"}
		l = u.create(l)
		info, err := nativeClient(t, c, "observer").Get(t.Context(), lockName)
		must(t, err)
		holder := info.Holders[0]
		token := strconv.FormatUint(holder.Token, 10)
		if holder.Identity != "a" || holder.Host != "192.0.2.1" || l.Spec.AcquireTime == "" || l.Spec.RenewTime == "" {
			t.Fatalf("got %v with holder %+v, want both times and a on 192.0.2.1", l, holder)
		}
		for range 3 {
			advance(10 * time.Second)
			l = other.update(l)
			if diff := cmp.Diff(l, u.get()); diff != "" {
				t.Fatalf("get differs from the response to the update:\n%s", diff)
			}
		}
		if l.token() != token || l.Metadata.Labels["app"] != "billing" || l.Metadata.Annotations["note"] != "<b>" {
			t.Errorf("got %v, want token %s and the original label and annotation", l, token)
		}
		if released := u.update(l.with("", 1)); released.token() != "" || released.Spec.Holder != "" {
			t.Errorf("release returned %v, want no holder or token", released)
		}
		other.expectFree()
	})
}

func TestTokensAndResourceVersionsIncrease(t *testing.T) {
	inCluster(t, func(t *testing.T, _ *testcluster.Cluster, u user) {
		isLess := func(a, b string) bool {
			x, _ := new(big.Int).SetString(a, 10)
			y, _ := new(big.Int).SetString(b, 10)
			return x.Cmp(y) < 0
		}
		first := u.create(newLease("a", 15))
		renewed := u.update(first)
		u.update(renewed.with("", 1))
		second := u.expect(201, "", "PUT", leasePath, newLease("a", 15).String())
		if !isLess(first.Metadata.ResourceVersion, renewed.Metadata.ResourceVersion) ||
			!isLess(renewed.Metadata.ResourceVersion, second.Metadata.ResourceVersion) ||
			!isLess(first.token(), second.token()) {
			t.Errorf("versions or tokens do not increase:\n%v\n%v\n%v", first, renewed, second)
		}
	})
}

func TestCandidateCannotTakeLeaseBeforeExpiry(t *testing.T) {
	inCluster(t, func(t *testing.T, _ *testcluster.Cluster, u user) {
		l := u.create(newLease("a", 15))
		advance(14900 * time.Millisecond)
		u.expectConflict(u.get().with("b", 15))
		u.expect(409, "AlreadyExists", "POST", collectionPath, newLease("b", 15).String())
		u.expect(409, "AlreadyExists", "POST", collectionPath, newLease("a", 15).String())
		u.expect(422, "Invalid", "PUT", leasePath, newLease("a", 15).String())
		advance(time.Second)
		u.expectFree()
		u.expect(404, "NotFound", "PUT", leasePath, l.String())
		u.create(newLease("b", 15))
	})
}

func TestShorterDurationKeepsTheDeadline(t *testing.T) {
	inCluster(t, func(t *testing.T, _ *testcluster.Cluster, u user) {
		l := u.update(u.create(newLease("a", 60)).with("a", 1))
		u.update(l.with("a", 2))
		advance(59900 * time.Millisecond)
		l = u.update(u.get())
		advance(3 * time.Second)
		u.expect(404, "NotFound", "PUT", leasePath, l.String())
	})
}

func TestRenewalsDoNotAccumulateTime(t *testing.T) {
	inCluster(t, func(t *testing.T, _ *testcluster.Cluster, u user) {
		l := u.create(newLease("a", 15))
		for range 500 {
			advance(20 * time.Millisecond)
			l = u.update(l)
		}
		advance(15200 * time.Millisecond)
		u.expectFree()
	})
}

func TestDelayedUpdateHasNoEffect(t *testing.T) {
	inCluster(t, func(t *testing.T, _ *testcluster.Cluster, u user) {
		old := u.create(newLease("a", 15))
		current := u.update(old)
		u.expectConflict(old)
		u.expectConflict(old.with("", 1))

		// The next hold has the same holder and the same number of writes as the old one.
		u.update(current.with("", 1))
		u.create(newLease("a", 15))
		u.expectConflict(old)
		u.expectConflict(old.with("", 1))
	})
}

func TestOneOfConcurrentUpdatesSucceeds(t *testing.T) {
	inCluster(t, func(t *testing.T, _ *testcluster.Cluster, u user) {
		u.create(newLease("a", 15))
		for round := range 200 {
			body := u.get().String()
			var succeeded atomic.Int32
			var wg sync.WaitGroup
			for range 8 {
				wg.Go(func() {
					if u.send("PUT", leasePath, body).Code == 200 {
						succeeded.Add(1)
					}
				})
			}
			wg.Wait()
			if n := succeeded.Load(); n != 1 {
				t.Fatalf("round %d: %d updates of one resource version succeeded, want 1", round, n)
			}
		}
	})
}

func TestFormerLeaderCannotReleaseItsSuccessor(t *testing.T) {
	inCluster(t, func(t *testing.T, _ *testcluster.Cluster, former user) {
		successor := former
		successor.address = "192.0.2.2:1000"
		former.create(newLease("a", 1))
		advance(2 * time.Second)
		l := successor.create(newLease("b", 15))
		former.expect(403, "Forbidden", "PUT", leasePath, former.get().with("", 1).String())

		// A holder whose address has changed can release after its next renewal.
		successor.address = "192.0.2.3:1000"
		l = successor.update(l)
		successor.address = "192.0.2.3:2000"
		successor.update(l.with("", 1))
	})
}

func TestNativeHoldHasForeignHolder(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster, u user) {
		native := nativeClient(t, c, "a")
		lock, err := native.TryLock(t.Context(), lockName)
		must(t, err)
		first := u.get()
		advance(time.Second)
		l := u.get()
		if l.Spec.Holder != "lockd:a" || l.token() != "" || l.Spec.RenewTime == first.Spec.RenewTime {
			t.Errorf("got %v and then %v, want holder lockd:a, no token and a new renewal time", first, l)
		}
		u.expectConflict(l.with("a", 15))
		u.expect(422, "Invalid", "PUT", leasePath, l.String())
		u.expect(403, "Forbidden", "PUT", leasePath, l.with("", 1).String())
		u.expect(409, "AlreadyExists", "POST", collectionPath, newLease("a", 15).String())
		must(t, lock.Unlock(t.Context()))

		u.create(newLease("a", 15))
		if _, err := native.TryLock(t.Context(), lockName); !errors.Is(err, client.ErrNotAcquired) {
			t.Errorf("TryLock of a held Lease returned %v, want ErrNotAcquired", err)
		}
	})
}

func TestBreakFailsRenewalsAndKeepsTheDeadline(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster, u user) {
		operator := nativeClient(t, c, "operator")
		startBreak := func(grace time.Duration) object {
			l := u.create(newLease("a", 15))
			token, err := strconv.ParseUint(l.token(), 10, 64)
			must(t, err)
			must(t, operator.Break(t.Context(), lockName, token, client.BreakOptions{Grace: grace}))
			u.expectConflict(l)
			return l
		}
		u.update(startBreak(time.Hour).with("", 1))
		u.expectFree()

		startBreak(time.Second)
		advance(14900 * time.Millisecond)
		u.get()
		advance(time.Second)
		u.expectFree()
	})
}

func TestAccessRulesApply(t *testing.T) {
	rules := "identities:\n"
	for identity, may := range map[string]string{"a": "hold: ns/", "b": "hold: ns/", "outsider": "hold: other/"} {
		rules += fmt.Sprintf("  %s: { credentials: ['%v'], may: [{ %s }] }\n",
			identity, access.HashOf([]byte("secret-of-"+identity)), may)
	}
	file := filepath.Join(t.TempDir(), "access.yaml")
	must(t, os.WriteFile(file, []byte(rules), 0o600))
	inCluster(t, func(t *testing.T, _ *testcluster.Cluster, u user) {
		as := func(identity string) user { return u.withHeader("Authorization", "bearer secret-of-"+identity) }
		as("outsider").expect(403, "Forbidden", "GET", leasePath, "")
		l := as("a").create(newLease("leader", 15))
		u.expect(401, "Unauthorized", "GET", leasePath, "")
		as("unknown").expect(401, "Unauthorized", "GET", leasePath, "")
		as("unknown").expect(401, "Unauthorized", "GET", "/apis", "")
		as("outsider").expect(403, "Forbidden", "GET", leasePath, "")
		as("outsider").expect(403, "Forbidden", "POST", collectionPath, newLease("x", 15).String())
		as("b").expect(403, "Forbidden", "PUT", leasePath, as("b").get().String())
		as("b").expect(403, "Forbidden", "PUT", leasePath, l.with("", 1).String())
		as("a").update(l)
	}, testcluster.BubbleAccess(t, file))
}

func TestUnavailableClusterIsNotReportedAsFree(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster, u user) {
		l := u.create(newLease("a", 15))
		c.Crash(0)
		start := time.Now()
		u.expect(504, "Timeout", "GET", leasePath+"?timeout=1s", "")
		if elapsed := time.Since(start); elapsed != time.Second {
			t.Errorf("the request took %v of simulated time, want its timeout", elapsed)
		}
		u.expect(504, "Timeout", "PUT", leasePath, l.String())
		u.expect(503, "ServiceUnavailable", "GET", "/readyz", "")
		if w := u.send("GET", "/healthz", ""); !strings.Contains(w.Body.String(), "ok") || w.Code != 200 {
			t.Errorf("/healthz returned %d %s, want ok", w.Code, w.Body)
		}
	})
}

func TestTransitionsCountChangesOfHolder(t *testing.T) {
	inCluster(t, func(t *testing.T, _ *testcluster.Cluster, u user) {
		for _, holder := range []string{"a", "b", "b", "a"} {
			advance(2 * time.Second)
			u.update(u.create(newLease(holder, 1)))
		}
		if got := u.send("GET", leasePath, "").Body.String(); !strings.Contains(got, `"leaseTransitions":2`) {
			t.Errorf("got %s, want 2 transitions", got)
		}
	})
}

// Fabric8 starts to lead when it reads its own Lease, even if its create request has failed.
func TestFailedCreationIsUndoneUnlessItsHostHasReadIt(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster, u user) {
		config := clientConfig(c)
		config.Dial = c.Net.Host("other").Dial
		sameHost := newUser(t, gateway.Options{Client: config})
		otherHost := sameHost
		otherHost.address = "192.0.2.99:1"
		u.update(u.create(newLease("a", 60)).with("", 1)) // opens the session
		failCreation := func(reader user) {
			c.Nodes[0].Config.Disk.SetSyncDelay(10 * time.Millisecond)
			time.AfterFunc(time.Millisecond, func() { c.Net.CutOneWay(c.Name(0), "gateway") })
			u.expect(504, "Timeout", "POST", collectionPath, newLease("a", 60).String())
			reader.get()
			c.Net.Heal(c.Name(0), "gateway")
			advance(10 * time.Second)
		}
		failCreation(otherHost)
		u.expectFree()
		failCreation(sameHost)
		u.get()
	})
}
