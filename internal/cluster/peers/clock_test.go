package peers_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

// Each letter is a node, in the order of the responses. Its clock is correct (c), slow (s) or fast
// (f), or the node is down (d) or hangs (h).
func TestMinorityOfClocksCannotMoveTheMedian(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	walls := map[string]time.Time{"c": now, "s": now.Add(-time.Hour), "f": now.AddDate(40, 0, 0)}
	for _, test := range []struct {
		voters, others string
		low, high      string // empty for an error
		waits          bool   // whether the result depends on a timeout
	}{
		{"c", "", "c", "c", false},
		{"scc", "", "c", "c", false},
		{"csc", "", "c", "c", false},
		{"fcc", "", "c", "c", false},
		{"s", "cc", "c", "c", false},
		{"f", "cc", "c", "c", false},
		{"c", "fc", "c", "c", false},
		{"ffccc", "", "c", "c", false},
		{"ssccc", "", "c", "c", false},
		{"cch", "h", "c", "c", false},
		{"cdf", "", "c", "f", false},
		{"fch", "", "c", "f", true},
		{"fdd", "cc", "", "", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var nodes []raft.Peer
			for _, letter := range test.voters + test.others {
				id := raft.PeerID{Incarnation: uint64(len(nodes))}
				nodes = append(nodes, raft.Peer{ID: id, Address: string(letter)})
			}
			info := func(ctx context.Context, p raft.Peer) *peers.NodeInfo {
				delay := time.Duration(p.ID.Incarnation) * time.Millisecond
				if p.Address == "h" {
					delay = time.Hour
				}
				select {
				case <-time.After(delay):
					if wall, ok := walls[p.Address]; ok {
						return &peers.NodeInfo{Wall: wall}
					}
				case <-ctx.Done():
				}
				return nil
			}
			start := time.Now()
			got, err := peers.MedianClock(t.Context(), nodes[:len(test.voters)], nodes[len(test.voters):], info)
			want := peers.Median{Low: walls[test.low], High: walls[test.high]}
			if got != want || (err != nil) != (test.low == "") || (time.Since(start) >= time.Second) != test.waits {
				t.Errorf("%+v: got %v, %v after %v of simulated time", test, got, err, time.Since(start))
			}
			if err := got.CheckTie(); (err != nil) != (test.low != test.high) {
				t.Errorf("%+v: CheckTie returned %v", test, err)
			}
		})
	}
}

func TestOtherNodesIncludeJoiningMembersOnce(t *testing.T) {
	var members []membership.Member
	var nodes []raft.Peer
	for i, name := range []string{"voter", "learner", "joining", "empty", "foreign", "removed"} {
		m := membership.Member{Status: membership.Alive}
		m.Peer.Incarnation = uint64(i)
		m.Raft, m.Joining = name, name != "removed"
		m.Cluster = map[string]membership.ClusterID{"joining": {1}, "removed": {1}, "foreign": {2}}[name]
		members = append(members, m)
		nodes = append(nodes, raft.Peer{ID: peers.RaftID(m.Peer), Address: name})
	}
	if got := peers.OtherNodes([16]byte{1}, nodes[:1], nodes[1:2], members); !slices.Equal(got, nodes[1:4]) {
		t.Errorf("got %v, want %v", got, nodes[1:4])
	}
}
