package leader_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

const ttl = 10 * time.Second

// An entry from an earlier term can still end a session, so a new leader must not respond before it
// has applied the first entry of its own term.
func TestNewLeaderServesNothingBeforeItsFirstEntryIsApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t)
		node.becomeLeader(1)
		ref := node.open(1, 0)
		node.elect(2)
		node.leader.KeepAlive([]session.KeepAlive{{Life: ref, Number: 1}})
		proposed := make(chan error, 1)
		go func() {
			_, err := propose(node.leader, locktable.Encode(&locktable.Close{Session: session.Ref{Index: 99}}))
			proposed <- err
		}()
		// Apply an entry from the previous term.
		node.apply(1, locktable.Encode(&locktable.Close{Session: session.Ref{Index: 98}}))
		time.Sleep(time.Second)
		if got := get(node, func() int { return len(node.responses) }); got != 0 {
			t.Errorf("got %d keepalive responses before the first entry was applied, want 0", got)
		}
		if len(proposed) > 0 {
			t.Fatalf("command completed before the first entry was applied: %v", <-proposed)
		}
		if clock, ok := node.leader.Clock(); ok {
			t.Errorf("Clock() = %v, true before the first entry was applied, want false", clock)
		}
		node.apply(2, nil)
		time.Sleep(100 * time.Millisecond)
		if err := <-proposed; err != nil {
			t.Errorf("queued command failed: %v", err)
		}
		responses := get(node, func() []session.Response { return node.responses })
		if len(responses) != 1 || responses[0].Verdict != session.Renewed || responses[0].Number != 1 {
			t.Errorf("responses to the queued keepalive = %+v, want one Renewed", responses)
		}
	})
}

func TestRoundConfirmedByAnotherLeaderIsIgnored(t *testing.T) {
	for name, state := range map[string]struct {
		role raft.Role
		term raft.Term
	}{
		"deposed":                {raft.Follower, 1},
		"leader of a later term": {raft.Leader, 3},
		"candidate":              {raft.PreCandidate, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node := newFakeNode(t)
				node.becomeLeader(1)
				ref := node.open(1, 0)
				// Change the Raft state without notifying the Leader.
				node.set(func() { node.role, node.term = state.role, state.term })
				node.leader.KeepAlive([]session.KeepAlive{{Life: ref, Number: 1}})
				time.Sleep(2 * ttl)
				if responses := get(node, func() []session.Response { return node.responses }); len(responses) > 0 {
					t.Errorf("got responses %+v from another leader's round, want none", responses)
				}
				if lists, _ := node.expireProposals(); len(lists) > 0 {
					t.Errorf("expired %v based on another leader's round, want none", lists)
				}
			})
		})
	}
}

func TestExpireIsRetriedUntilApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t)
		node.becomeLeader(1)
		ref := node.open(1, 0)
		node.set(func() { node.proposeErr = raft.ErrTransferring })
		time.Sleep(ttl + 2*time.Second)
		node.leader.KeepAlive([]session.KeepAlive{{Life: ref, Number: 7}})
		time.Sleep(time.Second)
		lists, _ := node.expireProposals()
		if len(lists) < 3 {
			t.Errorf("Expire was proposed %d times during 3s of rejections, want at least 3", len(lists))
		}
		responses := get(node, func() []session.Response { return node.responses })
		if len(responses) != 1 || responses[0].Verdict != session.NotRenewed {
			t.Errorf("responses to a keepalive after the first Expire = %+v, want one NotRenewed", responses)
		}
		node.set(func() { node.proposeErr = nil })
		time.Sleep(time.Second)
		if node.isAlive(ref) {
			t.Error("session is still alive after proposals are accepted again")
		}
		_, proposals := node.expireProposals()
		for _, p := range proposals {
			if p.Term != 1 || !p.Own {
				t.Errorf("Expire proposal = %+v, want Term 1 and Own set", p)
			}
		}
	})
}

// Time during which the loop is stalled must not count toward the TTL, whatever causes the stall.
func TestLoopStallDoesNotCountTowardTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t)
		node.becomeLeader(1)
		ref := node.open(1, 0)
		const stall = 30 * time.Second
		node.set(func() { node.viewDelay = stall })
		time.Sleep(session.MaxLoopInterval + time.Millisecond) // let the next iteration start
		node.set(func() { node.viewDelay = 0 })
		ended := node.waitForEnd(ref, stall+2*ttl)
		if earliest := stall + ttl; ended < earliest {
			t.Errorf("the session ended after %v, want at least %v because the loop stalled for %v", ended, earliest,
				stall)
		}
		if latest := stall + ttl + time.Second; ended > latest {
			t.Errorf("the session ended after %v, want at most %v", ended, latest)
		}
	})
}

