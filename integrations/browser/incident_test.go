package browser_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/security/impersonate"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// faultyNetwork is a client's network, which a test can cut.
type faultyNetwork struct {
	mu    sync.Mutex // guards the fields below
	isCut bool
	conns []net.Conn
}

func (n *faultyNetwork) dial(ctx context.Context, address string) (net.Conn, error) {
	if n.isPartitioned() {
		return nil, errors.New("the network is cut")
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conns = append(n.conns, conn)
	return faultyConn{conn, n}, nil
}

func (n *faultyNetwork) isPartitioned() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.isCut
}

// partition drops everything that the client sends, and returns its connections.
func (n *faultyNetwork) partition() []net.Conn {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.isCut = true
	return n.conns
}

// kill closes the client's connections, as the kernel does when a process dies.
func (n *faultyNetwork) kill() {
	for _, conn := range n.partition() {
		_ = conn.Close()
	}
}

type faultyConn struct {
	net.Conn
	network *faultyNetwork
}

func (c faultyConn) Write(b []byte) (int, error) {
	if c.network.isPartitioned() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// Close interrupts the client's reads. During a partition, the node must not notice the call.
func (c faultyConn) Close() error {
	if c.network.isPartitioned() {
		return c.SetDeadline(time.Now())
	}
	return c.Conn.Close()
}

// holdWithFaults acquires a lock with a new client, and returns that client's network.
func holdWithFaults(
	t *testing.T, c *testcluster.Cluster, name string, ttl time.Duration, options ...client.Option,
) *faultyNetwork {
	t.Helper()
	network := new(faultyNetwork)
	holder, err := client.New(client.Config{Endpoints: c.Endpoints(), Identity: "victim", TTL: ttl, Dial: network.dial})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		network.kill()
		_ = holder.Close(t.Context())
	})
	mustLock(t, holder, name, options...)
	return network
}

func mustLock(t *testing.T, c *client.Client, name string, options ...client.Option) *client.Lock {
	t.Helper()
	held, err := c.Lock(t.Context(), name, options...)
	if err != nil {
		t.Fatal(err)
	}
	return held
}

