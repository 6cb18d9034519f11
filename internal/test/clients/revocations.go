//go:build unix

package clients

import (
	"strconv"
	"sync"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func dropRevocations(_ *link, m wire.Message) wire.Message {
	if m.Type() == wire.TypeRevoked {
		return nil
	}
	return m
}

// delayReplies holds back the replies on each connection until that connection has carried
// revocations of count tokens. Before the replies, it inserts revocations of extra higher tokens.
func delayReplies(count, extra int) filter {
	var mu sync.Mutex
	replies := map[*link][]byte{}
	revoked := map[*link]map[uint64]bool{}
	return func(l *link, m wire.Message) wire.Message {
		mu.Lock()
		defer mu.Unlock()
		if len(revoked[l]) == count {
			return m
		}
		if m.Type() == wire.TypeReply {
			replies[l] = append(replies[l], encode(m)...)
			return nil
		}
		revocation, ok := m.(*wire.Revoked)
		if !ok {
			return m
		}
		if revoked[l] == nil {
			revoked[l] = map[uint64]bool{}
		}
		if revoked[l][revocation.Token] = true; len(revoked[l]) < count {
			return m
		}
		batch := encode(m)
		for range extra {
			revocation.Token++
			batch = append(batch, encode(revocation)...)
		}
		return frames{m, append(batch, replies[l]...)}
	}
}

// breakBeforeGrants breaks count holds before the client receives their grants, and requires that
// the client holds none of them afterward.
func (d *driver) breakBeforeGrants(prefix string, count, extra int) {
	s := d.s
	s.Helper()
	d.proxy.set(delayReplies(count, extra))
	requests := make([]int, count)
	for i := range requests {
		requests[i] = d.send(lock(prefix + strconv.Itoa(i)))
	}
	for i := range requests {
		name := prefix + strconv.Itoa(i)
		s.awaitLock(name, 1, 0)
		s.must(s.rival.Break(s.step(), name, s.holder(name).Token, client.BreakOptions{}))
	}
	for _, id := range requests {
		d.revokedOnArrival(id)
	}
}

// revokedOnArrival requires that a request either reports the break or returns an ended hold.
func (d *driver) revokedOnArrival(id int) {
	d.s.Helper()
	if a := d.next(id, ""); a.Error == "" {
		equal(d.s, "a broken lock is held", d.held(a), false)
	} else if a.Error != "broken" && a.Error != "lost" {
		d.s.Fatalf("request %d: got error %q (%s), want broken or lost", id, a.Error, a.Message)
	}
}

func revocationsBeforeGrants(s *scene) {
	d := s.connect(longTTL)
	kept := d.call(lock("kept"))
	d.breakBeforeGrants("many/", 70, 0)
	equal(s, "the session's other lock is held", d.held(kept), true)
}

// revocationFlood sends more revocations than a client stores between a revocation and its grant.
func revocationFlood(s *scene) {
	d := s.connect(longTTL)
	d.call(lock("opens the session"))
	d.breakBeforeGrants("flood/", 1, 5000)
}

// brokenWhileDisconnected breaks two holds immediately while the client is disconnected. The
// client has received the grant of only one of them.
func brokenWhileDisconnected(s *scene) {
	d := s.connect(longTTL)
	kept, hold := d.call(lock("kept")), d.call(lock("a"))
	blocker := s.rivalLock("b")
	waiter := d.send(lock("b"))
	s.awaitLock("b", 1, 1)
	d.proxy.reset(cutLink)
	s.rivalUnlock(blocker)
	for _, name := range []string{"a", "b"} {
		s.must(s.rival.Break(s.step(), name, s.holder(name).Token, client.BreakOptions{Now: true}))
	}
	d.proxy.reset(passAll)
	equal(s, "cause", d.next(hold.ID, "lost").Error, "broken")
	equal(s, "held", d.held(hold), false)
	d.revokedOnArrival(waiter)
	equal(s, "the session's other lock is held", d.held(kept), true)
}

// wrapperReportsEnd ends a lock while a function runs under the client's with-lock wrapper.
func wrapperReportsEnd(s *scene) {
	d := s.connect(longTTL)
	run := func(name string, during func(token uint64)) string {
		id := d.send(Request{Op: "with", Name: name})
		during(d.next(id, "entered").Token)
		d.call(Request{Op: "finish", Of: id})
		return d.next(id, "").Error
	}
	equal(s, "error of an undisturbed run", run("a", func(uint64) {}), "")
	equal(s, "holders after the run", s.info("a").Held, 0)

	d.proxy.set(dropRevocations) // only the response to the release shows the break
	got := run("b", func(token uint64) {
		s.must(s.rival.Break(s.step(), "b", token, client.BreakOptions{Now: true}))
	})
	if got != "lost" && got != "broken" && got != "not-held" {
		s.Fatalf("error after a break: got %q, want lost, broken or not-held", got)
	}
	d.proxy.set(passAll)
	if got := run("c", func(uint64) { d.call(Request{Op: "close"}) }); got != "lost" && got != "closed" {
		s.Fatalf("error after close: got %q, want lost or closed", got)
	}
}
