package server

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
)

var anEvent = []locktable.Event{{
	Kind: locktable.HoldBegan, Name: "jobs/nightly", At: time.Hour, Mode: locktable.Exclusive, Since: time.Hour, Token: 5, Metadata: make([]byte, 60),
}}

// TestOneFrameForEachEvent has 10 and 100 clients watch the same names: the frames that are made are those of the events, once each.
func TestOneFrameForEachEvent(t *testing.T) {
	const events = 50
	for _, clients := range []int{10, 100} {
		n := newCopyOfLog()
		n.log.most, n.room = eventsMost, 8<<10
		var all []*watcher
		for i := range clients {
			one, _ := n.begin(&wire.Watch{Name: "jobs/", Prefix: i%2 == 0}, wire.ID{})
			one.wake = func() {}
			n.join(one)
			all = append(all, one)
		}
		woken, bytes := 0, 0
		for i := range events {
			n.publish(uint64(i+1), 0, anEvent)
			for n.check() {
				continue
			}
			for _, one := range all {
				if one.due.Load() > 1 {
					woken++
				}
				b, _ := one.tell(nil, n.watches)
				bytes += len(b)
			}
		}
		if n.log.frames != events || woken != clients/2*(events-1) || bytes < events*clients/2*60 {
			t.Errorf("%d clients: %d frames for %d events, %d wake-ups, %d bytes", clients, n.log.frames, events, woken, bytes)
		}
	}
}

// TestHistoryAllocatesNothing once it is full: every entry of the log adds to it.
func TestHistoryAllocatesNothing(t *testing.T) {
	w := newWatches(1)
	w.log.most = 1000
	index := uint64(0)
	add := func() {
		index++
		w.publish(index, 0, anEvent)
	}
	for range 2000 {
		add()
	}
	if n := testing.AllocsPerRun(5000, add); n != 0 {
		t.Errorf("%v allocations for an event", n)
	}
	if kept := w.log.next - w.log.first; kept != 1000 {
		t.Errorf("%d events are kept, want 1000", kept)
	}
}

// TestHistoryHasASize: large values drive out what is older.
func TestHistoryHasASize(t *testing.T) {
	w := newWatches(1)
	large := anEvent[0]
	large.Value = make([]byte, locktable.ValueMax)
	for i := range uint64(1000) {
		w.publish(i+1, 0, []locktable.Event{large})
	}
	if h := w.log; h.bytes > eventBytesMost || h.next-h.first != eventBytesMost/uint64(locktable.ValueMax+300) {
		t.Errorf("%d events with %d bytes are kept", h.next-h.first, h.bytes)
	}
}

// BenchmarkPublish is what a node pays for each event when nobody watches.
func BenchmarkPublish(b *testing.B) {
	w := newWatches(1)
	b.ReportAllocs()
	index := uint64(0)
	for b.Loop() {
		index++
		w.publish(index, 0, anEvent)
	}
}
