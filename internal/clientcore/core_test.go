package clientcore_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/session"
)

func TestConfig(t *testing.T) {
	for _, c := range []struct {
		name       string
		ttl, grace time.Duration
		ok         bool
	}{
		{"shortest", clientcore.MinTTL, 0, true},
		{"longest", clientcore.MaxTTL, clientcore.MaxTTL, true},
		{"no ttl", 0, 0, false},
		{"short ttl", clientcore.MinTTL - 1, 0, false},
		{"long ttl", clientcore.MaxTTL + 1, 0, false},
		{"short grace", clientcore.MinTTL, clientcore.MinTTL - 1, false},
		// The cluster would reject a grace period longer than the TTL.
		{"long grace", clientcore.MinTTL, clientcore.MinTTL + 1, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := clientcore.New(clientcore.Config{TTL: c.ttl, Grace: c.grace})
			if (err == nil) != c.ok {
				t.Errorf("New returned error %v, want success = %t", err, c.ok)
			}
		})
	}
}

// TestValidityPeriod checks that a session is valid for TTL × 0.99 − min(TTL/10, 1 s) after
// OpenRequest was first sent.
func TestValidityPeriod(t *testing.T) {
	for ttl, want := range map[time.Duration]time.Duration{
		time.Second:      890 * time.Millisecond,
		10 * time.Second: 8900 * time.Millisecond,
		15 * time.Second: 13850 * time.Millisecond,
		10 * time.Minute: 593 * time.Second,
	} {
		core, err := clientcore.New(clientcore.Config{TTL: ttl})
		if err != nil {
			t.Fatal(err)
		}
		core.Connected(time.Hour, 0)
		core.Receive(time.Hour, 0, clientcore.OpenResponse{Code: clientcore.Done, Index: 1})
		if until, ok := core.ValidUntil(); !ok || until != time.Hour+want {
			t.Errorf("TTL %v: ValidUntil() = %v, %t; want %v", ttl, until, ok, time.Hour+want)
		}
	}
}

