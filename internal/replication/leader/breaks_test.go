package leader_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// TestBrokenHoldEnds checks that a broken hold ends once both the grace period and the TTL have
// passed, and that a new leader restarts the TTL.
func TestBrokenHoldEnds(t *testing.T) {
	for name, c := range map[string]struct {
		grace, want time.Duration
		electionAt  time.Duration // time of a leader change; 0 means none
	}{
		"short grace":   {time.Second, ttl, 0},
		"long grace":    {3 * ttl, 3 * ttl, 0},
		"leader change": {time.Second, ttl + ttl/2, ttl / 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newFakeNode(t)
				n.becomeLeader(1)
				for version := uint64(2); version <= locktable.MaxVersion; version++ {
					if err := n.leader.Upgrade(t.Context(), 1, version); err != nil {
						t.Fatal(err)
					}
				}
				ref := n.open(1, 0)
				res, err := propose(n.leader, locktable.Encode(&locktable.Acquire{
					Session: ref, Seq: 1, Names: []string{"a"}, Mode: locktable.Exclusive,
				}))
				if err != nil {
					t.Fatal(err)
				}
				token := res.Outcome.Reply.Token
				start := n.elapsed()
				if _, err := propose(n.leader,
					locktable.Encode(&locktable.Break{Name: "a", Token: token, Grace: c.grace})); err != nil {
					t.Fatal(err)
				}
				keepAliveNumber := uint64(0)
				for n.holds("a", token) && n.elapsed() < start+10*ttl {
					if c.electionAt > 0 && n.elapsed() >= start+c.electionAt {
						c.electionAt = 0
						n.depose(2)
						n.becomeLeader(3)
					}
					keepAliveNumber++
					n.leader.KeepAlive([]session.KeepAlive{{Life: ref, Number: keepAliveNumber}})
					time.Sleep(100 * time.Millisecond)
				}
				if elapsed := n.elapsed() - start; elapsed < c.want || elapsed > c.want+time.Second {
					t.Errorf("the hold ended after %v, want about %v", elapsed, c.want)
				}
			})
		})
	}
}

func (n *fakeNode) holds(name string, token uint64) bool {
	n.tableMu.RLock()
	defer n.tableMu.RUnlock()
	return n.table.CheckToken(name, token).Validity == locktable.Valid
}

// TestEndBrokenProposalsAreLimited checks that a leader with thousands of broken holds limits the
// number of EndBroken commands in flight.
func TestEndBrokenProposalsAreLimited(t *testing.T) {
	const holds, maxInFlight = 2000, 64
	table, index := locktable.NewTable(), uint64(0)
	apply := func(cmd locktable.Command) locktable.Applied {
		t.Helper()
		index++
		applied, err := table.Apply(index, 1, locktable.Encode(cmd))
		if err != nil {
			t.Fatal(err)
		}
		return applied
	}
	apply(&locktable.Upgrade{Term: 1, Version: locktable.MaxVersion})
	ref := apply(&locktable.Open{ID: session.ID{1}, TTL: ttl}).Effects[0].Session
	for i := range uint64(holds) {
		name := fmt.Sprint(i)
		token := apply(&locktable.Acquire{
			Session: ref,
			Seq:     i + 1,
			Acked:   i,
			Names:   []string{name},
			Mode:    locktable.Exclusive,
		}).Reply.Token
		apply(&locktable.Break{Name: name, Token: token})
	}
	core := leader.NewCore(1, 0)
	var inFlight []*locktable.EndBroken
	ended := 0
	for now := time.Duration(0); now < 10*ttl && ended < holds; now += 50 * time.Millisecond {
		inFlight = append(inFlight, core.Decide(now, raft.Position{Term: 1, Index: raft.Index(index)}, table).Broken...)
		if len(inFlight) > maxInFlight {
			t.Fatalf("got %d EndBroken commands in flight, want at most 64", len(inFlight))
		}
		for _, end := range inFlight[len(inFlight)/2:] {
			if apply(end).Reply.Code == locktable.OK {
				ended++
			}
			core.EndBrokenDone(now, end.Token)
		}
		inFlight = inFlight[:len(inFlight)/2]
	}
	if ended != holds {
		t.Errorf("ended %d holds, want %d", ended, holds)
	}
}
