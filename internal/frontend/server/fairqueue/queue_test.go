package fairqueue

import (
	"strings"
	"testing"
)

// newFullQueue returns a queue with no capacity left, and the record of the items it dispatches.
func newFullQueue() (*Queue[string], *strings.Builder) {
	dispatched := new(strings.Builder)
	q := New(func(s string) { dispatched.WriteString(s) })
	q.Push("", new(Flow[string]), "", maxInFlight)
	return q, dispatched
}

func TestRoundRobinAmongGroupsAndFlows(t *testing.T) {
	q, dispatched := newFullQueue()
	for _, producer := range []struct{ group, value string }{{"x", "a"}, {"x", "b"}, {"y", "c"}} {
		flow := new(Flow[string])
		for range 3 {
			q.Push(producer.group, flow, producer.value, quantum)
		}
	}
	if got := dispatched.String(); got != "" {
		t.Fatalf("full queue dispatched %q, want nothing", got)
	}
	q.Done(maxInFlight)
	if got, want := dispatched.String(), "acbcacbab"; got != want {
		t.Errorf("dispatched %q, want %q", got, want)
	}
}

func TestStopDispatchesAllItems(t *testing.T) {
	q, dispatched := newFullQueue()
	flow := new(Flow[string])
	q.Push("", flow, "a", 1)
	q.Stop()
	q.Push("", flow, "b", 1)
	if got, want := dispatched.String(), "ab"; got != want {
		t.Errorf("dispatched %q, want %q", got, want)
	}
}