func mustUnlock(t *testing.T, held *client.Lock) {
	t.Helper()
	if err := held.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// enqueue queues a request that waits until the test ends.
func enqueue(t *testing.T, c *testcluster.Cluster, name string) {
	t.Helper()
	waiter, queued := connect(t, c.Endpoints(), "waiter"), make(chan error, 2)
	onQueued := sync.OnceFunc(func() { queued <- nil })
	go func() {
		_, err := waiter.Lock(t.Context(), name, client.OnQueued(func(client.QueueInfo) { onQueued() }))
		queued <- errors.Join(errors.New("the request was not queued"), err)
	}()
	if err := <-queued; err != nil {
		t.Fatal(err)
	}
}

// followFinding waits until the overview reports a problem, and follows the link to its lock.
func (page *tab) followFinding(title string) {
	page.t.Helper()
	page.waitForText("#attention ~ table", title)
	page.click("#attention ~ table th a")
	page.waitForText("[data-key=findings]", title)
}

func TestClientThatWaitsForItself(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	holder := connect(t, c.Endpoints(), "nested")
	mustLock(t, holder, "a")
	go func() { _, _ = holder.Lock(t.Context(), "a") }() // waits until the test ends
	openTab(t, c.Addresses(0).HTTP, 1280).followFinding("Client may be waiting for itself")
}

func TestKilledHolder(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	holdWithFaults(t, c, "jobs/nightly", time.Minute).kill()
	page.waitForText("h1", "Cluster is healthy, but 1 holder needs attention")
	page.navigate("/locks", "Locks")
	page.waitForText("[data-key='lock jobs/nightly'] [data-label='Status']", "Holder is disconnected")
	page.navigate("/", "Overview")
	page.followFinding("Holder is disconnected")
	page.waitForText("[data-key=findings]", "does not free the lock sooner")
	page.waitForText("#holders ~ table", "expires in")
	page.click("#holders ~ table .client a")
	page.waitForText(".facts", "disconnected")
	page.click("#holds ~ table a")
	page.waitForText("h1", "jobs/nightly")
}

// TestKilledHolderAfterLeaderChange checks that a dead holder is still reported although the new
// leader has not seen its disconnect.
func TestKilledHolderAfterLeaderChange(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	holdWithFaults(t, c, "jobs/nightly", time.Minute).kill()
	c.Stop(0)
	c.Run(0)
	c.WaitReady()
	openTab(t, c.Addresses(0).HTTP, 1280).followFinding("No keepalive since the leader changed")
}

func TestPartitionedHolder(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	holdWithFaults(t, c, "jobs/nightly", 30*time.Second).partition()
	page.followFinding("Holder is unresponsive")
	page.waitForText("[data-key=findings]", "may be partitioned")
	page.waitForText("[data-key=findings]", "Do not use lockd break --now")
	page.waitForText("#holders ~ table .badge.critical", "unresponsive")
}

func TestUnusuallyLongHold(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	holder := connect(t, c.Endpoints(), "holder")
	for range 10 {
		mustUnlock(t, mustLock(t, holder, "deploy"))
	}
	mustLock(t, holder, "deploy")
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.followFinding("Held far longer than usual")
	page.waitForText("[data-key=findings]", "The holder is alive")
	page.waitForText("#holders ~ table", "without another")
	page.navigate("/locks", "Locks")
	page.waitForList("[data-key='lock deploy'] [data-label='Status']", "Held far longer than usual")
}

func TestKeyWithoutExpiry(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	ctx := impersonate.NewContext(t.Context(), impersonate.Principal{Identity: "web1", Program: "redis"})
	key := client.KeyUpdate{Name: "cron", Action: client.KeyPut, TTL: client.NoExpiry}
	if _, err := connect(t, c.Endpoints(), "gateway").UpdateKeys(ctx, key); err != nil {
		t.Fatal(err)
	}
	enqueue(t, c, "cron")
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.followFinding("Key has no expiry")
	page.waitForText("#holders ~ table .badge", "Redis key")
	page.waitForText("#holders ~ table", "when its client deletes it")
	page.click("#holders ~ table td button")
	page.waitForText("dialog", "Its Redis key has no expiry")
	choices := eval[string](page, `[...document.querySelectorAll('#grace option')].map((o) => o.value).join()`)
	if choices != "now" {
		t.Errorf("got the choices %q, want only now", choices)
	}
}

func TestForgottenLease(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	if _, err := connect(t, c.Endpoints(), "script").AcquireLease(t.Context(), "migration", time.Hour); err != nil {
		t.Fatal(err)
	}
	enqueue(t, c, "migration")
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.followFinding("Lease blocks 1 waiter")
	page.waitForText("[data-key=findings]", "never renewed")
	page.waitForText("[data-key=findings]", "expires in 59m")
}

// TestBreakBeforeRollingRestart follows a break from its request to the history of a lock that is
// no longer in use, after all nodes have restarted.
func TestBreakBeforeRollingRestart(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 3)
	held := mustLock(t, connect(t, c.Endpoints(), "holder"), "jobs/nightly")
	operator := connect(t, c.Endpoints(), "alice")
	mustUnlock(t, mustLock(t, operator, "other"))
	options := client.BreakOptions{Reason: "stuck on NFS", Grace: time.Hour}
	if err := operator.Break(t.Context(), "jobs/nightly", held.Token(), options); err != nil {
		t.Fatal(err)
	}
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.followFinding("Break pending")
	page.waitForText("[data-key=findings]", "by alice: “stuck on NFS”")
	mustUnlock(t, held)
	for i := range 3 {
		c.Stop(i)
		c.Run(i)
		c.WaitReady()
	}

	page.focusSearch()
	page.press("NIGHT")
	page.waitForText(".empty", "No active lock")
	page.click(".note a[href^='#/history']")
	page.waitForText("#holds ~ table", "by alice: “stuck on NFS”")
	page.waitFor(`document.querySelectorAll('#holds ~ table tbody th').length === 1`)
	page.click("#holds ~ table th a")
	page.waitForText("#history ~ table", "by alice: “stuck on NFS”")
	page.waitForText("#coverage", "Complete for")
}

