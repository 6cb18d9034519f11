package adminclient

import (
	"slices"
	"testing"

	client "github.com/lockd/lockd/client/go"
)

func TestPrimary(t *testing.T) {
	withLeader := func(endpoint, cluster string) Probe {
		return Probe{Endpoint: endpoint, Status: client.Status{Cluster: cluster, Leader: 1}}
	}
	leaderless := Probe{Endpoint: "old", Status: client.Status{Cluster: "cc"}}
	failed := Probe{Endpoint: "down", err: client.ErrUnavailable}
	for _, test := range []struct {
		name        string
		probes      ProbeList
		want        []string
		unambiguous bool
	}{
		{"no response", ProbeList{failed}, nil, true},
		{"one cluster", ProbeList{withLeader("n1", "aa"), failed, withLeader("n2", "aa")}, []string{"n1", "n2"}, true},
		{"one leader", ProbeList{leaderless, withLeader("n1", "aa")}, []string{"n1"}, true},
		{"two leaders", ProbeList{withLeader("n1", "aa"), withLeader("n2", "bb")}, []string{"n1"}, false},
	} {
		group, unambiguous := test.probes.Primary()
		if got := group.Endpoints(); !slices.Equal(got, test.want) || unambiguous != test.unambiguous {
			t.Errorf("%s: Primary() = %v, %t; want %v, %t", test.name, got, unambiguous, test.want, test.unambiguous)
		}
	}
}
