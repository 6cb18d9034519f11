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
	"github.com/lockd/lockd/lockd/locktable"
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

func newLagFixture(t *testing.T, maxVersion uint64) *lagFixture {
	t.Helper()
	f := &lagFixture{t: t}
	f.Cluster = testcluster.StartBubble(t, 3, func(i int, c *lockd.Config) {
		c.MaxClusterVersion = maxVersion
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

// sleep advances the fake time and lets the nodes finish their work.
func (*lagFixture) sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// commit writes an entry between two heartbeats, long after the previous entry.
func (f *lagFixture) commit() {
	f.t.Helper()
	f.sleep(time.Second)
	// The follower applies this entry with a heartbeat, or much sooner.
	f.acquire()
	for f.followerLags() {
		f.sleep(time.Millisecond)
	}
	f.sleep(20 * time.Millisecond)
	f.acquire()
}

func (f *lagFixture) acquire() {
	f.t.Helper()
	f.seq++
	if got := f.app.acquire(f.session, f.seq, fmt.Sprint("lock", f.seq), 0); got.Code != wire.Granted {
		f.t.Fatalf("acquire: got %v, want a grant", got.Code)
	}
}

func (f *lagFixture) followerLags() bool {
	synctest.Wait()
	return f.applied[f.follower].Load() < f.applied[f.leader].Load()
}

// wantMode derives the follower's raft.NotifyMode from the time at which it catches up.
func (f *lagFixture) wantMode(situation, want string) {
	f.t.Helper()
	got := "immediate"
	if f.followerLags() {
		got = "delayed"
	}
	f.sleep(time.Millisecond)
	if f.followerLags() {
		got = "off"
	}
	if got != want {
		f.t.Errorf("%s: the follower's commit notifications are %s, want %s", situation, got, want)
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
			f := newLagFixture(t, 0)
			f.commit()
			f.wantMode("no client", "off")
			c := f.connect(f.follower)
			f.wantMode("entry from before the first client", "delayed")
			subscribe(c)
			f.commit()
			f.wantMode(name, "immediate")
			_ = c.conn.Close()
			f.commit()
			f.wantMode("closed "+name, "off")
		})
	}
}

// Releases up to 0.3.0 close a connection on which they receive another mode.
func TestOldClusterVersionKeepsDefaultNotifyMode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newLagFixture(t, locktable.VersionKeys)
		f.commit()
		f.wantMode("no client", "delayed")
		f.connect(f.follower).open(1, time.Minute)
		f.commit()
		f.wantMode("session", "delayed")
	})
}
