package watch

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
)

var testEvents = []locktable.Event{{
	Kind: locktable.HoldStarted, Name: "jobs/nightly", At: time.Hour, Mode: locktable.Exclusive, Since: time.Hour,
	Token: 5, Metadata: make([]byte, 60),
}}

// TestEachEventIsEncodedOnce checks that the encoding work does not grow with the number of
// watchers. Every second watcher matches the events.
func TestEachEventIsEncodedOnce(t *testing.T) {
	const events = 50
	for _, clients := range []int{10, 100} {
		n := newTestNode()
		n.log.maxEvents, n.batchBytes = maxLogEvents, 8<<10
		var watchers []*Watcher
		for i := range clients {
			w, _ := n.Add(&wire.Watch{Name: "jobs/", Prefix: i%2 == 0}, wire.ID{}, func() {})
			watchers = append(watchers, w)
		}
		wakeups, bytes := 0, 0
		for i := range events {
			n.Publish(uint64(i+1), 0, testEvents)
			for n.dispatch() {
				continue
			}
			for _, w := range watchers {
				if w.firstMatch.Load() > 1 {
					wakeups++
				}
				b, _ := w.AppendFrames(nil)
				bytes += len(b)
			}
		}
		if n.log.encodedCount != events {
			t.Errorf("%d clients: encoded %d events, want %d", clients, n.log.encodedCount, events)
		}
		if want := clients / 2 * (events - 1); wakeups != want {
			t.Errorf("%d clients: got %d wake-ups, want %d", clients, wakeups, want)
		}
		if want := events * clients / 2 * 60; bytes < want {
			t.Errorf("%d clients: got %d bytes, want at least %d", clients, bytes, want)
		}
	}
}

func TestPublishToFullLogDoesNotAllocate(t *testing.T) {
	h := NewHub(1, nil, nil)
	h.log.maxEvents = 1000
	index := uint64(0)
	publish := func() {
		index++
		h.Publish(index, 0, testEvents)
	}
	for range 2000 {
		publish()
	}
	if n := testing.AllocsPerRun(5000, publish); n != 0 {
		t.Errorf("got %v allocations per event, want 0", n)
	}
	if n := h.log.next - h.log.firstSeq; n != 1000 {
		t.Errorf("log has %d events, want 1000", n)
	}
}

func TestLargeEventsAreLimitedBySize(t *testing.T) {
	h := NewHub(1, nil, nil)
	large := testEvents[0]
	large.Value = make([]byte, locktable.MaxValueLen)
	for i := range uint64(1000) {
		h.Publish(i+1, 0, []locktable.Event{large})
	}
	if h.log.bytes > maxLogBytes {
		t.Errorf("log has %d bytes, want at most %d", h.log.bytes, maxLogBytes)
	}
	if got, want := h.log.next-h.log.firstSeq, maxLogBytes/uint64(locktable.MaxValueLen+300); got != want {
		t.Errorf("log has %d events, want %d", got, want)
	}
}

// BenchmarkPublish measures the cost of an event on a node without watchers.
func BenchmarkPublish(b *testing.B) {
	h := NewHub(1, nil, nil)
	b.ReportAllocs()
	index := uint64(0)
	for b.Loop() {
		index++
		h.Publish(index, 0, testEvents)
	}
}
