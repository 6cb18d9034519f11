package lockhistory

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// A grant identifies a current hold of one lock.
type grant struct {
	name  string
	token uint64
	since time.Duration // cluster time
}

// newestGrants selects the grants with the highest tokens.
type newestGrants struct {
	limit   int
	grants  []grant
	omitted grant // newest grant that trim has removed; zero if there is none
}

func (n *newestGrants) add(g grant) {
	if g.token >= n.omitted.token {
		n.grants = append(n.grants, g)
	}
}

// trim removes the oldest grants that exceed the limit.
func (n *newestGrants) trim() {
	excess := len(n.grants) - n.limit
	if excess <= 0 {
		return
	}
	slices.SortFunc(n.grants, func(a, b grant) int {
		if a.token == b.token {
			return strings.Compare(a.name, b.name)
		}
		return cmp.Compare(a.token, b.token)
	})
	n.omitted = n.grants[excess-1]
	n.grants = slices.Delete(n.grants, 0, excess)
}

// names returns the distinct lock names of the grants.
func (n *newestGrants) names() []string {
	names := make([]string, len(n.grants))
	for i, g := range n.grants {
		names[i] = g.name
	}
	slices.Sort(names)
	return slices.Compact(names)
}