// A keepalive carries its age, as measured by the node that forwarded it. The leader must ignore
// that age, because the forwarding node's clock may have jumped.
func TestTTLStartsWhenKeepAliveIsReceived(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t)
		node.becomeLeader(1)
		ref := node.open(1, 0)
		time.Sleep(5 * time.Second)
		// The deadline is extended on receipt, not when the round completes.
		node.set(func() { node.readDelay = 3 * time.Second })
		node.leader.KeepAlive([]session.KeepAlive{{Life: ref, Number: 1, Age: session.MaxTTL}})
		due := node.elapsed() + ttl
		if at := node.waitForEnd(ref, 3*ttl); at < due || at > due+3*time.Second+time.Second {
			t.Errorf("the session ended after %v, want %v plus at most one 3s round", at, due)
		}
	})
}

// A decision made in one term must not enter the log in another, even if the same node is the
// leader of both.
func TestProposalFromStaleTermIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t)
		node.becomeLeader(1)
		ref := node.open(1, 0)
		// Raft reelects the node in term 3, but the Leader is not notified and stays in term 1.
		node.set(func() { node.role, node.term = raft.Leader, 3 })
		time.Sleep(ttl + 2*time.Second)
		if !node.isAlive(ref) {
			t.Fatal("the Keeper of term 1 ended a session in term 3")
		}
		_, err := propose(node.leader, locktable.Encode(&locktable.Close{Session: ref}))
		if notLeader := new(raft.NotLeaderError); !errors.As(err, &notLeader) {
			t.Errorf("a command stamped in term 1 got %v in term 3, want a NotLeaderError", err)
		}
		node.becomeLeader(3)
		start := node.elapsed()
		if at := node.waitForEnd(ref, start+2*ttl); at < start+ttl {
			t.Errorf("the session ended %v after the new leader started, want its full TTL", at-start)
		}
	})
}

func TestDeposedLeaderIsInactive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t)
		node.becomeLeader(1)
		ref := node.open(1, 0)
		node.depose(2)
		node.leader.KeepAlive([]session.KeepAlive{{Life: ref, Number: 1}})
		node.leader.Disconnected(0, []session.Ref{ref})
		before := get(node, func() int { return len(node.proposals) })
		time.Sleep(3 * ttl)
		if got := get(node, func() int { return len(node.proposals) }); got != before {
			t.Errorf("follower proposed %d commands, want 0", got-before)
		}
		if responses := get(node, func() []session.Response { return node.responses }); len(responses) > 0 {
			t.Errorf("follower sent responses %+v, want none", responses)
		}
		var notLeader *raft.NotLeaderError
		if _, err := propose(node.leader, locktable.Encode(&locktable.Close{Session: ref})); !errors.As(err,
			&notLeader) {
			t.Errorf("Propose on a follower: %v, want a NotLeaderError", err)
		}
		if _, ok := node.leader.Clock(); ok {
			t.Error("Clock() on a follower returned true, want false")
		}
	})
}

func TestMassExpiryIsBatchedWithoutDuplicates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t)
		node.becomeLeader(1)
		const sessions = 3*locktable.MaxExpireSessions + 1
		for i := range uint64(sessions) {
			node.open(i+1, 0)
		}
		time.Sleep(ttl + 2*time.Second)
		lists, _ := node.expireProposals()
		seen := make(map[session.Ref]bool)
		for _, refs := range lists {
			if len(refs) > locktable.MaxExpireSessions {
				t.Errorf("Expire command has %d sessions, want at most %d", len(refs), locktable.MaxExpireSessions)
			}
			for _, ref := range refs {
				if seen[ref] {
					t.Errorf("%v was expired twice", ref)
				}
				seen[ref] = true
			}
		}
		if len(seen) != sessions {
			t.Errorf("%d sessions were expired, want %d", len(seen), sessions)
		}
	})
}

