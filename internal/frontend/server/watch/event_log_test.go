package watch

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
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
		large.Session.Index = i // events of different sessions share nothing
		h.Publish(i+1, 0, []locktable.Event{large})
	}
	if size := h.log.sizeLocked(); size > maxLogBytes {
		t.Errorf("log has %d bytes, want at most %d", size, maxLogBytes)
	}
	if got, want := h.log.next-h.log.firstSeq, maxLogBytes/uint64(locktable.MaxValueLen+300); got != want {
		t.Errorf("log has %d events, want %d", got, want)
	}
}

// TestLogReturnsPublishedEvents publishes events that differ from the previous one in at most one
// field, so that the log shares as much as it can between them.
func TestLogReturnsPublishedEvents(t *testing.T) {
	l, random := newEventLog(), rand.New(rand.NewPCG(1, 2))
	l.maxEvents = 2 * pageSize
	marks := []*locktable.BreakMark{nil, {By: "a"}, {By: "b"}}
	var e locktable.Event
	var published []locktable.Event
	for index := uint64(1); index <= 20*pageSize; index++ {
		n := random.IntN(3)
		text := strings.Repeat("x", n)
		changes := []func(){
			func() { e.Name = text }, func() { e.Account = text },
			func() { e.Value = []byte(text) }, func() { e.Metadata = []byte(text) },
			func() { e.Session.Index = uint64(n) }, func() { e.Session.ID[0] = byte(n) },
			func() { e.At = time.Duration(n) }, func() { e.Since = time.Duration(n) },
			func() { e.Owner = uint64(n) }, func() { e.Mode = locktable.Mode(n) },
			func() { e.How = locktable.EndReason(n) }, func() { e.Code = locktable.Code(n) },
			func() { e.Slots = uint32(n) }, func() { e.Broken = marks[n] },
			func() { e.Kind, e.Token, e.Seq = locktable.HoldStarted+locktable.EventKind(n%2), index, 0 },
			func() { e.Kind, e.Token, e.Seq = locktable.WaitStarted+locktable.EventKind(n%2), 0, index },
		}
		changes[random.IntN(len(changes))]()
		published = append(published, e)
		l.append(index, 0, []locktable.Event{e})
		seq := l.firstSeq + random.Uint64N(l.next-l.firstSeq)
		l.encode(seq)
		want := appendFrame(nil, eventMessage(&published[seq-1], revision{seq, 1}))
		if got := l.frameLocked(seq); !bytes.Equal(got, want) {
			t.Fatalf("event %d is encoded as %x, want %x", seq, got, want)
		}
	}
	l.maxEvents = 0
	for range pageSize {
		l.append(l.lastIndex+1, 0, testEvents)
	}
	if size, n := l.sizeLocked(), len(l.details.latest); size != 0 || n != 0 {
		t.Errorf("empty log has %d bytes and the details of %d sessions, want none", size, n)
	}
}

// TestFullLogSize checks that typical events fit in the log up to the documented number, and that
// the size of the log is close to its heap usage.
func TestFullLogSize(t *testing.T) {
	heapAlloc := func() int {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	for _, test := range []struct{ sessions, maxBytesPerEvent int }{{100, 100}, {20_000, 140}} {
		before, l, e := heapAlloc(), newEventLog(), testEvents[0]
		for i := range maxLogEvents {
			e.Name, e.Session.Index = fmt.Sprintf("jobs/%011d", i), uint64(i%test.sessions)
			e.Metadata = make([]byte, 60)
			l.append(uint64(i+1), 0, []locktable.Event{e})
		}
		growth := heapAlloc() - before
		if n := l.next - l.firstSeq; n != maxLogEvents || growth/maxLogEvents > test.maxBytesPerEvent {
			t.Errorf("%d sessions: log has %d events of %d bytes, want %d of at most %d",
				test.sessions, n, growth/maxLogEvents, maxLogEvents, test.maxBytesPerEvent)
		}
		if size := l.sizeLocked(); size < growth*9/10 || size > growth*11/10 {
			t.Errorf("%d sessions: size is %d, want within 10%% of the heap growth of %d", test.sessions, size, growth)
		}
	}
}

// TestClockIsExtrapolated checks the estimate of the cluster time after an event that follows a
// pause of that time, and after an event that is too close to the previous one to be sampled.
func TestClockIsExtrapolated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newEventLog()
		for i, step := range []struct{ clock, sleep, want time.Duration }{
			{0, time.Minute, time.Minute},
			{time.Second, clockSampleInterval / 2, time.Second + clockSampleInterval/2},
			{time.Second + clockSampleInterval/2, time.Hour, time.Hour + time.Second + clockSampleInterval/2},
		} {
			l.append(uint64(i+1), step.clock, testEvents)
			time.Sleep(step.sleep)
			synctest.Wait()
			if got := l.estimateClock(); got != step.want {
				t.Errorf("step %d: got cluster time %v, want %v", i, got, step.want)
			}
		}
	})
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
