//go:build unix

package clients

import (
	"time"

	client "github.com/lockd/lockd/client/go"
)

func leaseOutlivesClient(s *scene) {
	first := s.connect(longTTL)
	blocker := s.rivalLock("a")
	first.refused(try(lease("a", longTTL)), "not-acquired")
	waiter := first.send(lease("a", longTTL))
	s.awaitLock("a", 1, 1)
	s.rivalUnlock(blocker)
	granted := first.succeeds(waiter)
	equal(s, "held", first.held(granted), true)
	first.call(Request{Op: "close"})
	equal(s, "reference", granted.Ref, client.LeaseRef{Name: "a", ID: s.holder("a").Lease, Token: granted.Token}.String())

	d := s.connect(longTTL)
	adopt := Request{Op: "adopt", Ref: granted.Ref}
	adopted, outdated := d.call(adopt), d.call(adopt)
	d.call(Request{Op: "renew", Of: adopted.ID, TTLMillis: time.Hour.Milliseconds()})
	equal(s, "the renewal has moved the deadline", s.holder("a").Left > longTTL, true)
	taken := d.call(Request{Op: "take", Of: adopted.ID, TTLMillis: longTTL.Milliseconds()})
	equal(s, "token after the takeover", taken.Token, s.holder("a").Token)
	equal(s, "the old lease is held", d.held(adopted), false)
	d.refused(Request{Op: "renew", Of: outdated.ID, TTLMillis: longTTL.Milliseconds()}, "not-held")
	d.release(taken)
	equal(s, "holders after the release", s.info("a").Held, 0)
}

func leaseExpires(s *scene) {
	d := s.connect(longTTL)
	granted := d.call(lease("a", shortTTL))
	d.proxy.set(dropAll)
	s.rivalLock("a")
	equal(s, "held beside the next holder", d.held(granted), false)
}
