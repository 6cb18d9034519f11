package raft

import (
	"testing"

	"pgregory.net/rapid"
)

// genVoterSets generates two voter sets that may overlap. The second may be empty.
func genVoterSets(t *rapid.T) (voters, outgoing []Peer) {
	genSet := func(name string, minSize int) []Peer {
		nodes := rapid.SliceOfNDistinct(rapid.Uint64Range(1, 9), minSize, 7, rapid.ID[uint64]).Draw(t, name)
		var peers []Peer
		for _, n := range nodes {
			peers = append(peers, Peer{ID: PeerID{Node: NodeID(n)}})
		}
		return peers
	}
	return genSet("voters", 1), genSet("outgoing", 0)
}

// naiveQuorum is a direct implementation of the paper's definition: more than half of each nonempty
// set.
func naiveQuorum(voters, outgoing []Peer, agrees func(PeerID) bool) bool {
	for _, list := range [][]Peer{voters, outgoing} {
		var votesFor, votesAgainst int
		for _, p := range list {
			if agrees(p.ID) {
				votesFor++
			} else {
				votesAgainst++
			}
		}
		if len(list) > 0 && votesFor <= votesAgainst {
			return false
		}
	}
	return true
}

func TestQuorumAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		voters, outgoing := genVoterSets(t)
		votes := rapid.SliceOfN(rapid.Bool(), 10, 10).Draw(t, "votes")
		agrees := func(id PeerID) bool { return votes[id.Node] }
		config := Config{Voters: voters, Outgoing: outgoing}
		if got, want := config.HasQuorum(agrees), naiveQuorum(voters, outgoing, agrees); got != want {
			t.Fatalf("HasQuorum = %v, want %v", got, want)
		}
	})
}

// TestQuorumsOverlap checks the property that makes elections and commits safe. A quorum of a
// configuration always intersects another quorum of it, or of a joint configuration that includes
// it.
func TestQuorumsOverlap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		voters, outgoing := genVoterSets(t)
		a := rapid.SliceOfN(rapid.Bool(), 10, 10).Draw(t, "a")
		b := rapid.SliceOfN(rapid.Bool(), 10, 10).Draw(t, "b")
		memberOf := func(set []bool) func(PeerID) bool { return func(id PeerID) bool { return set[id.Node] } }
		old := Config{Voters: voters}
		joint := Config{Voters: voters, Outgoing: outgoing}
		if !old.HasQuorum(memberOf(a)) || !joint.HasQuorum(memberOf(b)) {
			return
		}
		for _, p := range voters {
			if a[p.ID.Node] && b[p.ID.Node] {
				return
			}
		}
		t.Fatal("two quorums have no voter in common")
	})
}

// TestQuorumValueAgainstModel compares quorumValue with a brute-force search.
func TestQuorumValueAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		voters, outgoing := genVoterSets(t)
		values := rapid.SliceOfN(rapid.Uint64Range(0, 6), 10, 10).Draw(t, "values")
		var list []*progress
		for n := range uint64(10) {
			list = append(list, &progress{id: PeerID{Node: NodeID(n)}, match: Index(values[n])})
		}
		got := quorumValue(selectProgress(list, voters), selectProgress(list, outgoing),
			func(p *progress) Index { return p.match })
		var want Index
		for v := Index(1); v <= 6; v++ {
			if naiveQuorum(voters, outgoing, func(id PeerID) bool { return Index(values[id.Node]) >= v }) {
				want = v
			}
		}
		if got != want {
			t.Fatalf("quorumValue = %d, want %d", got, want)
		}
	})
}

func TestEmptyConfigHasNoQuorum(t *testing.T) {
	if (Config{}).HasQuorum(func(PeerID) bool { return true }) {
		t.Error("HasQuorum = true for an empty configuration")
	}
}
