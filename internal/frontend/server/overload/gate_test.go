package overload

import (
	"slices"
	"testing"
	"time"
)

// A testGate records the requests that it admits. It starts at its limit.
type testGate struct {
	*Gate[int, int]
	admitted    []int
	tickets     []Ticket[int, int]
	beforeAdmit func(request int)
}

func newFullGate() *testGate {
	g := &testGate{beforeAdmit: func(int) {}}
	g.Gate = New(func(request int, t Ticket[int, int]) {
		g.beforeAdmit(request)
		g.admitted, g.tickets = append(g.admitted, request), append(g.tickets, t)
	})
	flood := new(Flow[int, int])
	for i := range initialLimit {
		g.push(flood, -i)
	}
	g.admitted = nil
	return g
}

func (g *testGate) push(f *Flow[int, int], request int) { g.Push("", f, request, request, time.Now()) }

func TestLightFlowsShareTheReserve(t *testing.T) {
	g, heavy, light := newFullGate(), new(Flow[int, int]), new(Flow[int, int])
	for i := range initialLimit {
		g.push(heavy, 100+i)
	}
	g.admitted = nil
	for i := range 3 {
		g.push(light, i)
	}
	if want := []int{0, 1, 2}; !slices.Equal(g.admitted, want) {
		t.Errorf("admitted %v, want %v", g.admitted, want)
	}
}

func TestReserveKeepsTheOrderOfAFlow(t *testing.T) {
	g, f := newFullGate(), new(Flow[int, int])
	for i := range initialLimit / reserveDivisor {
		g.push(new(Flow[int, int]), 100+i)
	}
	g.admitted = nil
	g.push(f, 1)
	for _, ticket := range g.tickets[initialLimit:] {
		g.Done(ticket, time.Time{}, Load{}) // frees the reserve
	}
	g.beforeAdmit = func(request int) {
		if request == 1 {
			g.push(f, 2)
		}
	}
	g.Done(g.tickets[0], time.Time{}, Load{})
	g.Done(g.tickets[1], time.Time{}, Load{})
	if want := []int{1, 2}; !slices.Equal(g.admitted, want) {
		t.Errorf("admitted %v, want %v", g.admitted, want)
	}
}
