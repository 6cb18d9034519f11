//go:build unix

package clients

import (
	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// sees requires the next event of a watch, and returns it.
func (d *driver) sees(watch int, kind, name string, token uint64) Answer {
	d.s.Helper()
	e := d.next(watch, "change")
	if e.Kind != kind || e.Name != name || e.Token != token {
		d.s.Fatalf("watch %d: got %s %q %d, want %s %q %d", watch, e.Kind, e.Name, e.Token, kind, name, token)
	}
	return e
}

func (d *driver) seesHold(watch int, name string, token uint64) {
	d.s.Helper()
	d.sees(watch, "granted", name, token)
	equal(d.s, "how the hold ended", d.sees(watch, "ended", name, token).How, "released")
}

// watchFree watches a prefix under which nothing is held, and returns when the watch is in force.
func (d *driver) watchFree(prefix string) int {
	d.s.Helper()
	watch := d.send(Request{Op: "watch", Name: prefix, Prefix: true, Current: true})
	d.sees(watch, "resync", "", 0)
	d.sees(watch, "current", "", 0)
	return watch
}

// rivalHold takes a lock, releases it, and returns the token.
func (s *scene) rivalHold(name string) uint64 {
	s.Helper()
	l := s.rivalLock(name)
	s.rivalUnlock(l)
	return l.Token()
}

func watchHasNoGaps(s *scene) {
	d := s.connect(longTTL)
	watch := d.watchFree("w/")
	d.proxy.set(dropAll)
	s.rivalHold("elsewhere")
	missed := s.rivalHold("w/a")
	d.proxy.reset(passAll)
	d.seesHold(watch, "w/a", missed)

	// One entry of the log makes two events, and the connection breaks between them.
	d.proxy.set(func(l *link, m wire.Message) wire.Message {
		if changed, ok := m.(*wire.Changed); ok && changed.Name == "w/b" {
			l.silent.Store(true)
		}
		return m
	})
	both, err := s.rival.LockAll(s.step(), []string{"w/a", "w/b"})
	s.must(err)
	revision := d.sees(watch, "granted", "w/a", both.Token()).Revision
	d.proxy.reset(passAll)
	later := s.rivalHold("w/c")
	resumed := d.send(Request{Op: "watch", Name: "w/", Prefix: true, After: revision})
	for _, id := range []int{watch, resumed} {
		d.sees(id, "granted", "w/b", both.Token())
		d.seesHold(id, "w/c", later)
		d.cancel(id)
	}
}

func watchResyncs(s *scene) {
	d := s.connect(longTTL)
	hold := s.rivalLock("a", client.Value([]byte("v")))
	s.rivalLock("ab")
	d.proxy.once(wire.TypeChanged, func(l *link, _ wire.Message) wire.Message {
		l.silent.Store(true)
		return nil
	})
	watch := d.send(Request{Op: "watch", Name: "a", Current: true})
	d.sees(watch, "resync", "", 0)

	otherIncarnation := func(_ *link, m wire.Message) wire.Message {
		if w, ok := m.(*wire.Watch); ok {
			w.Incarnation[0]++
		}
		return m
	}
	// First the connection breaks in the middle of the state. Then the node does not know the client's revision.
	for _, f := range []filter{passAll, otherIncarnation} {
		d.proxy.reset(f)
		d.sees(watch, "resync", "", 0)
		equal(s, "value", d.sees(watch, "granted", "a", hold.Token()).Value, "v")
		d.sees(watch, "current", "", 0)
	}
	s.rivalUnlock(hold)
	d.sees(watch, "ended", "a", hold.Token())
}

func watchLeavesSilentNode(s *scene) {
	d := s.connect(longTTL)
	watch := d.watchFree("a")
	d.proxy.silence()
	d.seesHold(watch, "a", s.rivalHold("a"))
}

// watchResumesWithinState resumes from each revision of a resync. Only the last one may skip the
// state, because the state is incomplete until then.
func watchResumesWithinState(s *scene) {
	d := s.connect(longTTL)
	a, b := s.rivalLock("w/a"), s.rivalLock("w/b")
	readState := func(watch int) []string {
		s.Helper()
		return []string{
			d.sees(watch, "resync", "", 0).Revision,
			d.sees(watch, "granted", "w/a", a.Token()).Revision,
			d.sees(watch, "granted", "w/b", b.Token()).Revision,
			d.sees(watch, "current", "", 0).Revision,
		}
	}
	resume := func(revision string) int {
		return d.send(Request{Op: "watch", Name: "w/", Prefix: true, After: revision})
	}
	revisions := readState(d.send(Request{Op: "watch", Name: "w/", Prefix: true, Current: true}))
	later := s.rivalHold("w/c")
	last := len(revisions) - 1
	for _, revision := range revisions[:last] {
		readState(resume(revision))
	}
	d.seesHold(resume(revisions[last]), "w/c", later)
}
