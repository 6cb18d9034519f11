package holdorder_test

import (
	"slices"
	"testing"

	"github.com/lockd/lockd/internal/protocol/holdorder"
)

func TestOrder(t *testing.T) {
	shared := func(name string, token uint64, began, ended int64) holdorder.Hold {
		return holdorder.Hold{Name: name, Token: token, Began: began, Ended: ended}
	}
	exclusive := func(name string, token uint64, began, ended int64) holdorder.Hold {
		h := shared(name, token, began, ended)
		h.Exclusive = true
		return h
	}
	estimated := shared("a", 1, 90, 90)
	estimated.BeganEstimated = true
	for name, want := range map[string][]holdorder.Hold{
		"nested readers":       {shared("a", 2, 10, 20), shared("a", 1, 0, 30)},
		"nested locks":         {exclusive("b", 2, 10, 20), exclusive("a", 1, 0, 30)},
		"small skew":           {exclusive("b", 2, 8, 9), exclusive("a", 1, 10, 90)},
		"estimated start":      {shared("a", 2, 10, 20), estimated},
		"no token":             {exclusive("a", 2, 10, 20), shared("a", 0, 90, 91)},
		"step during a writer": {exclusive("a", 1, 0, 90), shared("a", 2, 10, 20)},
		"step during a reader": {shared("a", 1, 0, 90), exclusive("a", 2, 10, 20)},
		"clock ahead":          {shared("a", 1, 0, 1), shared("b", 2, 92, 93), shared("c", 3, 4, 5)},
		"clock behind":         {shared("a", 1, 0, 1), shared("b", 2, -88, -87), shared("c", 3, 4, 5)},
	} {
		got := slices.Clone(want)
		slices.Reverse(got)
		holdorder.Sort(got, func(h *holdorder.Hold) holdorder.Hold { return *h })
		if !slices.Equal(got, want) {
			t.Errorf("%s: Sort returned %v, want %v", name, got, want)
		}
		for i, b := range want[1:] {
			if a := want[i]; holdorder.Compare(a, b) >= 0 || holdorder.Compare(b, a) <= 0 {
				t.Errorf("%s: Compare does not put %v before %v", name, a, b)
			}
		}
	}
}
