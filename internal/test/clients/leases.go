//go:build unix

package clients

import (
	"sync/atomic"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func leaseOutlivesClient(s *fixture) {
	first := s.connect(longTTL)
	blocker := s.rivalLock("a")
	first.callWantError(nonBlocking(lease("a", longTTL)), "not-acquired")
	waiter := first.send(lease("a", longTTL))
	s.awaitLock("a", 1, 1)
	s.rivalUnlock(blocker)
	granted := first.wantSuccess(waiter)
	equal(s, "held", first.held(granted), true)
	first.call(Request{Op: "close"})
	equal(s, "reference", granted.Ref,
		client.LeaseRef{Name: "a", ID: s.holder("a").Lease, Token: granted.Token}.String())

	d := s.connect(longTTL)
	adopt := Request{Op: "adopt", Ref: granted.Ref}
	adopted, outdated := d.call(adopt), d.call(adopt)
	d.call(Request{Op: "renew", Of: adopted.ID, TTLMillis: time.Hour.Milliseconds()})
	equal(s, "renewal extended the deadline", s.holder("a").Left > longTTL, true)
	taken := d.call(Request{Op: "take", Of: adopted.ID, TTLMillis: longTTL.Milliseconds()})
	equal(s, "token after the takeover", taken.Token, s.holder("a").Token)
	equal(s, "the old lease is held", d.held(adopted), false)
	d.callWantError(Request{Op: "renew", Of: outdated.ID, TTLMillis: longTTL.Milliseconds()}, "not-held")
	d.release(taken)
	equal(s, "holders after the release", s.info("a").Held, 0)
}

func leaseExpires(s *fixture) {
	d := s.connect(longTTL)
	granted := d.call(lease("a", shortTTL))
	d.proxy.setFilter(dropAll)
	s.rivalLock("a")
	equal(s, "held after another client acquired the lock", d.held(granted), false)
}

// sendBlocked sends a takeover or release, which the proxy drops along with its retries. It returns
// once the proxy has received the request.
func (d *driver) sendBlocked(r Request) int {
	d.s.Helper()
	var sent atomic.Bool
	d.proxy.setFilter(func(_ *proxyConn, m wire.Message) wire.Message {
		if m.Type() != wire.TypeTakeLease && m.Type() != wire.TypeReleaseLease {
			return m
		}
		sent.Store(true)
		return nil
	})
	id := d.send(r)
	d.s.await("the request to "+r.Op, sent.Load)
	return id
}

// leaseEndsBeforeRequest checks that a lease ends locally before its takeover or release is sent.
// Without a response, the client cannot determine whether the request took effect.
func leaseEndsBeforeRequest(s *fixture) {
	d := s.connect(longTTL)
	for _, op := range []string{"take", "release"} {
		for _, method := range []string{"directly", "by reference"} {
			name := op + " " + method
			granted := d.call(lease(name, longTTL))
			target := granted
			if method == "by reference" {
				target = d.call(Request{Op: "adopt", Ref: granted.Ref})
			}
			pending := d.sendBlocked(Request{Op: op, Of: target.ID, TTLMillis: longTTL.Milliseconds()})
			equal(s, name+": held", d.held(granted), false)
			d.proxy.reset(passAll)
			d.wantSuccess(pending)
		}
	}
}

// renewalDuringLeaseEnd renews a lease by reference while its takeover or release is in flight. The
// node accepts the renewal, but the pending request can end the lease at any moment.
func renewalDuringLeaseEnd(s *fixture) {
	d := s.connect(longTTL)
	for _, op := range []string{"take", "release"} {
		granted := d.call(lease(op, longTTL))
		pending := d.sendBlocked(Request{Op: op, Of: granted.ID, TTLMillis: longTTL.Milliseconds()})
		adopted := d.call(Request{Op: "adopt", Ref: granted.Ref})
		renewal := d.send(Request{Op: "renew", Of: adopted.ID, TTLMillis: longTTL.Milliseconds()})
		if d.next(renewal, "").Error == "" {
			equal(s, op+": the renewed lease is held", d.held(adopted), false)
		}
		d.proxy.reset(passAll)
		d.wantSuccess(pending)
	}
}
