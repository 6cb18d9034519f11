package server_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/test/docgen"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
)

// ruled returns a world with rules, which can be changed.
func ruled(t *testing.T, text string) (w *world, change func(text string)) {
	t.Helper()
	var now atomic.Pointer[access.Rules]
	set := func(text string) {
		t.Helper()
		rules, err := access.Parse([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		now.Store(rules)
	}
	set(text)
	w = newWorld(t, 1, func(o *server.Options) { o.Access = now.Load })
	return w, func(text string) {
		t.Helper()
		set(text)
		w.nodes[0].front.AccessChanged()
	}
}

// as connects with a credential.
func (w *world) as(credential string) *client { return w.asOn(0, credential) }

func hashOf(credential string) string { return access.HashOf([]byte(credential)).String() }

// asked makes one request of each type, about the lock "a/x".
func asked(id uint64) []wire.Message {
	return requests(id, wire.Life{ID: wire.ID{1}.Private(), Index: 1}, 1, "a/x", 1)
}

// requests makes one of each type, about a hold of a session or, with the same id, of a lease.
func requests(id uint64, life wire.Life, seq uint64, name string, token uint64) []wire.Message {
	r := wire.Request{Life: life, Seq: seq}
	return []wire.Message{
		&wire.Open{ID: id, Session: life.ID, TTL: 15 * time.Second}, &wire.Close{ID: id, Life: life}, &wire.KeepAlive{Life: life},
		&wire.Acquire{ID: id, Request: r, Names: []string{name}, Mode: locktypes.Exclusive}, &wire.Release{ID: id, Request: r, Name: name, Token: token},
		&wire.Cancel{ID: id, Request: r, Name: name, Target: 1}, &wire.SetValue{ID: id, Request: r, Name: name, Token: token},
		&wire.RenewLease{ID: id, Name: name, Lease: life.ID, Token: token, TTL: time.Minute}, &wire.ReleaseLease{ID: id, Name: name, Lease: life.ID, Token: token},
		&wire.TakeLease{ID: id, Name: name, Lease: life.ID, Token: token, NewLease: wire.ID{7}, TTL: time.Minute}, &wire.Break{ID: id, Name: name, Token: token},
		&wire.SetSlots{ID: id, Name: name, Limit: 2}, &wire.Nominate{ID: id, Request: r, Name: name, Token: token}, &wire.Ready{ID: id, Request: r, Target: 1},
		&wire.CheckTokens{ID: id, Tokens: []wire.Token{{Name: name}}},
		&wire.Get{ID: id, Name: name}, &wire.List{ID: id, Prefix: "a/"}, &wire.GetSession{ID: id, Life: life}, &wire.ListSessions{ID: id},
		&wire.Status{ID: id}, &wire.History{ID: id, Name: name}, &wire.Top{ID: id}, &wire.Watch{ID: id, Name: name},
	}
}

// TestTableOfRights: each request is let through exactly with the right that the manual names.
func TestTableOfRights(t *testing.T) {
	needs := docgen.Rights(t, "../../../docs/security.md", "requests")
	var rules strings.Builder
	rules.WriteString("identities:\n")
	verbs := []string{"see", "watch", "hold", "break"}
	for _, verb := range verbs {
		rules.WriteString("  some-" + verb + ": { credentials: ['" + hashOf("some-"+verb) + "'], may: [{ " + verb + ": a/ }] }\n")
		rules.WriteString("  every-" + verb + ": { credentials: ['" + hashOf("every-"+verb) + "'], may: [{ " + verb + ": '' }] }\n")
		rules.WriteString("  other-" + verb + ": { credentials: ['" + hashOf("other-"+verb) + "'], may: [{ " + verb + ": b/ }] }\n")
	}
	w, _ := ruled(t, rules.String())
	for i, m := range asked(0) {
		name := m.Type().String()
		need, ok := needs[name]
		if !ok {
			t.Errorf("the table does not have %s", name)
		}
		for _, verb := range verbs {
			covers := need.Right == "none" || need.Right == verb || need.Right == "see"
			for who, want := range map[string]bool{
				"some-" + verb: covers && need.About != "for all locks", "every-" + verb: covers,
				"other-" + verb: covers && (need.Right == "none" || need.About == "for any lock"),
			} {
				if got := w.passes(who, i); got != want {
					t.Errorf("%s by %s is let through: %v, want %v", name, who, got, want)
				}
			}
		}
	}
	if len(needs) != len(asked(0)) {
		t.Errorf("the table has %d requests, tried were %d", len(needs), len(asked(0)))
	}
}

// passes reports whether a request is not refused for want of a right.
func (w *world) passes(who string, request int) bool {
	w.t.Helper()
	c := w.as(who)
	defer func() { _ = c.conn.Close() }()
	m := asked(c.next())[request]
	c.send(m)
	if _, unanswered := m.(*wire.KeepAlive); unanswered { // but for a refusal
		c.send(&wire.Status{ID: c.next()})
	}
	for {
		switch m := c.read().(type) {
		case *wire.Nodes:
		case *wire.Failure:
			if m.Code == wire.Unauthenticated {
				w.t.Errorf("%s is not known", who)
			}
			return m.Code != wire.Forbidden
		default:
			return true
		}
	}
}

const twoTeams = `
identities:
  a: { credentials: [%a], may: [{ hold: [a/, both/] }] }
  b: { credentials: [%b], may: [{ hold: [b/, both/], watch: both/ }] }
`

func teams(text string) string {
	return strings.NewReplacer("%a", hashOf("a"), "%b", hashOf("b")).Replace(text)
}

// private opens a session whose id reads do not show.
func (c *client) private(id byte) wire.Life {
	c.t.Helper()
	life := wire.Life{ID: wire.ID{4: id}.Private()}
	c.send(&wire.Open{ID: c.next(), Session: life.ID, TTL: 15 * time.Second})
	r := next[*wire.Reply](c)
	if r.Outcome.Code != wire.OK {
		c.t.Fatalf("open: %+v", r)
	}
	life.Index = r.Index
	return life
}

// TestNobodyEndsTheHoldOfAnother: who may hold the same locks reads all there is about a hold, and can do nothing to it.
func TestNobodyEndsTheHoldOfAnother(t *testing.T) {
	w, _ := ruled(t, teams(twoTeams))
	a, b := w.as("a"), w.as("b")
	life := a.private(1)
	token := a.want(a.acquire(life, 1, 0, "both/session"), wire.Granted).Token
	lease := a.acquire(life, 2, 0, "both/lease")
	lease.Lease, lease.LeaseTTL = wire.ID{9}, time.Minute
	leased := a.want(lease, wire.Granted).Token

	b.send(&wire.Get{ID: b.next(), Name: "both/session", Most: 9})
	seen := next[*wire.LockReply](b).Lock.Holders[0]
	own := b.private(2)
	b.want(b.release(seen.Life, 3, "both/session", token), wire.SessionUnknown)
	b.want(b.release(own, 1, "both/session", token), wire.NotHeld)
	b.want(&wire.Close{ID: b.next(), Life: seen.Life}, wire.SessionUnknown)
	b.send(&wire.Break{ID: b.next(), Name: "both/session", Token: token})
	if f := b.failure(); f.Code != wire.Forbidden || !strings.Contains(f.Text, "b may not break any lock") {
		t.Errorf("break: %+v", f)
	}

	b.send(&wire.Get{ID: b.next(), Name: "both/lease", Most: 9})
	seen = next[*wire.LockReply](b).Lock.Holders[0]
	if seen.Lease == (wire.ID{}) || seen.Lease != lease.Lease.Fingerprint() {
		t.Errorf("the lease is shown as %v", seen.Lease)
	}
	for _, id := range []wire.ID{seen.Lease, {}} {
		b.want(&wire.RenewLease{ID: b.next(), Name: "both/lease", Lease: id, Token: leased, TTL: time.Minute}, wire.Gone)
		b.want(&wire.ReleaseLease{ID: b.next(), Name: "both/lease", Lease: id, Token: leased}, wire.Gone)
		b.want(&wire.TakeLease{ID: b.next(), Name: "both/lease", Lease: id, Token: leased, NewLease: wire.ID{8}, TTL: time.Minute}, wire.Gone)
	}
	a.want(a.release(life, 3, "both/session", token), wire.OK)
	a.want(&wire.ReleaseLease{ID: a.next(), Name: "both/lease", Lease: lease.Lease, Token: leased}, wire.OK)
}

// TestSessionsThatOthersCouldUse are not opened.
func TestSessionsThatOthersCouldUse(t *testing.T) {
	w, _ := ruled(t, teams(twoTeams))
	a := w.as("a")
	a.send(&wire.Open{ID: a.next(), Session: wire.ID{1}, TTL: 15 * time.Second})
	if f := a.failure(); f.Code != wire.Forbidden || !strings.Contains(f.Text, "update the client") {
		t.Errorf("%+v", f)
	}
}

// TestRulesChange: new rules hold on connections that are open.
func TestRulesChange(t *testing.T) {
	w, change := ruled(t, teams(twoTeams))
	a, b, watching := w.as("a"), w.as("b"), w.as("b")
	life := a.private(1)
	token := a.want(a.acquire(life, 1, 0, "a/1"), wire.Granted).Token
	watching.send(&wire.Watch{ID: watching.next(), Name: "both/", Prefix: true})
	watching.reply()

	change(teams(strings.ReplaceAll(strings.ReplaceAll(twoTeams, "watch: both/", "see: a/"), "[a/, both/]", "both/")))
	watching.over(wire.Forbidden)
	b.send(&wire.Get{ID: b.next(), Name: "a/1"})
	next[*wire.LockReply](b)
	a.send(a.acquire(life, 2, 0, "a/2"))
	if f := a.failure(); f.Code != wire.Forbidden || !strings.Contains(f.Text, `a may hold only locks whose names begin with "both/", not "a/2"`) {
		t.Errorf("%+v", f)
	}
	a.want(a.release(life, 2, "a/1", token), wire.OK)

	change("identities: { b: { credentials: ['" + hashOf("b") + "'] } }")
	a.over(wire.Unauthenticated)
	stranger := w.dial(0)
	h := hello()
	h.Credential = []byte("a")
	stranger.send(h)
	stranger.over(wire.Unauthenticated)
	nobody := w.connect(0)
	nobody.send(&wire.Get{ID: nobody.next(), Name: "a/1"})
	if f := nobody.failure(); f.Code != wire.Unauthenticated {
		t.Errorf("%+v", f)
	}
}

// TestRulesChangeForWaits: who waits for what it may not hold any more has to ask again, and is refused.
func TestRulesChangeForWaits(t *testing.T) {
	w, change := ruled(t, teams(twoTeams))
	a, b := w.as("a"), w.as("b")
	lifeA, lifeB := a.private(1), b.private(2)
	token := a.want(a.acquire(lifeA, 1, 0, "both/1"), wire.Granted).Token
	b.want(b.acquire(lifeB, 1, time.Minute, "both/1"), wire.Queued)
	change(teams(strings.ReplaceAll(twoTeams, "hold: [b/, both/]", "hold: b/")))
	b.over(wire.Forbidden)
	a.want(a.release(lifeA, 2, "both/1", token), wire.OK)
}

// TestRulesChangeWhileAWatchBegins: the watch is let through by the old rules, and does not outlive them.
func TestRulesChangeWhileAWatchBegins(t *testing.T) {
	before, err := access.Parse([]byte(teams(twoTeams)))
	if err != nil {
		t.Fatal(err)
	}
	after, err := access.Parse([]byte(teams(strings.ReplaceAll(twoTeams, "watch:", "see:"))))
	if err != nil {
		t.Fatal(err)
	}
	var asked atomic.Int32
	w := newWorld(t, 1, func(o *server.Options) {
		o.Access = func() *access.Rules {
			if asked.Add(1) <= 2 { // for the Hello, and for the Watch
				return before
			}
			return after
		}
	})
	b := w.as("b")
	b.send(&wire.Watch{ID: b.next(), Name: "both/", Prefix: true})
	b.over(wire.Forbidden)
}

// TestEachOfSeveralNames needs the right.
func TestEachOfSeveralNames(t *testing.T) {
	w, _ := ruled(t, teams(twoTeams))
	a := w.as("a")
	life := a.private(1)
	refused := func(m wire.Message) {
		t.Helper()
		a.send(m)
		if f := a.failure(); f.Code != wire.Forbidden {
			t.Errorf("%+v", f)
		}
	}
	refused(a.acquire(life, 1, 0, "both/1", "b/1"))
	refused(a.acquire(life, 1, 0, "both/1", "a/1", "b"))
	refused(&wire.CheckTokens{ID: a.next(), Tokens: []wire.Token{{Name: "a/1"}, {Name: "b/1"}}})
	a.want(a.acquire(life, 1, 0, "both/1", "a/1"), wire.Granted)
}

// TestNamesOfOtherLocks: what is told of a lock, or of a guessed token, names no lock that the client may not see.
func TestNamesOfOtherLocks(t *testing.T) {
	w, _ := ruled(t, teams(twoTeams))
	a, b := w.as("a"), w.as("b")
	lessee := w.as("a")
	leased := lessee.acquire(lessee.private(4), 1, 0, "a/lease")
	leased.Lease, leased.LeaseTTL = wire.ID{9}, time.Minute
	token := lessee.want(leased, wire.Granted).Token
	w.set(func() { w.nodes[0].refuse = raft.ErrUnknown })
	b.send(&wire.RenewLease{ID: b.next(), Name: "b/1", Token: token, TTL: time.Minute})
	if f := b.failure(); f.Code != wire.Interrupted { // so the node goes on telling b of this token
		t.Errorf("%+v", f)
	}
	w.set(func() { w.nodes[0].refuse = nil })
	a.want(&wire.TakeLease{ID: a.next(), Name: "a/lease", Lease: leased.Lease, Token: token, NewLease: wire.ID{8}, TTL: time.Minute}, wire.Granted)

	a.want(a.acquire(a.private(1), 1, 0, "a/secret", "both/1"), wire.Granted)
	b.send(&wire.Get{ID: b.next(), Name: "both/1", Most: 9})
	if names := next[*wire.LockReply](b).Lock.Holders[0].Names; !slices.Equal(names, []string{"both/1"}) { // and b was told nothing of the lease before
		t.Errorf("the hold is shown with %q", names)
	}
}

// TestWhyOfOtherLocks: why a free lock is not granted does not name the lock that a waiter before waits for.
func TestWhyOfOtherLocks(t *testing.T) {
	w, _ := ruled(t, teams(twoTeams))
	a, b := w.as("a"), w.as("b")
	life := a.private(1)
	a.want(a.acquire(life, 1, 0, "a/1"), wire.Granted)
	a.want(a.acquire(a.private(3), 1, time.Minute, "both/1", "a/1"), wire.Queued)
	for c, want := range map[*client][]string{a: {"a/1"}, b: {}} {
		c.send(&wire.Get{ID: c.next(), Name: "both/1", Mode: locktypes.Exclusive})
		if why := next[*wire.LockReply](c).Why; why.Obstacle != locktable.OthersFirst || !slices.Equal(why.Elsewhere, want) {
			t.Errorf("%+v, want %q elsewhere", why, want)
		}
	}
}

// TestAudit: every change and every refusal is told, with who it was; reads are not.
func TestAudit(t *testing.T) {
	rules, err := access.Parse([]byte(teams(twoTeams)))
	if err != nil {
		t.Fatal(err)
	}
	var mu sync.Mutex
	var told []string
	w := newWorld(t, 1, func(o *server.Options) {
		o.Access = func() *access.Rules { return rules }
		o.Events.Audit = func(a server.Audited) {
			mu.Lock()
			defer mu.Unlock()
			if a.Address == "" {
				t.Error("a client without an address")
			}
			told = append(told, fmt.Sprintf("%s %s %s %v %s", a.Who, a.Type, a.Name, a.Token != 0, a.Code))
		}
	})
	a, b := w.as("a"), w.as("b")
	lifeA, lifeB := a.private(1), b.private(2)
	token := a.want(a.acquire(lifeA, 1, 0, "both/1"), wire.Granted).Token
	b.want(b.acquire(lifeB, 1, time.Minute, "both/1"), wire.Queued)
	a.send(&wire.Get{ID: a.next(), Name: "both/1"})
	next[*wire.LockReply](a)
	a.want(a.release(lifeA, 2, "both/1", token), wire.OK)
	next[*wire.WaitOver](b)
	a.send(&wire.Get{ID: a.next(), Name: "b/1"})
	a.failure()
	stranger := w.dial(0)
	h := hello()
	h.Credential = []byte("x")
	stranger.send(h)
	stranger.over(wire.Unauthenticated)

	want := []string{
		"a Open  false ok", "b Open  false ok", "a Acquire both/1 true granted", "b Acquire both/1 false queued", "a Release both/1 true ok",
		"b Acquire both/1 true granted", "a Get b/1 false forbidden", " Hello  false unauthenticated",
	}
	mu.Lock()
	defer mu.Unlock()
	slices.Sort(want) // an answer and an event of one entry come in any order
	slices.Sort(told)
	if diff := cmp.Diff(want, told); diff != "" {
		t.Error(diff)
	}
}
