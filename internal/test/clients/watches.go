//go:build unix

package clients

import (
	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// wantEvent checks the next event of a watch and returns it.
func (d *driver) wantEvent(watch int, kind, name string, token uint64) Response {
	d.fixture.Helper()
	e := d.next(watch, "change")
	if e.Kind != kind || e.Name != name || e.Token != token {
		d.fixture.Fatalf("watch %d: got %s %q %d, want %s %q %d", watch, e.Kind, e.Name, e.Token, kind, name, token)
	}
	return e
}

func (d *driver) wantGrantAndRelease(watch int, name string, token uint64) {
	d.fixture.Helper()
	d.wantEvent(watch, "granted", name, token)
	checkEqual(d.fixture, "end reason", d.wantEvent(watch, "ended", name, token).EndReason, "released")
}

// startWatch watches a prefix that has no held locks, and returns once the watch has started.
func (d *driver) startWatch(prefix string) int {
	d.fixture.Helper()
	watch := d.send(Request{Op: "watch", Name: prefix, Prefix: true, Current: true})
	d.wantEvent(watch, "resync", "", 0)
	d.wantEvent(watch, "current", "", 0)
	return watch
}

// lockUnlockAsOther acquires and releases a lock, and returns the token.
func (fx *fixture) lockUnlockAsOther(name string) uint64 {
	fx.Helper()
	l := fx.lockAsOther(name)
	fx.unlockAsOther(l)
	return l.Token()
}

func watchHasNoGaps(fx *fixture) {
	d := fx.connect(longTTL)
	watch := d.startWatch("w/")
	d.proxy.setFilter(dropAll)
	fx.lockUnlockAsOther("elsewhere")
	missedToken := fx.lockUnlockAsOther("w/a")
	d.proxy.reset(passAll)
	d.wantGrantAndRelease(watch, "w/a", missedToken)

	// One log entry produces two events, and the connection fails between them.
	d.proxy.setFilter(func(c *proxyConn, m wire.Message) wire.Message {
		if changed, ok := m.(*wire.Changed); ok && changed.Name == "w/b" {
			c.blackholed.Store(true)
		}
		return m
	})
	multiHold, err := fx.otherClient.LockAll(fx.stepContext(), []string{"w/a", "w/b"})
	fx.must(err)
	revision := d.wantEvent(watch, "granted", "w/a", multiHold.Token()).Revision
	d.proxy.reset(passAll)
	laterToken := fx.lockUnlockAsOther("w/c")
	resumed := d.send(Request{Op: "watch", Name: "w/", Prefix: true, After: revision})
	for _, id := range []int{watch, resumed} {
		d.wantEvent(id, "granted", "w/b", multiHold.Token())
		d.wantGrantAndRelease(id, "w/c", laterToken)
		d.cancel(id)
	}
}

func watchResyncs(fx *fixture) {
	d := fx.connect(longTTL)
	hold := fx.lockAsOther("a", client.Value([]byte("v")))
	fx.lockAsOther("ab")
	d.proxy.once(wire.TypeChanged, func(c *proxyConn, _ wire.Message) wire.Message {
		c.blackholed.Store(true)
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
		checkEqual(fx, "value", d.wantEvent(watch, "granted", "a", hold.Token()).Value, "v")
		d.wantEvent(watch, "current", "", 0)
	}
	fx.unlockAsOther(hold)
	d.wantEvent(watch, "ended", "a", hold.Token())
}

func watchFailsOver(fx *fixture) {
	d := fx.connect(longTTL)
	watch := d.startWatch("a")
	d.proxy.blackhole()
	d.wantGrantAndRelease(watch, "a", fx.lockUnlockAsOther("a"))
}

// watchResumesDuringResync resumes a watch from the revision of each event in a resync. The node
// must send the state again for every revision except the last, at which the state is complete.
func watchResumesDuringResync(fx *fixture) {
	d := fx.connect(longTTL)
	a, b := fx.lockAsOther("w/a"), fx.lockAsOther("w/b")
	readState := func(watch int) []string {
		fx.Helper()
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
	laterToken := fx.lockUnlockAsOther("w/c")
	last := len(revisions) - 1
	for _, revision := range revisions[:last] {
		readState(resume(revision))
	}
	d.wantGrantAndRelease(resume(revisions[last]), "w/c", laterToken)
}
