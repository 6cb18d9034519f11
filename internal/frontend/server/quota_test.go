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
)

// newQuotaCluster returns a two-node cluster with the given access rules.
func newQuotaCluster(t *testing.T, text string) *testCluster {
	t.Helper()
	rules, err := access.Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	cluster := newTestCluster(t, 2, func(o *server.Options) { o.Access = func() *access.Rules { return rules } })
	return cluster
}

// connectToNodeAs connects to the given node with a credential.
func (cluster *testCluster) connectToNodeAs(node int, credential string) *testClient {
	cluster.t.Helper()
	c := cluster.dial(node)
	h := newHello()
	h.Credential = []byte(credential)
	c.send(h)
	expect[*wire.Welcome](c)
	return c
}

// outcomeText sends a request, and returns the name of its outcome code or the text of its failure.
// It returns "" for a Status response.
func (c *testClient) outcomeText(m wire.Message) string {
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
			c.t.Fatal("connection closed unexpectedly")
		}
	}
}

// TestQuotas checks that quotas apply across all nodes, and separately to each identity.
func TestQuotas(t *testing.T) {
	cluster := newQuotaCluster(t, `identities:
  billing:
    credentials: ['`+hashOf("billing")+`']
    may: [{ hold: [a, b, c] }]
    at_most: { sessions: 2, holds: 3, waits: 1 }
  mail: { credentials: ['`+hashOf("mail")+`'], may: [{ see: '', hold: '' }] }
`)
	refs := map[*testClient]wire.Ref{}
	open := func(c *testClient, id byte) string {
		m := &wire.Open{ID: c.nextID(), Session: wire.ID{15: id}.Private(), TTL: time.Minute}
		c.send(m)
		for {
			switch r := c.read().(type) {
			case *wire.Reply:
				refs[c] = wire.Ref{ID: m.Session, Index: r.Index}
				return r.Outcome.Code.String()
			case *wire.Failure:
				return r.Text
			case nil:
				t.Fatal("connection closed unexpectedly")
			}
		}
	}
	seqs := map[*testClient]uint64{}
	acquire := func(c *testClient, name string) string {
		seqs[c]++
		return c.outcomeText(&wire.Acquire{
			ID:      c.nextID(),
			Request: wire.Request{Session: refs[c], Seq: seqs[c]},
			Names:   []string{name},
			Mode:    locktypes.Exclusive,
			Wait:    wire.Forever,
			Owner:   seqs[c],
		})
	}
	billing1, billing2 := cluster.connectToNodeAs(0, "billing"), cluster.connectToNodeAs(1, "billing")
	billing3, mail := cluster.connectToNodeAs(1, "billing"), cluster.connectToNodeAs(1, "mail")
	for _, step := range []struct{ got, want string }{
		{open(billing1, 1), "ok"},
		{open(billing2, 2), "ok"},
		{open(billing3, 3), "billing has reached its quota of 2 sessions"},
		{open(mail, 4), "ok"},
		{acquire(billing1, "a"), "granted"},
		{acquire(billing2, "a"), "queued"},
		{acquire(billing1, "a"), "billing has reached its quota of 1 waiting requests"},
		{acquire(billing1, "b"), "granted"},
		{acquire(billing2, "c"), "billing has reached its quota of 3 held or requested locks"},
		{acquire(mail, "a"), "queued"},
		{acquire(mail, "c"), "granted"},
	} {
		if step.got != step.want {
			t.Errorf("got %q, want %q", step.got, step.want)
		}
	}
	identities := func(c *testClient) (all []string) {
		c.send(&wire.Status{ID: c.nextID()})
		for _, i := range expect[*wire.StatusReply](c).Identities {
			all = append(all, i.Name)
			if i.Name == "billing" &&
				(i.Used.Sessions != 2 || i.Used.Holds != 2 || i.Used.Waits != 1 || i.Limit.Holds != 3) {
				t.Errorf("billing: got usage %+v and quota %+v, want 2 sessions, 2 of 3 holds and 1 wait",
					i.Used, i.Limit)
			}
		}
		return all
	}
	if own, all := identities(billing1), identities(mail); !slices.Equal(own, []string{"billing"}) ||
		!slices.Equal(all, []string{"anonymous", "billing", "mail"}) {
		t.Errorf("billing sees identities %q and mail sees %q, want only billing and all three", own, all)
	}
}

// TestConnectionQuota checks that the quota applies per node, and that a closed connection no
// longer counts toward it.
func TestConnectionQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newQuotaCluster(t, "anonymous: { at_most: { connections: 2 } }")
		first := cluster.connect(0)
		cluster.connect(0)
		cluster.connect(1)
		third := cluster.dial(0)
		third.send(newHello())
		if goodbye := expect[*wire.Goodbye](third); goodbye.Code != wire.Overloaded ||
			!strings.Contains(goodbye.Text, "anonymous has reached its quota of 2 connections to this node") {
			t.Errorf("got %+v, want Overloaded because of the connection quota", goodbye)
		}
		_ = first.conn.Close()
		synctest.Wait()
		cluster.connect(0)
	})
}

