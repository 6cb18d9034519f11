package fairqueue

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// testQueue is a queue that records the items that it dispatches.
type testQueue struct {
	*Queue[string]
	dispatched strings.Builder
	inFlight   []Ticket[string]
}

func newTestQueue() *testQueue {
	q := new(testQueue)
	q.Queue = New(func(s string, t Ticket[string]) {
		q.dispatched.WriteString(s)
		q.inFlight = append(q.inFlight, t)
	})
	return q
}

// newFullQueue returns a queue with no capacity left.
func newFullQueue() *testQueue {
	q := newTestQueue()
	q.push("", new(Flow[string]), "", maxInFlight)
	return q
}

func (q *testQueue) push(group string, flow *Flow[string], value string, size int) {
	q.Push(group, flow, value, size, time.Now())
}

// commit completes the items that are in flight.
func (q *testQueue) commit() { q.complete(true) }

// complete reports that the items in flight were committed, or that they failed.
func (q *testQueue) complete(committed bool) {
	tickets := q.inFlight
	q.inFlight = nil
	for _, t := range tickets {
		q.Done(t, committed)
	}
}

func TestRoundRobinAmongGroupsAndFlows(t *testing.T) {
	q := newFullQueue()
	for _, producer := range []struct{ group, value string }{{"x", "a"}, {"x", "b"}, {"y", "c"}} {
		flow := new(Flow[string])
		for range 3 {
			q.push(producer.group, flow, producer.value, quantum)
		}
	}
	if got := q.dispatched.String(); got != "" {
		t.Fatalf("full queue dispatched %q, want nothing", got)
	}
	q.commit()
	if got, want := q.dispatched.String(), "acbcacbab"; got != want {
		t.Errorf("dispatched %q, want %q", got, want)
	}
}

func TestStopDispatchesAllItems(t *testing.T) {
	q := newFullQueue()
	flow := new(Flow[string])
	q.push("", flow, "a", 1)
	q.Stop()
	q.push("", flow, "b", 1)
	if got, want := q.dispatched.String(), "ab"; got != want {
		t.Errorf("dispatched %q, want %q", got, want)
	}
}

// TestWindowSize keeps a heavy flow saturated, and checks the largest number of items in flight
// once the window has adapted to the commit latency.
func TestWindowSize(t *testing.T) {
	const fast, slow, perItem = time.Millisecond, 5 * time.Millisecond, 20 * time.Microsecond
	const slowWindow = int((slow + perItem) / latencyPerItem)
	for _, test := range []struct {
		name    string
		latency time.Duration
		other   func(q *testQueue, flow *Flow[string])
		want    int
	}{
		{"alone", fast, func(*testQueue, *Flow[string]) {}, minWindow * unsharedFactor},
		{"alone with slow commits", slow, func(*testQueue, *Flow[string]) {}, slowWindow * unsharedFactor},
		{"light flow", fast, func(q *testQueue, f *Flow[string]) { q.push("", f, "", 1) }, minWindow},
		{
			"light flow with slow commits", slow, func(q *testQueue, f *Flow[string]) { q.push("", f, "", 1) },
			slowWindow,
		},
		{"small batches", fast, func(q *testQueue, _ *Flow[string]) { q.Bypassed(1, time.Now()) }, minWindow},
		{
			"large batches", fast, func(q *testQueue, _ *Flow[string]) { q.Bypassed(100, time.Now()) },
			minWindow * unsharedFactor,
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q, heavy, light := newTestQueue(), new(Flow[string]), new(Flow[string])
				largest := 0
				for round := range 200 {
					for heavy.outstanding < 1000 {
						q.push("", heavy, "", 1)
					}
					inFlight := q.window.inFlight
					if round >= 170 {
						largest = max(largest, inFlight)
					}
					test.other(q, light)
					time.Sleep(test.latency + time.Duration(inFlight)*perItem)
					q.commit()
				}
				if largest != test.want {
					t.Errorf("up to %d items were in the window, want %d", largest, test.want)
				}
			})
		})
	}
}

// TestWindowMeasurements checks how the window reacts to a sequence of measurements.
func TestWindowMeasurements(t *testing.T) {
	const usual, stall, rejected = 10 * time.Millisecond, 2 * time.Second, 0
	const wantSize = int(usual / latencyPerItem)
	for _, test := range []struct {
		name      string
		latencies []time.Duration
		wantPause time.Duration // from the start of the last measurement until the next one is due
	}{
		{"first measurement", []time.Duration{usual}, 0},
		{"second measurement", []time.Duration{usual, usual}, measureInterval * usual},
		{"stall", []time.Duration{usual, usual, stall}, measureInterval * usual},
		{"initial stall", []time.Duration{stall, usual}, measureInterval * usual},
		{"slower commits", []time.Duration{usual, 2 * usual, 2 * usual}, measureInterval * 2 * usual},
		{"rejection", []time.Duration{usual, usual, rejected}, measureRetryDelay},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var w window
				for _, latency := range test.latencies {
					time.Sleep(time.Hour)
					w.measureIfDue(time.Now())
					w.admit(true, 0)
					time.Sleep(latency)
					w.release(latency != rejected)
				}
				if pause := w.dueAt.Sub(w.measuredAt); w.size != wantSize || pause != test.wantPause {
					t.Errorf("got size %d and pause %v, want %d and %v", w.size, pause, wantSize, test.wantPause)
				}
			})
		})
	}
}

