package lockd_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// lagFixture is a cluster with a client on the leader. Its network and disks take no time.
type lagFixture struct {
	*testcluster.Cluster
	t                *testing.T
	leader, follower int
	app              *rawClient // sends no keepalives, which would start heartbeat rounds
	session          wire.Ref
	seq              uint64
	applied          [3]atomic.Uint64
}

func newLagFixture(t *testing.T) *lagFixture {
	t.Helper()
	f := &lagFixture{t: t}
	f.Cluster = testcluster.StartBubble(t, 3, func(i int, c *lockd.Config) {
		c.Applied = func(e lockd.Entry) { f.applied[i].Store(e.Index) }
	})
	f.leader = f.MustLeader()
	f.follower = (f.leader + 1) % 3
	f.app = f.connect(f.leader)
	f.session = f.app.open(2, time.Minute)
	return f
}

func (f *lagFixture) connect(node int) *rawClient {
	f.t.Helper()
	conn, err := f.Net.Host("app").Dial(f.t.Context(), f.Endpoints()[node])
	if err != nil {
		f.t.Fatal(err)
	}
	c := newRawClient(f.t, conn)
	f.t.Cleanup(func() { _ = conn.Close() })
	if err := c.hello(); err != nil {
		f.t.Fatal(err)
	}
	return c
}

// checkPrompt commits an entry and checks whether the follower applies it without delay.
func (f *lagFixture) checkPrompt(situation string, want bool) {
	f.t.Helper()
	time.Sleep(time.Second + 7*time.Millisecond) // several heartbeats
	f.seq++
	if got := f.app.acquire(f.session, f.seq, fmt.Sprint("lock", f.seq), 0); got.Code != wire.Granted {
		f.t.Fatalf("acquire: got %v, want a grant", got.Code)
	}
	synctest.Wait()
	if got := f.applied[f.follower].Load() == f.applied[f.leader].Load(); got != want {
		f.t.Errorf("%s: the follower applied the entry at once = %v, want %v", situation, got, want)
	}
}

func TestFollowerRequestsCommitIndexForItsClients(t *testing.T) {
	for name, subscribe := range map[string]func(*rawClient){
		"session": func(c *rawClient) { c.open(1, time.Minute) },
		"watch": func(c *rawClient) {
			c.mustRoundTrip(func(id uint64) wire.Message { return &wire.Watch{ID: id, Name: "other"} })
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newLagFixture(t)
			f.connect(f.follower) // keeps the follower from batching entries
			c := f.connect(f.follower)
			f.checkPrompt("before the "+name, false)
			subscribe(c)
			f.checkPrompt(name, true)
			_ = c.conn.Close()
			f.checkPrompt("closed "+name, false)
		})
	}
}