// TestBacklog fills the backlog of a disconnected client. Abandoned calls must not count toward the
// limit.
func TestBacklog(t *testing.T) {
	core, err := clientcore.New(clientcore.Config{TTL: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	var id clientcore.CallID
	for range 2 * clientcore.MaxBacklog {
		if id, err = core.Do(0, clientcore.Op{Kind: clientcore.OpTry}); err != nil {
			t.Fatal(err)
		}
		if err := core.Abandon(0, id); err != nil {
			t.Fatal(err)
		}
		core.Output()
	}
	for range clientcore.MaxBacklog {
		if _, err = core.Do(0, clientcore.Op{Kind: clientcore.OpTry}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err = core.Do(0, clientcore.Op{Kind: clientcore.OpTry}); !errors.Is(err, clientcore.ErrBacklog) {
		t.Errorf("Do with a full backlog returned %v, want ErrBacklog", err)
	}
	for _, kind := range []clientcore.OpKind{clientcore.OpRelease, clientcore.OpCancel, 99} {
		if _, err = core.Do(0, clientcore.Op{Kind: kind}); err == nil {
			t.Errorf("Do accepted an operation of kind %d, want an error", kind)
		}
	}
}

// checker verifies a Core's effects against the guarantees of the package.
type checker struct {
	t      *rapid.T
	core   *clientcore.Core
	now    time.Duration
	period time.Duration
	// ref is the latest session. The maps keepAlives, sent, resolved and cancels refer to it.
	ref        clientcore.Ref
	opens      map[session.ID]time.Duration
	keepAlives map[uint64]time.Duration // send time of each keepalive
	sent       map[uint64]string        // operation sent under each sequence number
	resolved   map[uint64]bool          // requests that got an outcome or a confirmed cancellation
	cancels    map[uint64]uint64        // target of each cancellation, by sequence number
	lost       map[clientcore.Ref]bool
	validUntil time.Duration
	calls      []clientcore.CallID
}

func (c *checker) reset(ref clientcore.Ref) {
	c.ref, c.validUntil = ref, 0
	c.keepAlives, c.sent = map[uint64]time.Duration{}, map[uint64]string{}
	c.resolved, c.cancels = map[uint64]bool{}, map[uint64]uint64{}
}

func (c *checker) check() {
	for _, e := range c.core.Output() {
		switch e := e.(type) {
		case clientcore.Opened:
			c.reset(e.Ref)
		case clientcore.Lost:
			c.lost[e.Ref] = true
		case clientcore.Send:
			c.checkMessage(e.Message)
		case *clientcore.SendRequest:
			c.checkMessage(e.Request)
		}
	}
	until, ok := c.core.ValidUntil()
	if !ok {
		return
	}
	if until < c.validUntil {
		c.t.Fatalf("validity deadline moved back from %v to %v", c.validUntil, until)
	}
	if until <= c.now {
		c.t.Fatalf("session is valid at %v, but its deadline is %v", c.now, until)
	}
	c.validUntil = until
	for _, at := range c.keepAlives {
		if until == at+c.period {
			return
		}
	}
	if until != c.opens[c.ref.ID]+c.period {
		c.t.Fatalf("validity deadline %v matches no message sent in session %v", until, c.ref)
	}
}

func (c *checker) checkMessage(msg clientcore.Message) {
	switch msg := msg.(type) {
	case clientcore.OpenRequest:
		if _, ok := c.opens[msg.ID]; !ok {
			c.opens[msg.ID] = c.now
		}
	case clientcore.KeepAlive:
		if c.lost[msg.Ref] {
			c.t.Fatalf("keepalive sent for lost session %v", msg.Ref)
		}
		if _, ok := c.keepAlives[msg.Number]; ok {
			c.t.Fatalf("keepalive %d was sent twice", msg.Number)
		}
		c.keepAlives[msg.Number] = c.now
	case clientcore.Request:
		c.checkRequest(msg)
	}
}

func (c *checker) checkRequest(r clientcore.Request) {
	op := fmt.Sprint(r.Op.Kind, r.Op.Token, r.Op.Target, r.Op.Body)
	switch previous, ok := c.sent[r.Seq]; {
	case c.lost[r.Ref]:
		c.t.Fatalf("request sent for lost session %v", r.Ref)
	case ok && previous != op:
		c.t.Fatalf("seq %d was used for both %q and %q", r.Seq, previous, op)
	case r.Seq > r.Acked+clientcore.Window:
		c.t.Fatalf("seq %d is outside the window above acked %d", r.Seq, r.Acked)
	}
	c.sent[r.Seq] = op
	if r.Op.Kind == clientcore.OpCancel {
		c.cancels[r.Seq] = r.Op.Target
	}
	for seq := uint64(1); seq <= r.Acked; seq++ {
		if !c.resolved[seq] {
			c.t.Fatalf("acked %d includes seq %d, whose outcome is unknown", r.Acked, seq)
		}
	}
	for _, seq := range r.Seen {
		if !c.resolved[seq] {
			c.t.Fatalf("seq %d is listed in Seen, but its outcome is unknown", seq)
		}
	}
}

// deliver passes a response to the core and records the requests that it resolves.
func (c *checker) deliver(s clientcore.ConnID, resp clientcore.Response) {
	_, wasSent := c.sent[resp.Seq]
	c.core.Receive(c.now, s, resp)
	if !wasSent || resp.Code == clientcore.Retry || resp.Ref != c.ref {
		return
	}
	c.resolved[resp.Seq] = true
	if target, ok := c.cancels[resp.Seq]; ok && resp.Code != clientcore.Queued {
		c.resolved[target] = true
	}
}

func (c *checker) step(t *rapid.T) {
	// Occasional long jumps make the validity deadline pass.
	c.now += time.Duration(
		rapid.OneOf(rapid.Int64Range(0, 300), rapid.Int64Range(0, 12_000)).Draw(t, "pass"),
	) * time.Millisecond
	conn := clientcore.ConnID(rapid.IntRange(0, 2).Draw(t, "slot"))
	ref := c.ref
	if rapid.IntRange(0, 9).Draw(t, "other session") == 0 {
		ref.Index++
	}
	switch rapid.IntRange(0, 11).Draw(t, "action") {
	case 0:
		c.core.Connected(c.now, conn)
	case 1:
		c.core.Disconnected(c.now, conn)
	case 2:
		id := c.ref.ID
		for other := range c.opens {
			id[15] = max(id[15], other[15])
		}
		c.core.Receive(c.now, conn, clientcore.OpenResponse{
			ID: id,
			Code: rapid.SampledFrom([]clientcore.Code{clientcore.Done, clientcore.Done, clientcore.Retry}).
				Draw(t, "open"),
			Index: rapid.Uint64Range(0, 9).Draw(t, "index"),
		})
	case 3, 4:
		c.core.Receive(c.now, conn, clientcore.KeepAliveResponse{
			Ref:    ref,
			Number: rapid.Uint64Range(0, uint64(len(c.keepAlives))+1).Draw(t, "number"),
			Code: rapid.SampledFrom([]clientcore.Code{
				clientcore.Done, clientcore.Done, clientcore.Done, clientcore.Retry,
			}).Draw(t, "kept"),
		})
	case 5, 6:
		c.deliver(conn, clientcore.Response{
			Ref: ref,
			Seq: rapid.Uint64Range(0, uint64(len(c.sent))+1).Draw(t, "seq"),
			Code: clientcore.Code(
				rapid.IntRange(int(clientcore.Done), int(clientcore.Retry)).Draw(t, "code"),
			),
			Token: 1,
		})
	case 7, 8:
		kind := rapid.SampledFrom([]clientcore.OpKind{
			clientcore.OpOther, clientcore.OpAcquire, clientcore.OpAcquire, clientcore.OpTry,
		}).Draw(t, "kind")
		id, err := c.core.Do(c.now, clientcore.Op{Kind: kind, Body: len(c.calls)})
		if err != nil {
			t.Fatal(err)
		}
		c.calls = append(c.calls, id)
	case 9, 10:
		if len(c.calls) > 0 {
			id := rapid.SampledFrom(c.calls).Draw(t, "call")
			if rapid.Bool().Draw(t, "release") {
				_, _ = c.core.Release(c.now, id) // the call may hold no lock
			} else {
				_ = c.core.Abandon(c.now, id) // the call may have finished
			}
		}
	case 11:
		c.core.Receive(c.now, conn, clientcore.NoQuorum{})
	}
	c.core.Wake(c.now)
	c.check()
	if at, ok := c.core.Deadline(); ok && at <= c.now {
		t.Fatalf("after Wake at %v, Deadline() = %v, want a later time", c.now, at)
	}
}

// TestRandomInputs feeds a Core random calls, connection changes and responses, in any order.
func TestRandomInputs(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		cfg := clientcore.Config{TTL: 10 * time.Second}
		if rapid.Bool().Draw(t, "grace") {
			cfg.Grace = 3 * time.Second
		}
		core, err := clientcore.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		ttl := cfg.TTL
		if cfg.Grace > 0 {
			ttl = cfg.Grace
		}
		c := &checker{
			t: t, core: core, period: ttl/100*99 - ttl/10,
			opens: map[session.ID]time.Duration{}, lost: map[clientcore.Ref]bool{},
		}
		c.reset(clientcore.Ref{})
		core.Connected(0, 0)
		c.check()
		for range rapid.IntRange(1, 120).Draw(t, "steps") {
			c.step(t)
		}
	})
}

// TestDrift runs the cluster's clock 1% faster than the client's for a whole validity period. It
// uses the maximum TTL, so the accumulated drift exceeds the safety margin. The core must not
// mistake the drift for a pause of the local clock.
func TestDrift(t *testing.T) {
	core, err := clientcore.New(clientcore.Config{TTL: clientcore.MaxTTL})
	if err != nil {
		t.Fatal(err)
	}
	ref := clientcore.Ref{Index: 1}
	core.Connected(0, 0)
	core.Receive(0, 0, clientcore.OpenResponse{Code: clientcore.Done, Index: 1, ClusterTime: time.Hour})
	for now := time.Duration(0); now < 590*time.Second; now += time.Second {
		core.Receive(now, 0,
			clientcore.Response{Ref: ref, Seq: 1, Code: clientcore.Done, ClusterTime: time.Hour + now + now/100})
		if _, ok := core.ValidUntil(); !ok {
			t.Fatalf("session lost at %v, want it valid", now)
		}
	}
}

// TestWaitOutcomesAreAcknowledgedOnce checks that concurrent requests do not repeat each other's
// Seen lists.
func TestWaitOutcomesAreAcknowledgedOnce(t *testing.T) {
	core, err := clientcore.New(clientcore.Config{TTL: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	core.Connected(0, 0)
	core.Receive(0, 0, clientcore.OpenResponse{Code: clientcore.Done, Index: 1})
	const rounds, perRound = 20, 500
	for range rounds * perRound {
		if _, err := core.Do(0, clientcore.Op{Kind: clientcore.OpAcquire}); err != nil {
			t.Fatal(err)
		}
	}
	seen, granted := map[uint64]int{}, 0
	for granted < rounds*perRound {
		var sent []clientcore.Request
		for _, e := range core.Output() {
			if s, ok := e.(*clientcore.SendRequest); ok {
				sent = append(sent, s.Request)
			}
		}
		if len(sent) == 0 {
			t.Fatalf("no request was sent after %d grants", granted)
		}
		for _, r := range sent {
			for _, seq := range r.Seen {
				seen[seq]++
			}
			granted++
			core.Receive(0, 0, clientcore.Response{Ref: r.Ref, Seq: r.Seq, Code: clientcore.Granted, Token: r.Seq})
		}
	}
	for seq, n := range seen {
		if n != 1 {
			t.Fatalf("wait %d was listed in Seen %d times, want 1", seq, n)
		}
	}
	if missing := granted - len(seen); missing > clientcore.Window {
		t.Errorf("%d of %d waits were never listed in Seen, want at most Window", missing, granted)
	}
}
