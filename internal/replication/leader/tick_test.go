package leader_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// newLease returns a request for a lease on name, with the sequence number as its ID.
func newLease(ref session.Ref, seq uint64, name string, ttl time.Duration) *locktable.Acquire {
	return &locktable.Acquire{
		Session: ref, Seq: seq, Acked: seq - 1, Names: []string{name},
		Mode: locktable.Exclusive, LeaseID: session.ID{byte(seq)}, LeaseTTL: ttl,
	}
}

// mustPropose proposes cmd through the Leader and returns the reply, which must have the code want.
func (n *fakeNode) mustPropose(cmd locktable.Command, want locktable.Code) locktable.Reply {
	n.t.Helper()
	res, err := propose(n.leader, locktable.Encode(cmd))
	if err != nil || res.Outcome.Reply.Code != want {
		n.t.Fatalf("propose %T: got %+v, %v; want %v", cmd, res.Outcome, err, want)
	}
	return res.Outcome.Reply
}

// A deadline may be earlier than the next iteration that the loop has planned. It must still fire
// on time, and with a single tick.
func TestNearDeadlineFiresOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t)
		node.becomeLeader(1)
		node.mustPropose(&locktable.Upgrade{Term: 1, Version: locktable.VersionKeys}, locktable.OK)
		ref := node.open(1, 0)
		isHeld := func() (held bool) {
			synctest.Wait()
			node.View(func(table *locktable.Table) { _, held = table.Lock("job", 1) })
			return held
		}
		const rounds, delay = 20, 5 * time.Millisecond
		before := get(node, func() int { return len(node.proposals) })
		for i := range uint64(rounds) {
			time.Sleep(time.Duration(i) * time.Millisecond) // cover every phase of the loop
			lease := newLease(ref, i+1, "job", time.Hour)
			token := node.mustPropose(lease, locktable.Granted).Token
			node.mustPropose(&locktable.ReleaseLease{Name: "job", ID: lease.LeaseID, Token: token, After: delay},
				locktable.OK)
			if time.Sleep(delay - 1); !isHeld() {
				t.Fatalf("round %d: lock is free before its deadline", i)
			}
			if time.Sleep(time.Millisecond); isHeld() {
				t.Fatalf("round %d: lock is still held 1ms after its deadline", i)
			}
		}
		time.Sleep(3 * time.Second)
		if ticks := get(node, func() int { return len(node.proposals) }) - before - 2*rounds; ticks != rounds {
			t.Errorf("got %d ticks for %d deadlines", ticks, rounds)
		}
	})
}

func TestKeyWithoutExpiryCausesNoTicks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t)
		node.becomeLeader(1)
		node.mustPropose(&locktable.Upgrade{Term: 1, Version: locktable.VersionKeys}, locktable.OK)
		request := locktable.Request{Session: node.open(1, 0), Seq: 1}
		node.mustPropose(&locktable.UpdateKeys{Request: request, Keys: []locktable.KeyUpdate{
			{Name: "unlimited", Action: locktable.KeyPut, TTL: locktable.Forever},
			{Name: "short", Action: locktable.KeyPut, TTL: 5 * time.Millisecond},
		}}, locktable.OK)
		start, before := node.elapsed(), get(node, func() int { return len(node.proposals) })
		time.Sleep(ttl / 2)
		ticks := get(node, func() []time.Duration { return node.proposedAt[before:] })
		if len(ticks) != 1 || ticks[0] != start+5*time.Millisecond {
			t.Errorf("got ticks at %v, want one at %v for the short key", ticks, start+5*time.Millisecond)
		}
	})
}

// An iteration can run after a tick was applied but before its proposer has called TickDone. A
// deadline that is due in that iteration must get its tick immediately after TickDone.
func TestDeadlineDuringTickIsNotDelayed(t *testing.T) {
	table, core := locktable.NewTable(), leader.NewCore(1, 0)
	var now time.Duration
	position := raft.Position{Term: 1}
	apply := func(cmd locktable.Command) locktable.Reply {
		data := locktable.Encode(cmd)
		locktable.SetStamp(data, core.Stamp(now))
		position.Index++
		applied, err := table.Apply(uint64(position.Index), 1, data)
		if err != nil {
			t.Fatal(err)
		}
		return applied.Reply
	}
	ref := session.Ref{ID: session.ID{1}}
	ref.Index = apply(&locktable.Open{ID: ref.ID, TTL: ttl}).Index
	apply(newLease(ref, 1, "a", time.Second))
	apply(newLease(ref, 2, "b", time.Second+time.Millisecond))
	for ; now <= time.Second; now += session.MaxLoopInterval {
		if core.Decide(now, position, table).Tick {
			apply(&locktable.Tick{Term: 1})
			if now < time.Second {
				core.TickDone()
			}
		}
	}
	if core.Decide(now, position, table).Tick {
		t.Fatal("got a second tick while the first is in flight")
	}
	if core.TickDone(); !core.Decide(now, position, table).Tick {
		t.Error("got no tick for a deadline that is due")
	}
}