// TestAbandonedWaiterEndsEarly checks that a disconnected session that only waits for a lock ends
// long before its TTL, so that it does not block the queue. Sessions that reconnect in time or hold
// a lock must survive.
func TestAbandonedWaiterEndsEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t)
		node.becomeLeader(1)
		if err := node.leader.Upgrade(t.Context(), 1, locktable.MaxVersion); err != nil {
			t.Fatal(err)
		}
		acquire := func(ref session.Ref, seq uint64, name string, want locktable.Code) {
			t.Helper()
			res, err := propose(node.leader, locktable.Encode(&locktable.Acquire{
				Session: ref,
				Seq:     seq,
				Names:   []string{name},
				Mode:    locktable.Exclusive,
				Wait:    locktable.Forever,
			}))
			if err != nil || res.Outcome.Reply.Code != want {
				t.Fatalf("acquire %s: got unexpected result %+v, %v", name, res, err)
			}
		}
		holder, abandoned, reconnected, idle := node.open(1, 0), node.open(2, 0), node.open(3, 0), node.open(4, 0)
		acquire(holder, 1, "a", locktable.Granted)
		acquire(abandoned, 1, "a", locktable.Queued)
		acquire(reconnected, 1, "a", locktable.Queued)
		acquire(reconnected, 2, "b", locktable.Granted)
		acquire(holder, 2, "b", locktable.Queued)
		node.leader.Disconnected(0, []session.Ref{holder, abandoned, reconnected, idle})
		disconnectedAt := node.elapsed()
		time.Sleep(500 * time.Millisecond)
		node.leader.KeepAlive([]session.KeepAlive{{Life: reconnected, Number: 1}})
		at := node.waitForEnd(abandoned, ttl)
		if at < disconnectedAt+time.Second || at > disconnectedAt+1500*time.Millisecond {
			t.Errorf("the abandoned session ended %v after its disconnect, want 1s", at-disconnectedAt)
		}
		time.Sleep(time.Second)
		for name, ref := range map[string]session.Ref{
			"holds a lock": holder, "sent a keepalive": reconnected, "is not waiting": idle,
		} {
			if !node.isAlive(ref) {
				t.Errorf("the session that %s has ended, want it alive", name)
			}
		}
	})
}

func TestDisconnectedSessionEndsAfterGrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t)
		node.becomeLeader(1)
		disconnected, moved := node.open(1, 2*time.Second), node.open(2, 2*time.Second)
		time.Sleep(time.Second)
		node.leader.Disconnected(0, []session.Ref{disconnected, moved})
		disconnectedAt := node.elapsed()
		time.Sleep(time.Second)
		node.leader.KeepAlive([]session.KeepAlive{{Life: moved, Number: 1}}) // via another node
		at := node.waitForEnd(disconnected, ttl)
		if at < disconnectedAt+2*time.Second || at > disconnectedAt+3*time.Second {
			t.Errorf("the session ended %v after its disconnect, want 2s", at-disconnectedAt)
		}
		if !node.isAlive(moved) {
			t.Error("the session that reconnected within its grace period has ended, want it alive")
		}
	})
}

func TestKeepAlivesShareRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t)
		node.becomeLeader(1)
		ref := node.open(1, 0)
		before := get(node, func() int { return node.reads })
		const keepAlives = 1000
		for i := range uint64(keepAlives) {
			node.leader.KeepAlive([]session.KeepAlive{{Life: ref, Number: i + 1}})
			time.Sleep(time.Millisecond)
		}
		time.Sleep(time.Second)
		rounds := get(node, func() int { return node.reads }) - before
		if responses := get(node, func() int { return len(node.responses) }); responses != keepAlives {
			t.Errorf("got %d responses, want %d", responses, keepAlives)
		}
		if rounds > keepAlives/10+2 {
			t.Errorf("%d keepalives in one second used %d rounds, want one per 10 ms", keepAlives, rounds)
		}
	})
}

func TestKeepAliveAfterIdlePeriodStartsRoundImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t)
		node.becomeLeader(1)
		ref := node.open(1, 0)
		time.Sleep(50 * time.Millisecond)
		before := get(node, func() int { return node.reads })
		node.leader.KeepAlive([]session.KeepAlive{{Life: ref, Number: 1}})
		synctest.Wait() // no time passes
		if got := get(node, func() int { return node.reads }) - before; got != 1 {
			t.Errorf("got %d immediate rounds for a keepalive after an idle period, want 1", got)
		}
	})
}

// Without a quorum, rounds never complete. They must not accumulate.
func TestRoundsWithoutAQuorumAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t)
		node.becomeLeader(1)
		ref := node.open(1, 0)
		before := get(node, func() int { return node.reads })
		node.set(func() { node.blockReads = true })
		node.leader.KeepAlive([]session.KeepAlive{{Life: ref, Number: 1}})
		time.Sleep(time.Minute)
		if got := get(node, func() int { return node.reads }) - before; got > 8 {
			t.Errorf("got %d rounds in flight, want at most 8", got)
		}
		if !node.isAlive(ref) {
			t.Error("a session was expired without a quorum")
		}
	})
}

// If an entry leaves unfinished work, the leader must propose ticks back to back until the work is
// done.
func TestTicksCompleteUnfinishedWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t)
		node.becomeLeader(1)
		ref := node.open(1, 0)
		const holds = 5000
		for i := range uint64(holds) {
			name := string([]byte{'a' + byte(i%26), 'a' + byte(i/26%26), 'a' + byte(i/676)})
			_, err := propose(node.leader, locktable.Encode(&locktable.Acquire{
				Session: ref,
				Seq:     i + 1,
				Acked:   i,
				Names:   []string{name},
				Mode:    locktable.Exclusive,
			}))
			if err != nil {
				t.Fatal(err)
			}
		}
		if _, err := propose(node.leader, locktable.Encode(&locktable.Close{Session: ref})); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * session.MaxLoopInterval)
		var work session.Work
		node.View(func(table *locktable.Table) { work = table.Work() })
		if work.Left {
			t.Errorf("the holds of a closed session were not removed within two iterations of the loop")
		}
	})
}

func TestSlowLeaderTransfersLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t)
		node.becomeLeader(1)
		node.set(func() { node.viewDelay = 2 * session.StallThreshold })
		time.Sleep(20 * time.Second)
		if got := get(node, func() int { return node.transfers }); got == 0 {
			t.Error("a leader whose loop always stalls did not transfer leadership")
		}
	})
}

func TestResponsesCarryClusterTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t)
		node.becomeLeader(1)
		ref := node.open(1, 0)
		time.Sleep(3 * time.Second)
		node.leader.KeepAlive([]session.KeepAlive{{Life: ref, Number: 1}})
		time.Sleep(100 * time.Millisecond)
		clocks := get(node, func() []time.Duration { return node.clocks })
		if len(clocks) != 1 || clocks[0] < 3*time.Second || clocks[0] > node.elapsed() {
			t.Errorf("cluster times of the responses = %v, want one of about 3s", clocks)
		}
	})
}

func TestSuspendAdvancesOnlyTheUptime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t)
		node.becomeLeader(1)
		want, _ := node.leader.Now()
		want.Uptime += time.Hour
		node.suspended.Add(int64(time.Hour))
		if got, _ := node.leader.Now(); got != want {
			t.Errorf("Now() = %+v after a suspend, want %+v", got, want)
		}
	})
}

// A new leader queues commands until it has applied its first entry. If the term ends before then,
// the commands were never proposed, so their error must not wrap ErrUnknown.
func TestQueuedCommandIsRejectedWhenTermEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t)
		node.elect(1)
		errc := make(chan error, 1)
		go func() {
			_, err := propose(node.leader, locktable.Encode(&locktable.Close{Session: session.Ref{Index: 1}}))
			errc <- err
		}()
		synctest.Wait()
		if len(errc) > 0 {
			t.Fatalf("command completed before the first entry was applied: %v", <-errc)
		}
		node.depose(2)
		var notLeader *raft.NotLeaderError
		if err := <-errc; !errors.As(err, &notLeader) || errors.Is(err, raft.ErrUnknown) {
			t.Errorf("got %v, want a NotLeaderError that does not wrap ErrUnknown", err)
		}
		if got := get(node, func() int { return len(node.proposals) }); got != 0 {
			t.Errorf("got %d proposals, want 0", got)
		}
	})
}

// instantRaft completes every proposal immediately.
type instantRaft struct {
	*fakeNode
	result raft.Result
}

func (i instantRaft) Submit(_ raft.Proposal, waiter raft.Waiter) error {
	waiter.Proposed(i.result, nil)
	return nil
}

func newInstantLeader(tb testing.TB) *leader.Leader {
	node := &fakeNode{table: locktable.NewTable()}
	fake := instantRaft{node, raft.Result{Value: &replica.Outcome{}}}
	l := leader.New(leader.Options{Raft: fake, State: node, Respond: func(time.Duration, []session.Response) {}})
	ctx, cancel := context.WithCancel(tb.Context())
	done := make(chan error, 1)
	go func() { done <- l.Run(ctx) }()
	tb.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			tb.Errorf("Run: %v", err)
		}
	})
	node.leader = l
	l.SetSoftState(raft.SoftState{Role: raft.Leader, Term: 1})
	node.apply(1, nil)
	// A proposal blocks until the leader is serving.
	if _, err := propose(l, locktable.Encode(&locktable.Tick{})); err != nil {
		tb.Fatal(err)
	}
	return l
}

// counter is a proposal callback that counts its calls.
type counter struct{ calls int }

func (c *counter) Decided() { c.calls++ }

func TestSubmitAllocatesNothing(t *testing.T) {
	l := newInstantLeader(t)
	callback := &counter{}
	p := &leader.Proposal{Data: locktable.Encode(&locktable.Tick{}), Callback: callback}
	allocs := testing.AllocsPerRun(100, func() {
		if err := l.Submit(p); err != nil {
			t.Fatal(err)
		}
		if _, err := p.Result(); err != nil {
			t.Fatal(err)
		}
	})
	if allocs > 0 || callback.calls == 0 {
		t.Errorf("got %v allocations per proposal and %d callbacks, want 0 allocations and at least 1 callback", allocs,
			callback.calls)
	}
}

func BenchmarkSubmit(b *testing.B) {
	l := newInstantLeader(b)
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		p := &leader.Proposal{Data: locktable.Encode(&locktable.Tick{}), Callback: &counter{}}
		for pb.Next() {
			if err := l.Submit(p); err != nil {
				b.Error(err)
			}
		}
	})
}
