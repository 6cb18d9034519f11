package gateway_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// withAccessRules runs f against a cluster with the identities billing and reports. The credential
// of each is its name.
func withAccessRules(t *testing.T, f func(t *testing.T, c *testcluster.Cluster)) {
	t.Helper()
	t.Parallel()
	rules := "identities:\n"
	for _, name := range []string{"billing", "reports"} {
		rules += fmt.Sprintf("  %s: { credentials: [sha256:%x], may: [{ hold: jobs/ }], at_most: { holds: 2 } }\n",
			name, sha256.Sum256([]byte(name)))
	}
	file := filepath.Join(t.TempDir(), "access.yaml")
	if err := os.WriteFile(file, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3, testcluster.BubbleAccess(t, file))
		f(t, c)
	})
}

func TestAccessRulesApplyToEachCredential(t *testing.T) {
	withAccessRules(t, func(t *testing.T, c *testcluster.Cluster) {
		newUser(t, c, "billing").must(put("jobs/a", "v"))
		u := newUser(t, c, "")
		if err := u.gateway.Ready(t.Context()); err != nil {
			t.Errorf("Ready without a credential: %v", err)
		}
		for _, test := range []struct {
			credential string
			request    func(*gateway.Txn) error
			want       error
		}{
			{"", remove("jobs/a"), gateway.ErrUnauthenticated},
			{"", put("jobs/b", "v"), gateway.ErrUnauthenticated},
			{"wrong", remove("jobs/a"), gateway.ErrUnauthenticated},
			{"reports", remove("jobs/a"), client.ErrForbidden},
			{"reports", setTTL("jobs/a", time.Second), client.ErrForbidden},
			{"billing", put("other", "v"), client.ErrForbidden},
			{"billing", put("jobs/b", "v"), nil},
			{"billing", put("jobs/c", "v"), client.ErrForbidden}, // over the quota
			{"billing", setTTL("jobs/a", time.Second), nil},
			{"billing", remove("jobs/a"), nil},
		} {
			u.caller.Credential = test.credential
			if err := u.do(test.request); !errors.Is(err, test.want) {
				t.Errorf("credential %q: got %v, want %v", test.credential, err, test.want)
			}
		}
	})
}

func TestWrongCredentialsDoNotFillThePool(t *testing.T) {
	tier.Full(t)
	withAccessRules(t, func(t *testing.T, c *testcluster.Cluster) {
		g := start(t, gateway.Options{Client: clientConfig(c), RequireCredential: true})
		for i := range 1100 {
			if err := g.Authenticate(t.Context(), strconv.Itoa(i)); !errors.Is(err, gateway.ErrUnauthenticated) {
				t.Fatalf("credential %d: got %v, want ErrUnauthenticated", i, err)
			}
		}
		if err := g.Authenticate(t.Context(), "billing"); err != nil {
			t.Error(err)
		}
	})
}

func TestKeysOutliveTheClientOfAnIdleCredential(t *testing.T) {
	withAccessRules(t, func(t *testing.T, c *testcluster.Cluster) {
		u := newUser(t, c, "billing")
		u.must(put("jobs/a", "v"))
		advance(90 * time.Second)
		if key, _ := u.get("jobs/a"); !key.Held {
			t.Error("the key ended with the gateway's session")
		}
		u.must(remove("jobs/a"))
	})
}

// A cluster without access rules accepts any credential, so a credential proves nothing.
func TestRequiredCredentialNeedsAccessRules(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster) {
		g := start(t, gateway.Options{Client: clientConfig(c), RequireCredential: true})
		for _, credential := range []string{"", "anything"} {
			err := g.Do(t.Context(), &gateway.Caller{Credential: credential}, put("x", "v"))
			if !errors.Is(err, gateway.ErrUnauthenticated) {
				t.Errorf("credential %q: got %v, want ErrUnauthenticated", credential, err)
			}
		}
	})
}

func TestIdentityWithoutHoldCanReadAndRelease(t *testing.T) {
	withAccessRules(t, func(t *testing.T, c *testcluster.Cluster) {
		billing, reports := newUser(t, c, "billing"), newUser(t, c, "reports")
		billing.must(put("jobs/a", "v"))
		reports.must(func(tx *gateway.Txn) error {
			_, err := tx.Get("jobs/a")
			tx.Confirm("jobs/a") // the key of another identity
			return errors.Join(err, put("jobs/b", "v")(tx))
		})
		const format = "  %s: { credentials: [sha256:%x], may: [{ see: %s }] }\n"
		rules := "identities:\n" + fmt.Sprintf(format, "billing", sha256.Sum256([]byte("billing")), "other/") +
			fmt.Sprintf(format, "reports", sha256.Sum256([]byte("reports")), "jobs/")
		err := os.WriteFile(c.Nodes[0].Config.AccessFile, []byte(rules), 0o600)
		for i := range c.Nodes {
			err = errors.Join(err, c.Server(i).ReloadAccess())
		}
		if err != nil {
			t.Fatal(err)
		}
		readBoth := func(tx *gateway.Txn) error {
			_, errA := tx.Get("jobs/a")
			_, errB := tx.Get("jobs/b")
			tx.Confirm("jobs/a")
			return errors.Join(errA, errB)
		}
		advance(time.Second)
		reports.must(readBoth)
		billing.mustFail(readBoth, client.ErrForbidden)
		reports.mustFail(remove("jobs/a"), client.ErrForbidden)
		reports.mustFail(setTTL("jobs/b", time.Hour), client.ErrForbidden)
		config := clientConfig(c)
		config.Credential = []byte("reports")
		native, err := client.New(config)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = native.Close(t.Context()) }()
		for name, isOwn := range map[string]bool{"jobs/a": false, "jobs/b": true} {
			before, errBefore := native.ReadKey(t.Context(), name, nil)
			reports.must(func(tx *gateway.Txn) error { _, err := tx.Get(name); tx.Confirm(name); return err })
			after, errAfter := native.ReadKey(t.Context(), name, nil)
			if err := errors.Join(errBefore, errAfter); err != nil || (after.Revision != before.Revision) != isOwn {
				t.Errorf("check of %s: revisions %d and %d, error %v", name, before.Revision, after.Revision, err)
			}
		}
		reports.must(remove("jobs/b"))
		advance(time.Minute) // the sessions end
		billing.must(remove("jobs/a"))
		if key, _ := reports.get("jobs/a"); key.Held {
			t.Error("the key was not released")
		}
	})
}
