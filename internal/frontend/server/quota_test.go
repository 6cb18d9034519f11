package server_test

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/lockd/locktable"
)

// limited returns a world of two nodes with the same rules, in which quotas count.
func limited(t *testing.T, text string) *world {
	t.Helper()
	rules, err := access.Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	w := newWorld(t, 2, func(o *server.Options) { o.Access = func() *access.Rules { return rules } })
	w.propose(locktable.Encode(&locktable.Upgrade{Term: 1, Version: locktable.VersionMax}))
	return w
}

// asOn connects to a node with a credential.
func (w *world) asOn(place int, credential string) *client {
	w.t.Helper()
	c := w.dial(place)
	h := hello()
	h.Credential = []byte(credential)
	c.send(h)
	next[*wire.Welcome](c)
	return c
}

// openPrivately opens a session with an id that no other client is shown.
func (c *client) openPrivately(id byte) wire.Life {
	c.t.Helper()
	m := &wire.Open{ID: c.next(), Session: wire.ID{15: id}.Private(), TTL: time.Minute}
	c.send(m)
	return wire.Life{ID: m.Session, Index: next[*wire.Reply](c).Index}
}

// outcome sends a request, and returns what became of it in words.
func (c *client) outcome(m wire.Message) string {
	c.t.Helper()
	c.send(m)
	for {
		switch m := c.read().(type) {
		case *wire.Reply:
			return m.Outcome.Code.String()
		case *wire.Failure:
			return m.Text
		case *wire.StatusReply:
			return ""
		case nil:
			c.t.Fatal("the connection is over")
		}
	}
}

// TestQuotas: what somebody may have counts over all nodes, and does not concern others.
func TestQuotas(t *testing.T) {
	w := limited(t, `identities:
  billing: { credentials: ['`+hashOf("billing")+`'], may: [{ hold: [a, b, c] }], at_most: { sessions: 2, holds: 3, waits: 1 } }
  mail: { credentials: ['`+hashOf("mail")+`'], may: [{ see: '', hold: '' }] }
`)
	lives := map[*client]wire.Life{}
	open := func(c *client, id byte) string {
		m := &wire.Open{ID: c.next(), Session: wire.ID{15: id}.Private(), TTL: time.Minute}
		c.send(m)
		for {
			switch r := c.read().(type) {
			case *wire.Reply:
				lives[c] = wire.Life{ID: m.Session, Index: r.Index}
				return r.Outcome.Code.String()
			case *wire.Failure:
				return r.Text
			case nil:
				t.Fatal("the connection is over")
			}
		}
	}
	seqs := map[*client]uint64{}
	acquire := func(c *client, name string) string {
		seqs[c]++
		return c.outcome(&wire.Acquire{
			ID: c.next(), Request: wire.Request{Life: lives[c], Seq: seqs[c]}, Names: []string{name}, Mode: locktypes.Exclusive, Wait: wire.Forever, Owner: seqs[c],
		})
	}
	one, other, third, mail := w.asOn(0, "billing"), w.asOn(1, "billing"), w.asOn(1, "billing"), w.asOn(1, "mail")
	for _, step := range []struct{ got, want string }{
		{open(one, 1), "ok"},
		{open(other, 2), "ok"},
		{open(third, 3), "billing has as many sessions as it may: 2"},
		{open(mail, 4), "ok"},
		{acquire(one, "a"), "granted"},
		{acquire(other, "a"), "queued"},
		{acquire(one, "a"), "billing has as many requests that wait as it may: 1"},
		{acquire(one, "b"), "granted"},
		{acquire(other, "c"), "billing has as many locks, held or waited for, as it may: 3"},
		{acquire(mail, "a"), "queued"},
		{acquire(mail, "c"), "granted"},
	} {
		if step.got != step.want {
			t.Errorf("%q, want %q", step.got, step.want)
		}
	}
	told := func(c *client) (all []string) {
		c.send(&wire.Status{ID: c.next()})
		for _, i := range next[*wire.StatusReply](c).Identities {
			all = append(all, i.Name)
			if i.Name == "billing" && (i.Has.Sessions != 2 || i.Has.Holds != 2 || i.Has.Waits != 1 || i.May.Holds != 3) {
				t.Errorf("billing has %+v of %+v", i.Has, i.May)
			}
		}
		return all
	}
	if own, all := told(one), told(mail); !slices.Equal(own, []string{"billing"}) || !slices.Equal(all, []string{"anonymous", "billing", "mail"}) {
		t.Errorf("billing is told of %q, who may see everything of %q", own, all)
	}
}

