package browser_test

import (
	"context"
	"maps"
	"sync"
	"testing"

	"github.com/chromedp/chromedp/kb"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/test/testcluster"
)

func mustSetPool(t *testing.T, c *client.Client, name string, config client.PoolConfig) {
	t.Helper()
	if err := c.SetPool(t.Context(), name, config); err != nil {
		t.Fatal(err)
	}
}

// joinPool runs a member until the test ends. Its work on a shard stops only after mayStop is closed.
func joinPool(t *testing.T, c *testcluster.Cluster, pool, identity string, mayStop <-chan struct{}) {
	t.Helper()
	member := connect(t, c.Endpoints(), identity)
	work := func(ctx context.Context, _ *client.Lock) error {
		<-ctx.Done()
		select {
		case <-mayStop:
		case <-t.Context().Done():
		}
		return nil
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := member.RunShards(t.Context(), pool, work, client.Value([]byte(identity+":80"))); err != nil {
			t.Errorf("%s: RunShards: %v", identity, err)
		}
	})
	t.Cleanup(wg.Wait)
}

// TestPoolFollowsRebalance follows a pool from its creation through a move to its deletion.
func TestPoolFollowsRebalance(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	admin := connect(t, c.Endpoints(), "admin")
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.navigate("/pools", "Pools")
	page.waitForText(".empty", "No pools are defined")
	mustSetPool(t, admin, "shop/orders", client.PoolConfig{Count: 3, Settle: locktypes.MinSettle})
	mayStop := make(chan struct{})
	joinPool(t, c, "shop/orders", "first", mayStop)
	page.waitForList("tbody .cell", "shop/orders, all owned, 3, 0, 1, ")

	joinPool(t, c, "shop/orders", "second", mayStop)
	page.waitForList("tbody .badge", "1 moving")
	page.click("tbody a")
	page.waitForList("#items ~ table .badge", "held, held, moving")
	close(mayStop)
	page.waitForList("#members ~ table :is(th a, [data-label=Value], [data-label=Shards])",
		"first, first:80, 2, second, second:80, 1")
	page.click("#members ~ table tr:nth-child(3) [data-label=Shards] a")
	page.waitForText("#items", "Shards of second")
	page.waitForList("tbody a", "2, second")

	waiter := connect(t, c.Endpoints(), "waiter")
	go func() { _, _ = waiter.Lock(t.Context(), "shop/orders", client.AnyItem()) }() // blocks until the test ends
	page.navigate("/locks", "Locks")
	page.waitForList("[data-key='lock shop/orders'] > :not([data-label='Held for'])",
		"shop/orders pool, connected, 2 members, 1")
	page.click("[data-key='lock shop/orders'] a")
	page.waitForText("#members", "Members")
	page.click(".note a")
	page.waitForText(".lead", "A pool with 3 items, 2 members and 1 waiting request")
	page.waitForList("#holders ~ table [data-label=Mode]", "shared member, shared member")

	mustSetPool(t, admin, "gpus", client.PoolConfig{Items: []string{"a", "b"}})
	mustLock(t, admin, "gpus", client.AnyItem())
	page.navigate("/pool/gpus", "Pool gpus")
	page.waitForList("tbody :is(th, .badge, .client bdi:first-child:not(small *))", "a, held, admin, b, free")
	if err := admin.DeletePool(t.Context(), "gpus"); err != nil {
		t.Fatal(err)
	}
	page.waitForText(".lead", "was deleted or does not exist")
}

func TestItemsOfLargePoolArePaged(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	holder := connect(t, c.Endpoints(), "holder")
	mustSetPool(t, holder, "large", client.PoolConfig{Count: 10_000})
	mustLock(t, holder, "large/9876")
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.navigate("/pool/large", "Pool large")
	page.waitForList(".filters a", "everything, held (1), free (9,999), moving (0), overdue (0), delayed (0)")
	page.waitFor(`document.querySelectorAll('tbody th').length === 200`)
	page.click("a[rel=next]")
	page.waitForText(".pagination", "page 2 of 50")
	page.waitForList("tbody tr:first-child th", "200")
	page.click(".filters a[href$='state=held']")
	page.waitForList("tbody th", "9876")
	eval[string](page, `location.hash = '/pool/large?state=free&page=99'`)
	page.waitForText(".pagination", "page 50 of 50")
	page.waitForList("tbody tr:first-child th", "9800")
}

func TestPoolsWithProblemsComeFirst(t *testing.T) {
	t.Parallel()
	api := startMockAPI(t, "sample")
	pool := func(name string, fields object) object {
		status := object{
			"name": name, "size": 9, "free": 0, "member_count": 1, "waiting": 0,
			"moving": 0, "overdue": 0, "delayed": 0,
		}
		maps.Copy(status, fields)
		return status
	}
	api.edit("/v1/pools", func(list object) {
		list["pools"] = []object{
			pool("a", object{"free": 9, "member_count": 0}),
			pool("b", object{"free": 1, "delayed": 2}),
			pool("c", object{"moving": 3, "overdue": 1}),
			pool("d", object{"member_count": 0, "waiting": 5}),
		}
	})
	page := openTab(t, api.address, 1280)
	page.waitForText("h1", "3 pools need attention")
	page.waitForList("#pools ~ table tbody th", "b, c, d")
	page.navigate("/pools", "Pools")
	page.waitForList("tbody :is(th a, .badge)", "b, 3 unowned, c, 1 overdue, 2 moving, d, 5 waiting, a")
	page.click("#filter-text")
	page.press("C" + kb.Enter)
	page.waitForList("tbody th", "c")
}
