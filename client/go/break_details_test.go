package client_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/lockd"
)

// breakText is the description of a break by breakAsAnn.
const breakText = `broken by "ann" (authenticated as "anonymous", reason: "stuck")`

// withAccounts runs f against a cluster with access rules.
func withAccounts(t *testing.T, f func(t *testing.T, env *testEnv, ops *client.Client)) {
	t.Helper()
	rules := filepath.Join(t.TempDir(), "access.yaml")
	must(t, os.WriteFile(rules, []byte("anonymous: { may: { hold: '', break: '', watch: '' } }"), 0o600))
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		f(t, env, env.newClient("ann"))
	}, func(_ int, c *lockd.Config) { c.AccessFile = rules })
}

// breakAsAnn breaks the lock x. A grace period of 0 selects an immediate break.
func breakAsAnn(t *testing.T, ops *client.Client, token uint64, grace time.Duration) {
	t.Helper()
	must(t, ops.Break(t.Context(), "x", token, client.BreakOptions{Reason: "stuck", Grace: grace, Now: grace == 0}))
}

func checkBreakDetails(t *testing.T, b *client.BrokenError) {
	t.Helper()
	if b == nil || b.Error() != "lock lost: "+breakText {
		t.Fatalf("got break %v, want %s", b, breakText)
	}
}

func TestVictimReceivesBreakDetails(t *testing.T) {
	for name, test := range map[string]struct {
		grace        time.Duration
		disconnected bool
	}{
		"graceful": {grace: time.Minute}, "immediate": {}, "immediate while disconnected": {disconnected: true},
	} {
		t.Run(name, func(t *testing.T) {
			withAccounts(t, func(t *testing.T, env *testEnv, ops *client.Client) {
				victim := env.newClient("victim", func(c *client.Config) { c.TTL = 10 * time.Minute })
				l := mustLock(t, victim, "x")
				if test.disconnected {
					env.partition("victim")
					time.Sleep(4 * time.Minute) // the client abandons its connection
				}
				breakAsAnn(t, ops, l.Token(), test.grace)
				if test.grace > 0 {
					checkBreakDetails(t, firstHolder(t, ops, "x").Broken)
				}
				env.heal("victim")
				<-l.Context().Done()
				b, _ := errors.AsType[*client.BrokenError](context.Cause(l.Context()))
				checkBreakDetails(t, b)
			})
		})
	}
}

// TestLeaseRenewalReportsBreak renews with a new client each time, as a script does.
func TestLeaseRenewalReportsBreak(t *testing.T) {
	withAccounts(t, func(t *testing.T, env *testEnv, ops *client.Client) {
		ref := mustGet[*client.Lease](t)(env.newClient("a").AcquireLease(t.Context(), "x", time.Hour)).Ref()
		renew := func(ttl time.Duration) (*client.BrokenError, error) {
			l := env.newClient("a").Lease(ref)
			err := l.Renew(t.Context(), ttl)
			return l.Broken(), err
		}
		if b, err := renew(time.Minute); b != nil || err != nil {
			t.Fatalf("before the break: got %v, %v; want neither a break nor an error", b, err)
		}

		breakAsAnn(t, ops, ref.Token, 10*time.Minute)
		b, err := renew(time.Minute)
		must(t, err)
		checkBreakDetails(t, b)
		if left := time.Until(b.Until); left < 9*time.Minute || left > 10*time.Minute {
			t.Errorf("the grace period ends in %v, want almost 10m", left)
		}
		_, err = renew(time.Hour)
		b, _ = errors.AsType[*client.BrokenError](err)
		checkBreakDetails(t, b)
		_, err = env.newClient("a").Lease(ref).TakeOver(t.Context(), time.Hour)
		b, _ = errors.AsType[*client.BrokenError](err)
		checkBreakDetails(t, b)

		breakAsAnn(t, ops, ref.Token, 0)
		b, err = renew(time.Minute)
		checkBreakDetails(t, b)
		if !errors.Is(err, client.ErrNotHeld) || errors.Is(err, client.ErrBroken) ||
			!strings.Contains(err.Error(), breakText) {
			t.Errorf("after the lease ended: got %v, want only ErrNotHeld with the details", err)
		}
	})
}

func TestWatchReportsOriginAndOperator(t *testing.T) {
	withAccounts(t, func(t *testing.T, env *testEnv, ops *client.Client) {
		l := mustLock(t, env.newClient("a", func(c *client.Config) { c.Program = "job" }), "x")
		breakAsAnn(t, ops, l.Token(), time.Hour)
		for e, err := range ops.Watch(t.Context(), "x", client.Current()) {
			must(t, err)
			if e.Kind == client.EventCurrent {
				breakAsAnn(t, ops, l.Token(), 0)
			}
			if want := (client.Origin{Program: "job", Account: "anonymous"}); e.Name != "" && e.Origin != want {
				t.Errorf("%v: got origin %+v, want %+v", e.Kind, e.Origin, want)
			}
			if e.Kind == client.EventBreaking || e.Kind == client.EventEnded {
				checkBreakDetails(t, &client.BrokenError{By: e.By, Account: e.ByAccount, Reason: e.Reason})
			}
			if e.Kind == client.EventEnded {
				return
			}
		}
	})
}