// TestConnectionsOfAnIdentity: who has as many as he may is told so, and may come again when one has ended.
func TestConnectionsOfAnIdentity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := limited(t, "anonymous: { at_most: { connections: 2 } }")
		first := w.connect(0)
		w.connect(0)
		w.connect(1)
		third := w.dial(0)
		third.send(hello())
		if bye := next[*wire.Goodbye](third); bye.Code != wire.Overloaded || !strings.Contains(bye.Text, "anonymous has 2 connections to this node") {
			t.Errorf("%+v", bye)
		}
		_ = first.conn.Close()
		synctest.Wait()
		w.connect(0)
	})
}

// TestVisitorsOfAnIdentity: whoever wants to look is let in beyond the bound, and may do no more than that.
func TestVisitorsOfAnIdentity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := limited(t, "anonymous: { may: { hold: '' }, at_most: { connections: 1 } }")
		visit := func() *client {
			c := w.dial(0)
			h := hello()
			h.Visitor = true
			c.send(h)
			next[*wire.Welcome](c)
			return c
		}
		open := func(c *client) *wire.Open {
			return &wire.Open{ID: c.next(), Session: wire.ID{1}.Private(), TTL: time.Minute}
		}
		first, second, third := w.connect(0), visit(), visit()
		for _, c := range []*client{second, third} {
			if got := c.outcome(&wire.Status{ID: c.next()}); got != "" {
				t.Errorf("a visitor asks for the status: %s", got)
			}
		}
		second.send(open(second))
		if f := second.failure(); f.Code != wire.Overloaded {
			t.Errorf("%+v", f)
		}
		second.over(wire.Overloaded)
		_ = first.conn.Close()
		synctest.Wait()
		third.want(open(third), wire.OK)
		fourth := w.dial(0)
		fourth.send(hello())
		fourth.over(wire.Overloaded)
	})
}

// TestConnectionsWhenRulesChange: a connection counts for who has it by the present rules.
func TestConnectionsWhenRulesChange(t *testing.T) {
	parse := func(text string) *access.Rules {
		rules, err := access.Parse([]byte("identities:\n" + text))
		if err != nil {
			t.Fatal(err)
		}
		return rules
	}
	mine, others := "credentials: ['"+hashOf("mine")+"']", "credentials: ['"+hashOf("others")+"']"
	var rules atomic.Pointer[access.Rules]
	rules.Store(parse("  all: { " + mine + " }"))
	w := newWorld(t, 1, func(o *server.Options) { o.Access = rules.Load })
	first := w.asOn(0, "mine")
	rules.Store(parse("  me: { " + mine + ", at_most: { connections: 1 } }\n  all: { " + others + ", at_most: { connections: 1 } }"))
	w.nodes[0].front.AccessChanged()
	w.asOn(0, "others")
	second := w.dial(0)
	h := hello()
	h.Credential = []byte("mine")
	second.send(h)
	second.over(wire.Overloaded)
	if got := first.outcome(&wire.Status{ID: 1}); got != "" {
		t.Error(got)
	}
}

// TestRequestsPerSecond: however many connections an identity has to however many nodes, its requests come at the rate that it may have. Who gives a lock back
// need not wait.
func TestRequestsPerSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := limited(t, "anonymous: { may: [{ hold: '' }], at_most: { requests_per_second: 50 } }")
		const seconds, perSecond = 10, 50
		passed, until := make(chan int), time.Now().Add(seconds*time.Second)
		for place := range 2 {
			for range 5 {
				c := w.connect(place)
				go func() {
					n := 0
					for n <= 2*perSecond*seconds && time.Now().Before(until) {
						c.send(&wire.SetValue{ID: c.next(), Name: "a", Token: 1})
						switch m := c.read().(type) {
						case *wire.Reply:
							n++
						case *wire.Failure:
							if m.Code != wire.Overloaded || m.Wait <= 0 || !strings.Contains(m.Text, "50 requests per second") {
								t.Errorf("%+v", m)
							}
							time.Sleep(m.Wait)
						}
					}
					passed <- n
				}()
			}
		}
		total := 0
		for range 10 {
			total += <-passed
		}
		if most := perSecond * (seconds + 1); total < perSecond*seconds*9/10 || total > most+10 {
			t.Errorf("%d requests were let pass in %d seconds, want up to %d", total, seconds, most)
		}
		c := w.connect(0)
		for n := 0; !strings.Contains(c.outcome(&wire.SetValue{ID: c.next(), Name: "a", Token: 1}), "as many as it may"); n++ {
			if n > perSecond {
				t.Fatal("all that comes at once is let pass")
			}
		}
		if got := c.outcome(&wire.Release{ID: c.next(), Name: "a", Token: 1}); got != "session unknown" {
			t.Errorf("a release: %s", got)
		}
	})
}

