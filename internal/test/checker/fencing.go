package checker

import (
	"cmp"
	"fmt"
	"slices"
)

// checkFencing checks that, at each resource, the tokens of accepted writes never decrease and no
// increment is lost. Lost increments at unfenced resources are only counted.
func checkFencing(operations []Operation, unfenced []string, r *report) {
	accepted := map[string][]*Operation{}
	for i := range operations {
		if o := &operations[i]; o.Kind == Write && o.Outcome == OK {
			accepted[o.Keys[0]] = append(accepted[o.Keys[0]], o)
		}
	}
	for _, key := range sortedKeys(accepted) {
		writes := accepted[key]
		slices.SortFunc(writes, func(a, b *Operation) int { return cmp.Compare(a.WriteSeq, b.WriteSeq) })
		// Start with a synthetic write that set the counter to 0.
		prev := &Operation{Kind: Write, Keys: []string{key}, Previous: ^uint64(0), Outcome: OK}
		for _, o := range writes {
			checkWritePair(prev, o, slices.Contains(unfenced, key), r)
			prev = o
		}
	}
}

// checkWritePair checks two successive recorded writes to a resource. The resource may have
// accepted other writes in between, whose outcome their writers did not record.
func checkWritePair(first, second *Operation, unfenced bool, r *report) {
	missing := second.WriteSeq - first.WriteSeq - 1
	switch {
	case second.WriteSeq == first.WriteSeq:
		r.add(
			"fencing",
			fmt.Sprintf("two writes have sequence number %d at resource %s", first.WriteSeq, first.Keys[0]),
			first,
			second,
		)
	case second.Previous != first.Previous+1+missing && unfenced:
		r.LostUpdates++
	case second.Previous != first.Previous+1+missing:
		r.add("fencing", fmt.Sprintf("lost update at resource %s", first.Keys[0]), first, second)
	}
	if !unfenced && second.Token < first.Token {
		r.add("fencing", fmt.Sprintf("resource %s accepted a token after a higher one", first.Keys[0]), first, second)
	}
	if second.Return < first.Call {
		r.add("fencing", fmt.Sprintf("resource %s applied two writes in the opposite of their real-time order",
			first.Keys[0]), first, second)
	}
}
