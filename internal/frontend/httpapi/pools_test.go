package httpapi_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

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

type itemLease struct {
	lease
	Item      string
	PoolCount *int `json:"pool_count"`
}

func (n *testNode) acquireItem(pool, body string) (status int, l itemLease) {
	n.t.Helper()
	status = n.doJSON("POST", "/v1/pools/"+pool+"/acquire", body, &l)
	return status, l
}

func TestPoolRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		for _, c := range []struct {
			method, path, body string
			status             int
			detail             string
		}{
			{"PUT", "/v1/pools/p", `{}`, 400, "at least one item"},
			{"PUT", "/v1/pools/p", `{"items":["a","a"]}`, 400, `duplicate item "a"`},
			{"PUT", "/v1/pools/p", `{"items":["a"],"count":1}`, 400, "not both"},
			{"PUT", "/v1/pools/p", `{"count":100001}`, 400, "100000"},
			{"PUT", "/v1/pools/p", `{"count":1,"settle":0}`, 400, "at least 10ms"},
			{"PUT", "/v1/pools/p", `{"size":1}`, 400, "did you mean count"},
			{"PUT", "/v1/pools", `{"count":1}`, 400, "missing name"},
			{"POST", "/v1/pools/p/acquire", "", 404, "no such pool"},
			{"DELETE", "/v1/pools/p", "", 404, "no such pool"},
			{"POST", "/v1/locks/l", "", 200, ""},
			{"PUT", "/v1/pools/l", `{"count":1}`, 409, "in use as a lock"},
			{"POST", "/v1/pools/l/acquire", "", 404, "no such pool"},
			{"PUT", "/v1/pools?name=a//b&items=x&items=y&settle=1s", "", 204, ""},
			{"POST", "/v1/locks?name=a//b", "", 409, ""},
			{"POST", "/v1/pools:acquire?name=a//b", `{"shared":true}`, 400, `unknown field "shared"`},
			{"POST", "/v1/pools:acquire?name=a//b", `{"wait":"2h"}`, 400, "out of range"},
			{"POST", "/v1/pools:acquire?name=a//b", `{"ttl":"5s","priority":1,"value":"v"}`, 200, ""},
			{"DELETE", "/v1/pools?name=a//b", "", 204, ""},
			{"GET", "/v1/pools:get?name=a//b", "", 404, "no such pool"},
		} {
			var p struct{ Detail string }
			status := n.doJSON(c.method, c.path, c.body, &p)
			if status != c.status || !strings.Contains(p.Detail, c.detail) {
				t.Errorf("%+v: got %d %q", c, status, p.Detail)
			}
		}
	})
}

func TestAcquireWaitsForAnItem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.setPool("p", client.PoolConfig{Items: []string{"a/../b"}})
		_, first := n.acquireItem("p", `{}`)
		if first.Item != "a/../b" || first.Name != "p/a/../b" || !cmp.Equal(first.PoolCount, new(0)) ||
			!strings.HasPrefix(first.URL, "/v1/leases?lease=") {
			t.Fatalf("got %+v, want the item with a count of 0, and a URL that proxies do not normalize", first)
		}
		status, busy := n.acquireItem("p", `{"wait":"1s"}`)
		if status != 409 || busy.Why.Obstacle != "held" || busy.Why.Text != `"p" is a pool with 0 of 1 items free` {
			t.Errorf("exhausted pool: got %d %+v, want 409 and the number of free items", status, busy.Why)
		}
		time.AfterFunc(time.Second, func() { n.doJSON("DELETE", first.URL, "", nil) })
		_, second := n.acquireItem("p", `{"wait":"30s"}`)
		if second.Item != first.Item || second.Token <= first.Token {
			t.Errorf("after a release: got %+v, want the same item with a higher token", second)
		}
		time.AfterFunc(time.Second, func() { n.doJSON("DELETE", "/v1/pools/p", "", nil) })
		if status, l := n.acquireItem("p", `{"wait":"30s"}`); status != 404 || l.Code != "no-pool" {
			t.Errorf("deletion during the wait: got %d %s, want 404 no-pool", status, l.Code)
		}
		if status := n.doJSON("PUT", second.URL, "", nil); status != 200 {
			t.Errorf("renewal after the deletion: got %d, want 200", status)
		}
	})
}

func TestRetryReturnsTheSameItem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.setPool("p", client.PoolConfig{Count: 2})
		n.acquireItem("p", `{"ttl":"5s"}`)
		n.acquireItem("p", `{"ttl":"5s"}`)
		const body = `{"wait":"30s",` + idField + `}`
		waiting := make(chan itemLease, 1)
		go func() {
			_, l := n.acquireItem("p", body)
			waiting <- l
		}()
		_, want := n.acquireItem("p", body)
		_, retry := n.acquireItem("p", body)
		for _, got := range []itemLease{want, <-waiting, retry} {
			if got.Lease != want.Lease || got.Name != "p/"+got.Item || !cmp.Equal(got.PoolCount, new(2)) {
				t.Errorf("got %+v, want the lease %q with its item and a count of 2", got, want.Lease)
			}
		}
		time.Sleep(time.Second)
		if pool, err := n.client.Pool(t.Context(), "p"); err != nil || pool.Free != 1 {
			t.Errorf("got %+v, %v; want one free item", pool, err)
		}
		n.acquire("lock", body)
		if status, l := n.acquireItem("lock", body); status != 422 {
			t.Errorf("ID of a lease on a lock: got %d %+v, want 422", status, l)
		}
	})
}