// TestRepeatOfWhatAQuotaRefused: clients do not know the codes of the lock table for it, from whichever node they hear of it, and neither do those who read
// traces. Who gives up such a request is told that it is over.
func TestRepeatOfWhatAQuotaRefused(t *testing.T) {
	exporter := tracetest.NewInMemoryExporter()
	provider := sdk.NewTracerProvider(sdk.WithSyncer(exporter))
	rules, err := access.Parse([]byte("anonymous: { may: [{ hold: '' }], at_most: { holds: 1 } }"))
	if err != nil {
		t.Fatal(err)
	}
	w := newWorld(t, 2, func(o *server.Options) {
		o.Tracer = provider.Tracer("lockd")
		if o.Self.ID == 1 { // the other node has no rules
			o.Access = func() *access.Rules { return rules }
		}
	})
	w.propose(locktable.Encode(&locktable.Upgrade{Term: 1, Version: locktable.VersionMax}))
	with, without := w.connect(0), w.connect(1)
	life := with.openPrivately(1)
	with.want(with.acquire(life, 1, 0, "a"), wire.Granted)
	for _, c := range []*client{with, without} {
		c.send(c.acquire(life, 2, 0, "b"))
		if f := c.failure(); f.Code != wire.Forbidden || !f.Known || !strings.Contains(f.Text, "as it may") {
			t.Errorf("%+v", f)
		}
	}
	with.want(&wire.Cancel{ID: with.next(), Request: wire.Request{Life: life, Seq: 3}, Target: 2, Name: "b"}, wire.Cancelled)
	for _, s := range exporter.GetSpans() {
		for _, a := range s.Attributes {
			if text := a.Value.String(); strings.HasPrefix(text, "code ") {
				t.Errorf("%s: %s is %q", s.Name, a.Key, text)
			}
		}
	}
}

// TestRateOfWhoHasJustCome: whoever has asked for nothing yet need not wait, and when a rate is set while many requests are under way, none is told to wait until all of
// them would have had their time.
func TestRateOfWhoHasJustCome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parse := func(text string) *access.Rules {
			rules, err := access.Parse([]byte(text))
			if err != nil {
				t.Fatal(err)
			}
			return rules
		}
		var rules atomic.Pointer[access.Rules]
		rules.Store(parse("anonymous: { may: { hold: '' } }"))
		w := newWorld(t, 2, func(o *server.Options) { o.Access = rules.Load })
		w.propose(locktable.Encode(&locktable.Upgrade{Term: 1, Version: locktable.VersionMax}))
		c := w.connect(0)
		w.set(func() { w.nodes[0].stuck = true })
		for range 500 {
			c.send(&wire.SetValue{ID: c.next(), Name: "a", Token: 1})
		}
		synctest.Wait()
		rules.Store(parse("anonymous: { may: { hold: '' }, at_most: { requests_per_second: 10 } }"))
		c.send(&wire.Release{ID: c.next(), Name: "a", Token: 1})
		if f := c.failure(); f.Code != wire.Overloaded || f.Wait > 4*time.Second {
			t.Errorf("%+v", f)
		}
		if got := w.connect(1).outcome(&wire.Status{ID: 1}); got != "" {
			t.Errorf("the first request on a node: %s", got)
		}
		w.set(func() { w.nodes[0].stuck = false })
	})
}

// TestFloodsAreSlowedDown: whoever does not wait as he is told, or says again and again that he is alive, is read slowly, so that he keeps the node from
// nothing else. The times are those of the bubble.
func TestFloodsAreSlowedDown(t *testing.T) {
	const flood = 10_000
	for _, test := range []struct {
		name  string
		rules string
		send  func(life wire.Life, n uint64) wire.Message
		least time.Duration
	}{
		{"refused requests", "anonymous: { may: { hold: '' }, at_most: { requests_per_second: 10 } }", func(life wire.Life, n uint64) wire.Message {
			return &wire.SetValue{ID: 1000 + n, Request: wire.Request{Life: life, Seq: n}, Name: "a", Token: 1}
		}, 8 * time.Second},
		{"forbidden requests", "anonymous: { may: { hold: b } }", func(_ wire.Life, n uint64) wire.Message {
			return &wire.Get{ID: 1000 + n, Name: "a"}
		}, 8 * time.Second},
		{"KeepAlives", "anonymous: { may: { hold: '' } }", func(life wire.Life, n uint64) wire.Message {
			return &wire.KeepAlive{Life: life, Number: n}
		}, 5 * time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := limited(t, test.rules)
				c, began := w.connect(0), time.Now()
				life := c.openPrivately(1)
				go func() {
					for n := range uint64(flood) {
						c.send(test.send(life, n+1))
					}
					c.send(&wire.Status{ID: 1})
				}()
				for {
					switch m := c.read().(type) {
					case *wire.StatusReply:
					case *wire.Failure:
						if m.ID != 1 {
							continue
						}
					case nil:
						t.Fatal("the connection is over")
					default:
						continue
					}
					break
				}
				if took := time.Since(began); took < test.least {
					t.Errorf("%d messages are read within %v", flood, took)
				}
			})
		})
	}
}