// TestConnectionQuotaAdmitsReadOnlyClients checks that read-only clients are admitted beyond the
// quota, but cannot open a session until another connection closes.
func TestConnectionQuotaAdmitsReadOnlyClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newQuotaCluster(t, "anonymous: { may: { hold: '' }, at_most: { connections: 1 } }")
		connectReadOnly := func() *testClient {
			c := cluster.dial(0)
			h := newHello()
			h.Sessionless = true
			c.send(h)
			expect[*wire.Welcome](c)
			return c
		}
		open := func(c *testClient) *wire.Open {
			return &wire.Open{ID: c.nextID(), Session: wire.ID{1}.Private(), TTL: time.Minute}
		}
		first, second, third := cluster.connect(0), connectReadOnly(), connectReadOnly()
		for _, c := range []*testClient{second, third} {
			if got := c.outcomeText(&wire.Status{ID: c.nextID()}); got != "" {
				t.Errorf("Status on a read-only connection failed: %s", got)
			}
		}
		second.send(open(second))
		if f := second.expectFailure(); f.Code != wire.Overloaded {
			t.Errorf("got %+v, want Overloaded", f)
		}
		second.expectGoodbye(wire.Overloaded)
		_ = first.conn.Close()
		synctest.Wait()
		third.call(open(third), wire.OK)
		fourth := cluster.dial(0)
		fourth.send(newHello())
		fourth.expectGoodbye(wire.Overloaded)
	})
}

// TestConnectionQuotaAfterRuleChange checks that a connection counts toward its identity under the
// current rules.
func TestConnectionQuotaAfterRuleChange(t *testing.T) {
	parse := func(text string) *access.Rules {
		rules, err := access.Parse([]byte("identities:\n" + text))
		if err != nil {
			t.Fatal(err)
		}
		return rules
	}
	myCredentials, otherCredentials := "credentials: ['"+hashOf("mine")+"']", "credentials: ['"+hashOf("others")+"']"
	var rules atomic.Pointer[access.Rules]
	rules.Store(parse("  all: { " + myCredentials + " }"))
	cluster := newTestCluster(t, 1, func(o *server.Options) { o.Access = rules.Load })
	first := cluster.connectToNodeAs(0, "mine")
	rules.Store(parse("  me: { " + myCredentials + ", at_most: { connections: 1 } }\n" +
		"  all: { " + otherCredentials + ", at_most: { connections: 1 } }"))
	cluster.nodes[0].srv.AccessChanged()
	cluster.connectToNodeAs(0, "others")
	second := cluster.dial(0)
	h := newHello()
	h.Credential = []byte("mine")
	second.send(h)
	second.expectGoodbye(wire.Overloaded)
	if got := first.outcomeText(&wire.Status{ID: 1}); got != "" {
		t.Errorf("Status on the existing connection failed: %s", got)
	}
}

// TestRateLimit checks that the rate limit covers all connections and nodes together, and that
// releases may exceed it.
func TestRateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newQuotaCluster(t, "anonymous: { may: [{ hold: '' }], at_most: { requests_per_second: 50 } }")
		const seconds, perSecond = 10, 50
		admitted, deadline := make(chan int), time.Now().Add(seconds*time.Second)
		for node := range 2 {
			for range 5 {
				c := cluster.connect(node)
				go func() {
					n := 0
					for n <= 2*perSecond*seconds && time.Now().Before(deadline) {
						c.send(&wire.SetValue{ID: c.nextID(), Name: "a", Token: 1})
						switch m := c.read().(type) {
						case *wire.Reply:
							n++
						case *wire.Failure:
							if m.Code != wire.Overloaded || m.RetryAfter <= 0 ||
								!strings.Contains(m.Text, "50 requests per second") {
								t.Errorf("got %+v, want Overloaded with a retry delay", m)
							}
							time.Sleep(m.RetryAfter)
						}
					}
					admitted <- n
				}()
			}
		}
		total := 0
		for range 10 {
			total += <-admitted
		}
		if limit := perSecond * (seconds + 1); total < perSecond*seconds*9/10 || total > limit+10 {
			t.Errorf("%d requests were admitted in %d seconds, want about %d", total, seconds, limit)
		}
		c := cluster.connect(0)
		for n := 0; !strings.Contains(c.outcomeText(&wire.SetValue{ID: c.nextID(), Name: "a", Token: 1}),
			"has reached its quota"); n++ {
			if n > perSecond {
				t.Fatal("burst of requests was not rate limited")
			}
		}
		if got := c.outcomeText(&wire.Release{ID: c.nextID(), Name: "a", Token: 1}); got != "session unknown" {
			t.Errorf("Release: got %q, want it to pass the rate limit", got)
		}
	})
}