// TestFailuresDoNotSerializeItems checks that the window stays open while all items fail.
func TestFailuresDoNotSerializeItems(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, heavy := newTestQueue(), new(Flow[string])
		for range 4000 {
			q.push("", heavy, "", 1)
		}
		for range 20 {
			q.complete(false)
		}
		if heavy.outstanding > 0 {
			t.Errorf("%d items are outstanding after 20 round trips, want 0", heavy.outstanding)
		}
	})
}

// TestStalledLightFlowRecovers checks that a flow that had to wait for the window bypasses it again
// afterward.
func TestStalledLightFlowRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, heavy, light := newTestQueue(), new(Flow[string]), new(Flow[string])
		for range 4000 {
			q.push("", heavy, "", 1)
		}
		for range 2 * maxBypassItems {
			q.push("", light, "", 1)
		}
		for light.outstanding > 0 {
			q.commit()
		}
		q.push("", light, "a", 1)
		if got := q.dispatched.String(); got != "a" || q.window.inFlight > minWindow {
			t.Errorf("dispatched %q behind %d items, want %q behind at most %d", got, q.window.inFlight, "a", minWindow)
		}
	})
}

// TestManyFlowsDoNotStarvePipeliner keeps one heavy flow saturated while many flows of another
// group bypass the window, and checks the heavy flow's share of the dispatched items.
func TestManyFlowsDoNotStarvePipeliner(t *testing.T) {
	for _, test := range []struct{ flows, perFlow, minPercent int }{
		{50, maxBypassItems, 45},
		{400, maxBypassItems, 35}, // also reaches maxInFlight
	} {
		t.Run(fmt.Sprintf("%dx%d", test.flows, test.perFlow), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q, heavy, small := newTestQueue(), new(Flow[string]), make([]Flow[string], test.flows)
				for range 100 {
					for i := range small {
						for small[i].outstanding < test.perFlow {
							q.push("many", &small[i], "m", 1)
						}
					}
					for heavy.outstanding < test.flows*test.perFlow {
						q.push("one", heavy, "o", 1)
					}
					time.Sleep(time.Millisecond)
					q.commit()
				}
				all := q.dispatched.String()
				if got := 100 * strings.Count(all, "o") / len(all); got < test.minPercent || got > 55 {
					t.Errorf("heavy flow has %d%% of the dispatched items, want %d%% to 55%%", got, test.minPercent)
				}
			})
		})
	}
}

// Each of the flows counts as light, and would otherwise shrink the window for all of them.
func TestWaitingFlowsKeepTheirBypassShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, flows, largest := newTestQueue(), make([]Flow[string], 20), 0
		for round := range 100 {
			for i := range flows {
				for flows[i].outstanding < maxLightItems {
					q.push("", &flows[i], "", 1)
				}
			}
			if round >= 70 {
				largest = max(largest, q.window.inFlight+q.bypassed)
			}
			time.Sleep(time.Millisecond)
			q.commit()
		}
		if want := len(flows) * maxBypassItems / 2; largest < want {
			t.Errorf("up to %d items were in flight, want at least %d", largest, want)
		}
	})
}

func TestHeavyFlowsDoNotEnlargeTheWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, light, heavy := newTestQueue(), new(Flow[string]), make([]Flow[string], 10)
		for round := range 100 {
			for i := range heavy {
				for heavy[i].outstanding < 4*maxLightItems {
					q.push("", &heavy[i], "", 1)
				}
			}
			q.push("", light, "", 1)
			if round >= 70 && q.window.inFlight > minWindow {
				t.Fatalf("the light flow waits for %d items, want at most %d", q.window.inFlight, minWindow)
			}
			time.Sleep(time.Millisecond)
			q.commit()
		}
	})
}

// TestItemDoesNotOvertakeDispatch pushes an item after the previous item of its flow has left the
// queue, but before the callback has processed it.
func TestItemDoesNotOvertakeDispatch(t *testing.T) {
	q, flow := newFullQueue(), new(Flow[string])
	record := q.dispatch
	q.dispatch = func(s string, ticket Ticket[string]) {
		if s == "a" {
			q.push("", flow, "b", 1)
		}
		record(s, ticket)
	}
	q.push("", flow, "a", 1)
	q.commit()
	if got, want := q.dispatched.String(), "ab"; got != want {
		t.Errorf("dispatched %q, want %q", got, want)
	}
}
