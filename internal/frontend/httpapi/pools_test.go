package httpapi_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
)

func (n *testNode) setPool(name string, config client.PoolConfig) {
	n.t.Helper()
	if err := n.client.SetPool(n.t.Context(), name, config); err != nil {
		n.t.Fatal(err)
	}
}

func TestPoolShowsMembersAndItems(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.setPool("jobs/mail", client.PoolConfig{Count: 2})
		started := make(chan struct{}, 2)
		go func() {
			_ = n.client.RunShards(t.Context(), "jobs/mail", func(ctx context.Context, _ *client.Lock) error {
				started <- struct{}{}
				<-ctx.Done()
				return nil
			}, client.Value([]byte("host:80")))
		}()
		<-started
		<-started
		for _, path := range []string{"/jobs%2Fmail", "/jobs/mail", ":get?name=jobs/mail&stale"} {
			var pool apitypes.Pool
			n.doJSON("GET", "/v1/pools"+path, "", &pool)
			want := apitypes.PoolStatus{Name: "jobs/mail", Size: 2, Numbered: true, Settle: 10000, MemberCount: 1}
			if pool.PoolStatus != want || len(pool.Members) != 1 || len(pool.Items) != 2 {
				t.Fatalf("%s: got %+v, want %+v with its member and items", path, pool, want)
			}
			member, item := pool.Members[0], pool.Items[1]
			if member.Identity != "go-client" || member.Text != "host:80" || member.Shards != 2 {
				t.Errorf("%s: got the member %+v, want go-client with its value and 2 shards", path, member)
			}
			if item.Name != "1" || item.State != "held" || item.Identity != "go-client" || item.Member != member.Token {
				t.Errorf("%s: got the item %+v, want 1, held by the member %d", path, item, member.Token)
			}
		}
		var lock apitypes.Lock
		n.doJSON("GET", "/v1/locks/jobs/mail", "", &lock)
		if lock.Kind != "pool" || lock.Pool == nil || lock.Pool.Size != 2 {
			t.Errorf("got the lock %+v, want a pool of size 2", lock)
		}
		var page struct{ Locks []apitypes.Summary }
		n.doJSON("GET", "/v1/locks", "", &page)
		var kinds []string
		for _, l := range page.Locks {
			kinds = append(kinds, l.Kind)
		}
		if diff := cmp.Diff([]string{"pool", "lock", "lock"}, kinds); diff != "" {
			t.Errorf("kinds in the listing (-want +got):\n%s", diff)
		}
	})
}

func TestPoolsAreListedByPrefix(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.setPool("b", client.PoolConfig{Count: 3})
		n.setPool("a", client.PoolConfig{Items: []string{"x"}})
		for query, want := range map[string]string{"": "a:1 b:3 ", "prefix=b&stale": "b:3 ", "prefix=c": ""} {
			var list apitypes.PoolList
			n.doJSON("GET", "/v1/pools?"+query, "", &list)
			got := ""
			for _, pool := range list.Pools {
				got += fmt.Sprintf("%s:%d ", pool.Name, pool.Free)
			}
			if got != want {
				t.Errorf("%q: got %q, want %q", query, got, want)
			}
		}
		var p struct{ Code string }
		if status := n.doJSON("GET", "/v1/pools/c", "", &p); status != 404 || p.Code != "no-pool" {
			t.Errorf("unknown pool: got %d %s, want 404 no-pool", status, p.Code)
		}
	})
}