// TestHistoryFilters checks that the filters of the history page select holds, and that they are
// stored in the URL.
func TestHistoryFilters(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	holder := connect(t, c.Endpoints(), "holder")
	for _, name := range []string{"jobs/expired", "other/expired"} {
		if _, err := holder.AcquireLease(t.Context(), name, time.Second); err != nil {
			t.Fatal(err)
		}
		mustUnlock(t, mustLock(t, holder, name)) // waits until the lease has expired
	}
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.waitForText("#lost ~ table", "jobs/expired")
	page.waitForText("#jobs ~ .empty", "No jobs are monitored")
	page.navigate("/history", "History")
	page.waitForText("#holds", "4 holds")
	page.waitForText("#coverage", "The history of this period starts at")
	page.click(".filters a[href*='ended=expired&']")
	page.waitForText("#holds", "2 holds")
	page.click("#name-start")
	page.press("jobs/" + kb.Enter)
	page.waitForText("#holds", "1 hold ")
	page.waitFor(`location.hash === '#/history?prefix=jobs%2F&ended=expired&since=24h'`)
	page.waitFor(`document.activeElement.id === 'name-start'`)
	eval[bool](page, `history.back(), true`)
	page.waitForText("#holds", "2 holds")
	page.waitFor(`document.getElementById('name-start').value === ''`)

	page.navigate("/history?since=7d&until=1d", "History")
	page.waitForText("#holds", "0 holds")
	page.waitForText("#coverage", "Records may be missing")
	page.navigate("/history?ended=exploded", "History")
	page.waitForText(".empty.error", "exploded")
	eval[string](page, `location.hash = "/history?since=yesterday"`)
	page.waitForText(".error", `Invalid time "yesterday"`)
	page.waitFor(`document.getElementById('since')?.checkVisibility()`)
	page.navigate("/lock/jobs%2Fexpired?since=1h&until=2h", "jobs/expired")
	page.waitForText(".period .error", "must start in the past and before its end")
	page.waitForText(".lead", "The lock is free")
}

func TestMistypedName(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	mustLock(t, connect(t, c.Endpoints(), "holder"), "ops/backup")
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.navigate("/lock/ops%2Fbackups", "ops/backups")
	page.waitForText(".lead", "no use of it is recorded")
	page.click(".lead a")
	page.waitForText("table[aria-label=Locks] tbody th", "ops/backup")
}

func TestLockList(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1, func(_ int, c *lockd.Config) { c.ClusterName = "prod-east" })
	holder := connect(t, c.Endpoints(), "holder")
	for _, name := range []string{"jobs/nightly", "jobs/weekly", "deploy"} {
		mustLock(t, holder, name)
	}
	for i := range 28 { // 31 locks in total, which is too many to list without folders
		mustLock(t, holder, fmt.Sprint("shards/eu/", i))
	}
	enqueue(t, c, "jobs/nightly")
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.waitForText("#cluster-name", "prod-east")
	page.navigate("/locks", "Locks")
	page.waitForText("[data-key='group jobs/']", "2 holds on 2 locks")
	page.waitForText("[data-key='group jobs/'] .waiter-count", "1")
	page.waitForText("[data-key='lock deploy'] [data-label='Held by']", "holder")
	page.waitForText("[data-key='lock deploy'] [data-label='Status']", "connected")
	page.navigate("/locks?in=shards/", "Locks in shards/")
	page.waitForText("[data-key='lock shards/eu/27'] th", "eu/27")
	page.navigate("/locks?find=Nightly", "Search: Nightly")
	page.waitFor(`[...document.querySelectorAll('tbody th')].map((e) => e.textContent).join() === 'jobs/nightly'`)
}

func TestEndedSession(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	holder := connect(t, c.Endpoints(), "holder")
	l := mustLock(t, holder, "a")
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.navigate("/sessions", "Sessions")
	page.waitForList("[data-label=Holds] a[href^='#/lock/']", "a")
	page.click("tbody th a")
	page.waitForText(".facts", "holder")
	if err := l.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := holder.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	page.waitForText(".lead", "This session has ended")
}
