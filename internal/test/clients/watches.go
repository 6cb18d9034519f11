//go:build unix

package clients

import (
	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// wantEvent checks the next event of a watch and returns it.
func (d *driver) wantEvent(watch int, kind, name string, token uint64) Response {
	d.s.Helper()
	e := d.next(watch, "change")
	if e.Kind != kind || e.Name != name || e.Token != token {
		d.s.Fatalf("watch %d: got %s %q %d, want %s %q %d", watch, e.Kind, e.Name, e.Token, kind, name, token)
	}
	return e
}

func (d *driver) wantGrantAndRelease(watch int, name string, token uint64) {
	d.s.Helper()
	d.wantEvent(watch, "granted", name, token)
	equal(d.s, "end reason", d.wantEvent(watch, "ended", name, token).How, "released")
}

// startWatch watches a prefix that has no held locks, and returns once the watch has started.
func (d *driver) startWatch(prefix string) int {
	d.s.Helper()
	watch := d.send(Request{Op: "watch", Name: prefix, Prefix: true, Current: true})
	d.wantEvent(watch, "resync", "", 0)
	d.wantEvent(watch, "current", "", 0)
	return watch
}

// rivalLockUnlock acquires and releases a lock, and returns the token.
func (s *fixture) rivalLockUnlock(name string) uint64 {
	s.Helper()
	l := s.rivalLock(name)
	s.rivalUnlock(l)
	return l.Token()
}

func watchHasNoGaps(s *fixture) {
	d := s.connect(longTTL)
	watch := d.startWatch("w/")
	d.proxy.setFilter(dropAll)
	s.rivalLockUnlock("elsewhere")
	missed := s.rivalLockUnlock("w/a")
	d.proxy.reset(passAll)
	d.wantGrantAndRelease(watch, "w/a", missed)

	// One log entry produces two events, and the connection fails between them.
	d.proxy.setFilter(func(l *proxyConn, m wire.Message) wire.Message {
		if changed, ok := m.(*wire.Changed); ok && changed.Name == "w/b" {
			l.silent.Store(true)
		}
		return m
	})
	both, err := s.rival.LockAll(s.stepContext(), []string{"w/a", "w/b"})
	s.must(err)
	revision := d.wantEvent(watch, "granted", "w/a", both.Token()).Revision
	d.proxy.reset(passAll)
	later := s.rivalLockUnlock("w/c")
	resumed := d.send(Request{Op: "watch", Name: "w/", Prefix: true, After: revision})
	for _, id := range []int{watch, resumed} {
		d.wantEvent(id, "granted", "w/b", both.Token())
		d.wantGrantAndRelease(id, "w/c", later)
		d.cancel(id)
	}
}

func watchResyncs(s *fixture) {
	d := s.connect(longTTL)
	hold := s.rivalLock("a", client.Value([]byte("v")))
	s.rivalLock("ab")
	d.proxy.once(wire.TypeChanged, func(l *proxyConn, _ wire.Message) wire.Message {
		l.silent.Store(true)
		return nil
	})
	watch := d.send(Request{Op: "watch", Name: "a", Current: true})
	d.wantEvent(watch, "resync", "", 0)

	otherIncarnation := func(_ *proxyConn, m wire.Message) wire.Message {
		if w, ok := m.(*wire.Watch); ok {
			w.Incarnation[0]++
		}
		return m
	}
	// First the connection fails during the resync. Then the node does not recognize the client's
	// revision.
	for _, f := range []filter{passAll, otherIncarnation} {
		d.proxy.reset(f)
		d.wantEvent(watch, "resync", "", 0)
		equal(s, "value", d.wantEvent(watch, "granted", "a", hold.Token()).Value, "v")
		d.wantEvent(watch, "current", "", 0)
	}
	s.rivalUnlock(hold)
	d.wantEvent(watch, "ended", "a", hold.Token())
}

func watchFailsOver(s *fixture) {
	d := s.connect(longTTL)
	watch := d.startWatch("a")
	d.proxy.silence()
	d.wantGrantAndRelease(watch, "a", s.rivalLockUnlock("a"))
}

// watchResumesDuringResync resumes from each revision of a resync. Only the last revision may skip
// the state, because the state is incomplete until then.
func watchResumesDuringResync(s *fixture) {
	d := s.connect(longTTL)
	a, b := s.rivalLock("w/a"), s.rivalLock("w/b")
	readState := func(watch int) []string {
		s.Helper()
		return []string{
			d.wantEvent(watch, "resync", "", 0).Revision,
			d.wantEvent(watch, "granted", "w/a", a.Token()).Revision,
			d.wantEvent(watch, "granted", "w/b", b.Token()).Revision,
			d.wantEvent(watch, "current", "", 0).Revision,
		}
	}
	resume := func(revision string) int {
		return d.send(Request{Op: "watch", Name: "w/", Prefix: true, After: revision})
	}
	revisions := readState(d.send(Request{Op: "watch", Name: "w/", Prefix: true, Current: true}))
	later := s.rivalLockUnlock("w/c")
	last := len(revisions) - 1
	for _, revision := range revisions[:last] {
		readState(resume(revision))
	}
	d.wantGrantAndRelease(resume(revisions[last]), "w/c", later)
}