// TestQuotaCodesAreTranslated checks that the lock table's quota codes reach neither clients nor
// traces, even if a request is retried via a node without access rules. Canceling such a request
// must succeed.
func TestQuotaCodesAreTranslated(t *testing.T) {
	exporter := tracetest.NewInMemoryExporter()
	provider := sdk.NewTracerProvider(sdk.WithSyncer(exporter))
	rules, err := access.Parse([]byte("anonymous: { may: [{ hold: '' }], at_most: { holds: 1 } }"))
	if err != nil {
		t.Fatal(err)
	}
	cluster := newTestCluster(t, 2, func(o *server.Options) {
		o.Tracer = provider.Tracer("lockd")
		if o.Self.ID == 1 { // the other node has no rules
			o.Access = func() *access.Rules { return rules }
		}
	})
	withRules, withoutRules := cluster.connect(0), cluster.connect(1)
	ref := withRules.openPrivateSession(1)
	withRules.call(withRules.newAcquire(ref, 1, 0, "a"), wire.Granted)
	for _, c := range []*testClient{withRules, withoutRules} {
		c.send(c.newAcquire(ref, 2, 0, "b"))
		if f := c.expectFailure(); f.Code != wire.Forbidden || !f.NoEffect ||
			!strings.Contains(f.Text, "has reached its quota") {
			t.Errorf("got %+v, want Forbidden with NoEffect set and a quota message", f)
		}
	}
	withRules.call(
		&wire.Cancel{ID: withRules.nextID(), Request: wire.Request{Session: ref, Seq: 3}, Target: 2, Name: "b"},
		wire.Cancelled,
	)
	for _, s := range exporter.GetSpans() {
		for _, a := range s.Attributes {
			if text := a.Value.String(); strings.HasPrefix(text, "code ") {
				t.Errorf("span %s: attribute %s is %q, want a named code", s.Name, a.Key, text)
			}
		}
	}
}

// TestRateLimitSetWithRequestsInFlight checks that the retry delay stays short if a rate limit is
// introduced while many requests are in flight, and that the first request on another node is
// admitted.
func TestRateLimitSetWithRequestsInFlight(t *testing.T) {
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
		cluster := newTestCluster(t, 2, func(o *server.Options) { o.Access = rules.Load })
		c := cluster.connect(0)
		cluster.update(func() { cluster.nodes[0].blockCommits = true })
		for range 500 {
			c.send(&wire.SetValue{ID: c.nextID(), Name: "a", Token: 1})
		}
		synctest.Wait()
		rules.Store(parse("anonymous: { may: { hold: '' }, at_most: { requests_per_second: 10 } }"))
		c.send(&wire.Release{ID: c.nextID(), Name: "a", Token: 1})
		if f := c.expectFailure(); f.Code != wire.Overloaded || f.RetryAfter > 4*time.Second {
			t.Errorf("got %+v, want Overloaded with a retry delay of at most 4s", f)
		}
		if got := cluster.connect(1).outcomeText(&wire.Status{ID: 1}); got != "" {
			t.Errorf("first request on another node failed: %s", got)
		}
		cluster.update(func() { cluster.nodes[0].blockCommits = false })
	})
}

// TestFloodsAreThrottled checks that the server reads slowly from a client that ignores backoff or
// floods it with keepalives. The durations are in virtual time.
func TestFloodsAreThrottled(t *testing.T) {
	const numMessages = 10_000
	const rateLimited = "anonymous: { may: { hold: '' }, at_most: { requests_per_second: 10 } }"
	for _, test := range []struct {
		name        string
		rules       string
		send        func(ref wire.Ref, n uint64) wire.Message
		minDuration time.Duration
	}{
		{"rate-limited requests", rateLimited, func(ref wire.Ref, n uint64) wire.Message {
			return &wire.SetValue{ID: 1000 + n, Request: wire.Request{Session: ref, Seq: n}, Name: "a", Token: 1}
		}, 8 * time.Second},
		{"forbidden requests", "anonymous: { may: { hold: b } }", func(_ wire.Ref, n uint64) wire.Message {
			return &wire.Get{ID: 1000 + n, Name: "a"}
		}, 8 * time.Second},
		{"KeepAlives", "anonymous: { may: { hold: '' } }", func(ref wire.Ref, n uint64) wire.Message {
			return &wire.KeepAlive{Session: ref, Number: n}
		}, 5 * time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newQuotaCluster(t, test.rules)
				c, start := cluster.connect(0), time.Now()
				ref := c.openPrivateSession(1)
				go func() {
					for n := range uint64(numMessages) {
						c.send(test.send(ref, n+1))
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
						t.Fatal("connection closed unexpectedly")
					default:
						continue
					}
					break
				}
				if took := time.Since(start); took < test.minDuration {
					t.Errorf("%d messages were read in only %v, want them throttled", numMessages, took)
				}
			})
		})
	}
}
