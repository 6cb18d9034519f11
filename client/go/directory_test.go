package client

import (
	"slices"
	"testing"

	"github.com/lockd/lockd/internal/protocol/wire"
)

func TestLeaderlessNodeListKeepsKnownAddresses(t *testing.T) {
	d := newDirectory(&Config{Endpoints: []string{"seed"}}, nil, nil, nil, nil)
	for _, step := range []struct {
		node   wire.Node
		leader uint64
		want   []string
	}{
		{wire.Node{ID: 1, Address: "live"}, 1, []string{"live", "seed"}},
		{wire.Node{ID: 2, Address: "old"}, 0, []string{"live", "old", "seed"}},
		{wire.Node{ID: 3, Address: "new"}, 3, []string{"new", "seed"}},
	} {
		d.setNodes([]wire.Node{step.node}, step.leader)
		if got := slices.Sorted(slices.Values(d.rankedAddresses(0))); !slices.Equal(got, step.want) {
			t.Errorf("after %s: addresses = %v, want %v", step.node.Address, got, step.want)
		}
	}
}
