package server_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// scanLimit is the number of locks with short names that one page, or one group, examines.
const scanLimit = 20_000

// lockFiller acquires locks in one session.
type lockFiller struct {
	*testClient
	ref wire.Ref
	seq uint64
}

func newLockFiller(c *testClient) *lockFiller {
	return &lockFiller{testClient: c, ref: c.openPrivateSession(1)}
}

func (f *lockFiller) request(wait time.Duration, names ...string) *wire.Acquire {
	f.seq++
	a := f.newAcquire(f.ref, f.seq, wait, names...)
	if wait == 0 {
		a.Request.Acked = f.seq - 1
	}
	return a
}

func (f *lockFiller) hold(names ...string) {
	f.t.Helper()
	for chunk := range slices.Chunk(names, locktypes.MaxNames) {
		f.call(f.request(0, chunk...), wire.Granted)
	}
}

func numberedNames(prefix string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("%s%06d", prefix, i))
	}
	return names
}

// listPages returns all pages of a listing, without the fields that depend on the log position.
func (c *testClient) listPages(req wire.List) (pages []wire.ListReply) {
	c.t.Helper()
	for more := true; more; {
		req.ID = c.nextID()
		c.send(&req)
		r := *expect[*wire.ListReply](c)
		if r.More && r.Next <= req.After {
			c.t.Fatalf("cursor did not advance from %q: got %q", req.After, r.Next)
		}
		r.ID, r.Index, r.Clock = 0, 0, 0
		pages, more, req.After = append(pages, r), r.More, r.Next
	}
	return pages
}

// describePages returns the names in a listing. A group is followed by its size.
func describePages(pages []wire.ListReply) string {
	var entries []string
	for _, page := range pages {
		for _, s := range page.Locks {
			switch {
			case s.Partial:
				s.Name += fmt.Sprintf("(%d+)", s.GroupSize)
			case s.GroupSize > 0:
				s.Name += fmt.Sprintf("(%d)", s.GroupSize)
			}
			entries = append(entries, s.Name)
		}
	}
	return strings.Join(entries, " ")
}

func TestListSearchAndGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newLockFiller(newTestCluster(t, 1).connect(0))
		f.hold("a", "jobs", "jobs/", "jobs/Nightly", "jobs/x/nightly", "jobs/\U0010ffff", "jobs0", "z::Ärger")
		for _, test := range []struct {
			req  wire.List
			want string
		}{
			{wire.List{Search: "NIGHT"}, "jobs/Nightly jobs/x/nightly"},
			{wire.List{Search: "äRG"}, "z::Ärger"},
			{wire.List{Search: "night", Prefix: "jobs/x"}, "jobs/x/nightly"},
			{wire.List{Search: "*"}, ""},
			{wire.List{Delimiter: "/"}, "a jobs jobs/(4) jobs0 z::Ärger"},
			{wire.List{Delimiter: "::", Prefix: "z"}, "z::(1)"},
			{wire.List{Delimiter: "/", Prefix: "jobs/"}, "jobs/ jobs/Nightly jobs/x/(1) jobs/\U0010ffff"},
			{wire.List{Delimiter: "/", Search: "night"}, "jobs/(2)"},
			{wire.List{Delimiter: "/", FilterByHolder: true, HeldFor: time.Hour}, ""},
		} {
			for _, test.req.Limit = range []uint64{0, 1, 2} {
				if got := describePages(f.listPages(test.req)); got != test.want {
					t.Errorf("%+v: got %q, want %q", test.req, got, test.want)
				}
			}
		}
	})
}

func TestListDescribesHolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, _ := newClusterWithRules(t, withHashes(twoTeams))
		synctest.Wait()
		f := newLockFiller(cluster.connectAs("a"))
		shared := func() uint64 {
			a := f.request(0, "a/shared")
			a.Mode = locktypes.Shared
			return f.call(a, wire.Granted).Token
		}
		oldest := shared()
		time.Sleep(2 * time.Second)
		shared()
		lease := f.request(0, "a/lease")
		lease.Lease, lease.LeaseTTL = wire.ID{9}, time.Minute
		leaseToken := f.call(lease, wire.Granted).Token
		f.call(f.request(time.Hour, "a/shared"), wire.Queued)
		time.Sleep(time.Second)

		want := []wire.Summary{
			{Name: "a/lease", HolderCount: 1, NewestToken: leaseToken},
			{Name: "a/shared", HolderCount: 2, WaiterCount: 1, NewestToken: oldest + 1},
		}
		if diff := cmp.Diff(want, f.listPages(wire.List{})[0].Locks); diff != "" {
			t.Errorf("without holders (-want +got):\n%s", diff)
		}
		want[0].Token, want[0].HeldFor, want[0].Account = leaseToken, time.Second, "a"
		want[1].Token, want[1].HeldFor, want[1].Account = oldest, 3*time.Second, "a"
		want[1].Session = f.ref.PublicRef()
		if diff := cmp.Diff(want, f.listPages(wire.List{WithHolder: true})[0].Locks); diff != "" {
			t.Errorf("with holders (-want +got):\n%s", diff)
		}
		got := f.listPages(wire.List{WithHolder: true, WithLiveness: true})[0].Locks[0].Liveness
		if (got != wire.Liveness{State: locktypes.Leased, KeepAliveAge: time.Second, ExpiresIn: 59 * time.Second}) {
			t.Errorf("got liveness %+v, want a lease that was granted 1s ago", got)
		}
		want = []wire.Summary{{Name: "a/", GroupSize: 2, HolderCount: 3, WaiterCount: 1, HeldFor: 3 * time.Second}}
		if diff := cmp.Diff(want, f.listPages(wire.List{Delimiter: "/"})[0].Locks); diff != "" {
			t.Errorf("totals (-want +got):\n%s", diff)
		}
	})
}

// TestListBoundsWorkPerRequest checks that a long scan is split into pages without losing a match.
func TestListBoundsWorkPerRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newLockFiller(newTestCluster(t, 1).connect(0))
		// The lock "b/" has the name of its group, and is the last one that the first page may
		// examine.
		f.hold(numberedNames("a/", scanLimit-1)...)
		f.hold("b/", "b/needle")
		f.hold(numberedNames("c/", scanLimit+1)...)
		f.hold("c/needle", "d")
		for _, test := range []struct {
			req   wire.List
			want  string
			pages int
		}{
			{wire.List{Search: "needle"}, "b/needle c/needle", 3},
			{wire.List{Search: "needle", Delimiter: "/"}, "b/(1) c/(1)", 3},
			{wire.List{FilterByHolder: true, HeldFor: time.Hour}, "", 3},
			{wire.List{Delimiter: "/"}, "a/(19999) b/(2) c/(20000+) d", 3},
		} {
			pages := f.listPages(test.req)
			if got := describePages(pages); got != test.want || len(pages) != test.pages {
				t.Errorf("%+v: got %q in %d pages, want %q in %d", test.req, got, len(pages), test.want, test.pages)
			}
		}
	})
}

