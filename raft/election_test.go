package raft_test

import (
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
)

// allInitialStates returns every node state with at most two entries after the base and a term of
// at most 4.
func allInitialStates() (all []initialState) {
	const firstTerm, lastTerm = 2, 4
	logs := [][]raft.Term{nil}
	for a := raft.Term(firstTerm); a <= lastTerm; a++ {
		logs = append(logs, []raft.Term{a})
		for b := a; b <= lastTerm; b++ {
			logs = append(logs, []raft.Term{a, b})
		}
	}
	for _, log := range logs {
		minTerm := raft.Term(1)
		if len(log) > 0 {
			minTerm = log[len(log)-1]
		}
		for term := minTerm; term <= lastTerm; term++ {
			all = append(all, initialState{raft.HardState{Term: term}, log})
		}
	}
	return all
}

// logsCompatible reports whether the logs of a and b satisfy the Log Matching Property.
func logsCompatible(a, b initialState) bool {
	return len(a.terms) < 2 || len(b.terms) < 2 || a.terms[1] != b.terms[1] || a.terms[0] == b.terms[0]
}

// termsElectable reports whether every term in the logs could have had a leader, which requires
// that a majority has reached that term.
func termsElectable(states []initialState) bool {
	for _, s := range states {
		for _, term := range s.terms {
			votersAtTerm := 0
			for _, voter := range states {
				if voter.hard.Term >= term {
					votersAtTerm++
				}
			}
			if votersAtTerm <= len(states)/2 {
				return false
			}
		}
	}
	return true
}

// TestElectionFromEveryState starts clusters of three and five nodes with every combination of
// short logs and low terms. For example, one node may have a low term and a long log while another
// has a high term and a short log. Each cluster must converge on one leader and one log within a
// few elections. That is possible only if a node adopts the term in a rejection of its PreVote.
func TestElectionFromEveryState(t *testing.T) {
	states := allInitialStates()
	for _, c := range []struct {
		name         string
		nodes        int
		permutations int // number of ways to assign the states to the nodes
	}{{"three", 3, 6}, {"five", 5, 1}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			count, maxElections := 0, 0
			forEachCombination(states, c.nodes, func(number int, chosen []initialState) {
				if tier.Short() && number%20 != 0 {
					return
				}
				for perm := range c.permutations {
					count++
					maxElections = max(maxElections, countElections(t, permute(chosen, number+perm)))
				}
			})
			if count < 300 {
				t.Errorf("tested %d clusters, want at least 300", count)
			}
			t.Logf("tested %d clusters; the slowest needed %d elections", count, maxElections)
		})
	}
}

// permute returns a rotation or reflection of chosen that depends on number.
func permute(chosen []initialState, number int) []initialState {
	list := slices.Clone(chosen)
	if number%2 == 1 {
		slices.Reverse(list)
	}
	shift := number / 2 % len(list)
	return slices.Concat(list[shift:], list[:shift])
}

// forEachCombination calls visit with every multiset of n states that could occur in one cluster,
// and with the sequence number of that multiset.
func forEachCombination(states []initialState, n int, visit func(number int, chosen []initialState)) {
	number := 0
	chosen := make([]initialState, 0, n)
	var extend func(from int)
	extend = func(from int) {
		if len(chosen) == n {
			if termsElectable(chosen) {
				visit(number, chosen)
				number++
			}
			return
		}
		for i := from; i < len(states); i++ {
			if slices.ContainsFunc(chosen, func(s initialState) bool { return !logsCompatible(s, states[i]) }) {
				continue
			}
			chosen = append(chosen, states[i])
			extend(i)
			chosen = chosen[:len(chosen)-1]
		}
	}
	extend(0)
}

// countElections runs a cluster until it has a stable leader and returns the number of campaigns.
func countElections(t *testing.T, states []initialState) int {
	t.Helper()
	const maxCampaigns = 12
	g := newGroup(t, states...)
	if !g.run(15*time.Second, func() bool { return g.campaigns > maxCampaigns || g.stableLeader() != nil }) ||
		g.campaigns > maxCampaigns {
		t.Fatalf("initial states %v: no stable leader after %v and %d elections", states, g.now, g.campaigns)
	}
	return g.campaigns
}

// campaignIntervals returns the intervals between the first n campaigns of an isolated node.
func campaignIntervals(t *testing.T, seed uint64, n int) (intervals []time.Duration) {
	t.Helper()
	base := raft.SnapshotMeta{
		Index: 1, Term: 1,
		Config: raft.Config{Index: 1, Voters: makePeers(3)},
	}
	core, err := raft.NewCore(0, raft.Options{ID: raft.PeerID{Node: 1}, Seed: seed}, raft.State{
		Hard: raft.HardState{Term: 1}, Base: base, Last: 1,
	}, base)
	if err != nil {
		t.Fatal(err)
	}
	var now, prev time.Duration
	for len(intervals) < n {
		now = core.Deadline()
		core.Wake(now)
		if len(core.Output().Send) > 0 {
			intervals = append(intervals, now-prev)
			prev = now
		}
	}
	return intervals
}

// TestTimeoutsAreRandomized checks that election timeouts differ between campaigns and between
// nodes, stay in range, and are reproducible from the seed (Raft, section 5.2).
func TestTimeoutsAreRandomized(t *testing.T) {
	a, sameSeed, b := campaignIntervals(t, 1, 20), campaignIntervals(t, 1, 20), campaignIntervals(t, 2, 20)
	if !slices.Equal(a, sameSeed) {
		t.Errorf("the same seed produced different timeouts:\n%v\n%v", a, sameSeed)
	}
	for i := range a {
		if slices.Contains(a[:i], a[i]) || slices.Contains(b, a[i]) {
			t.Errorf("timeout %d (%v) is not unique", i, a[i])
		}
		if lo, hi := 240*time.Millisecond, 2*time.Second; a[i] < lo || a[i] > hi {
			t.Errorf("timeout %d = %v, want between %v and %v", i, a[i], lo, hi)
		}
	}
}