// TestListHidesForbiddenLocks checks that no field of any page depends on the locks that the caller
// may not see.
func TestListHidesForbiddenLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, _ := newClusterWithRules(t, withHashes(`
identities:
  a: { credentials: [%a], may: [{ see: [x/d/, x/b/sub/, y], watch: x/b/ }] }
  b: { credentials: [%b], may: [{ hold: "" }] }
  admin: { credentials: [`+hashOf("admin")+`], may: [{ admin: true }] }
`))
		f, reader := newLockFiller(cluster.connectAs("b")), cluster.connectAs("a")
		f.hold("x/b/1", "x/b/sub/2", "x/d/3", "y")
		tests := []struct {
			req  wire.List
			want string
		}{
			{wire.List{}, "x/b/1 x/b/sub/2 x/d/3 y"},
			{wire.List{Limit: 1, WithHolder: true}, "x/b/1 x/b/sub/2 x/d/3 y"},
			{wire.List{Prefix: "x/", After: "x/c"}, "x/d/3"},
			{wire.List{Delimiter: "/"}, "x/(3) y"},
			{wire.List{Delimiter: "/", Prefix: "x/", Limit: 1}, "x/b/(2) x/d/(1)"},
			{wire.List{Search: "secret"}, ""},
			{wire.List{FilterByHolder: true, HeldFor: time.Hour}, ""},
		}
		var before [][]wire.ListReply
		for _, test := range tests {
			before = append(before, reader.listPages(test.req))
		}
		f.hold("secret", "x/", "x/b", "x/secret", "z/secret")
		f.hold(numberedNames("x/c/secret", scanLimit+1)...)
		for i, test := range tests {
			pages := reader.listPages(test.req)
			if got := describePages(pages); got != test.want {
				t.Fatalf("%+v: got %.200q, want %q", test.req, got, test.want)
			}
			if diff := cmp.Diff(before[i], pages); diff != "" {
				t.Errorf("%+v: hidden locks changed the pages (-before +after):\n%s", test.req, diff)
			}
		}
		for _, test := range []struct {
			credential string
			req        wire.Message
		}{
			{"a", &wire.List{ID: 1, Prefix: "x/c"}},
			{"a", &wire.Get{ID: 1, Name: "x/"}},
			{"a", &wire.GetSession{ID: 1, Session: f.ref.PublicRef(), WithLocks: true}},
			{"admin", &wire.List{ID: 1}},
		} {
			c := cluster.connectAs(test.credential)
			c.send(test.req)
			if code := expect[*wire.Failure](c).Code; code != wire.Forbidden {
				t.Errorf("%+v by %s: got %v, want Forbidden", test.req, test.credential, code)
			}
		}
	})
}

// TestLargeListingsFitInFrames checks listings whose entries have the maximum size.
func TestLargeListingsFitInFrames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newLockFiller(newTestCluster(t, 1).connect(0))
		const holds = 60
		names := numberedNames(strings.Repeat("x", locktypes.MaxNameLen-6), holds*locktypes.MaxNames)
		for chunk := range slices.Chunk(names, locktypes.MaxNames) {
			a := f.request(0, chunk...)
			a.Metadata = make([]byte, wire.MaxMetadata)
			f.call(a, wire.Granted)
		}
		f.call(f.request(time.Hour, names[0]), wire.Queued)
		if got := describePages(f.listPages(wire.List{WithHolder: true})); got != strings.Join(names, " ") {
			t.Errorf("got %d locks, want %d", len(strings.Fields(got)), len(names))
		}
		f.send(&wire.GetSession{ID: f.nextID(), Session: f.ref, WithLocks: true})
		s := expect[*wire.SessionReply](f.testClient).Sessions[0]
		if len(s.Holds) == 0 || len(s.Holds) >= holds || len(s.Waits) != 1 || !s.MoreLocks {
			t.Errorf("got %d holds, %d waits and more = %v; want some of the holds, the wait and more",
				len(s.Holds), len(s.Waits), s.MoreLocks)
		}
	})
}

func TestSessionLocksAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newLockFiller(newTestCluster(t, 1).connect(0))
		for _, name := range numberedNames("a", wire.MaxEntries) {
			f.hold(name)
		}
		for _, wantMore := range []bool{false, true} {
			f.send(&wire.GetSession{ID: f.nextID(), Session: f.ref, WithLocks: true})
			s := expect[*wire.SessionReply](f.testClient).Sessions[0]
			if len(s.Holds) != wire.MaxEntries || s.MoreLocks != wantMore {
				t.Errorf("got %d holds and more = %v, want %d and %v",
					len(s.Holds), s.MoreLocks, wire.MaxEntries, wantMore)
			}
			f.hold(fmt.Sprint(wantMore))
		}
	})
}
