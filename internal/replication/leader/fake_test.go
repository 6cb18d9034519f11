package leader_test

import (
	"context"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// fakeNode runs a Leader against a real lock table and a fake Raft node that the test controls.
type fakeNode struct {
	t      *testing.T
	leader *leader.Leader

	tableMu sync.RWMutex
	table   *locktable.Table
	index   raft.Index

	mu          sync.Mutex // guards the fields below
	role        raft.Role
	term        raft.Term
	proposeErr  error // returned for every proposal
	blockReads  bool  // reads never complete
	readDelay   time.Duration
	viewDelay   time.Duration
	submitDelay time.Duration // between Submit and the commit
	proposals   []raft.Proposal
	proposedAt  []time.Duration
	reads       int
	transfers   int
	responses   []session.Response
	clocks      []time.Duration
	start       time.Time
	suspended   atomic.Int64
}

func newFakeNode(t *testing.T, changes ...func(*leader.Options)) *fakeNode {
	n := &fakeNode{t: t, table: locktable.NewTable(), role: raft.Follower, start: time.Now()}
	options := leader.Options{
		Raft: n, State: n, Respond: n.respond,
		Suspended: func() time.Duration { return time.Duration(n.suspended.Load()) },
	}
	for _, change := range changes {
		change(&options)
	}
	n.leader = leader.New(options)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- n.leader.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	return n
}

func (n *fakeNode) elapsed() time.Duration { return time.Since(n.start) }

// set runs f with n.mu held.
func (n *fakeNode) set(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

// get returns the result of f, which it runs with n.mu held.
func get[T any](n *fakeNode, f func() T) T {
	n.mu.Lock()
	defer n.mu.Unlock()
	return f()
}

// elect makes the node the leader of term, without applying an entry of that term.
func (n *fakeNode) elect(term raft.Term) {
	n.set(func() { n.role, n.term = raft.Leader, term })
	n.leader.SetSoftState(raft.SoftState{Role: raft.Leader, Term: term})
}

func (n *fakeNode) depose(term raft.Term) {
	n.set(func() { n.role, n.term = raft.Follower, term })
	n.leader.SetSoftState(raft.SoftState{Role: raft.Follower, Term: term})
}

// becomeLeader elects the node and applies its first entry.
func (n *fakeNode) becomeLeader(term raft.Term) {
	n.elect(term)
	n.apply(term, nil)
	synctest.Wait()
}

// apply applies an entry and notifies the Leader, as a Replica does.
func (n *fakeNode) apply(term raft.Term, data []byte) (*replica.Outcome, raft.Position) {
	n.tableMu.Lock()
	defer n.tableMu.Unlock()
	n.index++
	event := replica.Applied{Index: n.index, Term: term, Data: data, Table: n.table}
	outcome := &replica.Outcome{}
	if data != nil {
		applied, err := n.table.Apply(uint64(n.index), uint64(term), data)
		if err != nil {
			panic(err)
		}
		outcome.Reply, event.Effects = applied.Reply, applied.Effects
	}
	n.leader.Applied(event)
	return outcome, raft.Position{Index: n.index, Term: term}
}

func (n *fakeNode) Propose(ctx context.Context, p raft.Proposal) (raft.Result, error) {
	n.mu.Lock()
	n.proposals, n.proposedAt = append(n.proposals, p), append(n.proposedAt, n.elapsed())
	err, term := n.proposeErr, n.term
	switch {
	case err == nil && p.Term != 0 && (p.Term != n.term || n.role != raft.Leader):
		err = raft.ErrTermMismatch
	case err == nil && n.role != raft.Leader:
		err = &raft.NotLeaderError{}
	}
	n.mu.Unlock()
	if err != nil {
		return raft.Result{}, err
	}
	if ctx.Err() != nil {
		return raft.Result{}, raft.ErrUnknown
	}
	outcome, at := n.apply(term, p.Data)
	return raft.Result{At: at, Value: outcome}, nil
}

func (n *fakeNode) Submit(p raft.Proposal, waiter raft.Waiter) error {
	delay := get(n, func() time.Duration { return n.submitDelay })
	time.AfterFunc(delay, func() { waiter.Proposed(n.Propose(n.t.Context(), p)) })
	return nil
}

// doneChan is a proposal callback that closes the channel.
type doneChan chan struct{}

func (d doneChan) Decided() { close(d) }

// propose submits a command and waits for its result.
func propose(l *leader.Leader, data []byte) (leader.Result, error) {
	done := make(doneChan)
	p := &leader.Proposal{Data: data, Callback: done}
	if err := l.Submit(p); err != nil {
		return leader.Result{}, err
	}
	<-done
	return p.Result()
}

func (n *fakeNode) Read(ctx context.Context) (raft.Index, error) {
	n.mu.Lock()
	n.reads++
	blockReads, delay := n.blockReads, n.readDelay
	n.mu.Unlock()
	if blockReads {
		<-ctx.Done()
		return 0, context.Cause(ctx)
	}
	timer := time.NewTimer(delay)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	n.tableMu.RLock()
	defer n.tableMu.RUnlock()
	return n.index, nil
}

func (n *fakeNode) Status(context.Context) (raft.Status, raft.Index, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return raft.Status{Role: n.role, Term: n.term}, 0, nil
}

func (n *fakeNode) Transfer(context.Context, raft.PeerID) error {
	n.set(func() { n.transfers++ })
	return nil
}

func (n *fakeNode) View(f func(*locktable.Table)) {
	timer := time.NewTimer(get(n, func() time.Duration { return n.viewDelay }))
	<-timer.C
	n.tableMu.RLock()
	defer n.tableMu.RUnlock()
	f(n.table)
}

func (n *fakeNode) respond(clock time.Duration, responses []session.Response) {
	n.set(func() {
		n.responses = append(n.responses, responses...)
		n.clocks = append(n.clocks, clock)
	})
}

// open opens a session with the default TTL through the Leader.
func (n *fakeNode) open(serial uint64, grace time.Duration) session.Ref {
	n.t.Helper()
	var id session.ID
	binary.BigEndian.PutUint64(id[:], serial)
	res, err := propose(n.leader, locktable.Encode(&locktable.Open{ID: id, TTL: ttl, Grace: grace}))
	if err != nil || res.Outcome.Reply.Code != locktable.OK {
		n.t.Fatalf("open a session: got %+v, %v; want OK", res, err)
	}
	return session.Ref{ID: id, Index: res.Outcome.Reply.Index}
}

func (n *fakeNode) isAlive(ref session.Ref) bool {
	n.tableMu.RLock()
	defer n.tableMu.RUnlock()
	_, _, ok := n.table.Session(ref)
	return ok
}

// waitForEnd waits until a session has ended and returns the time since the start of the test.
func (n *fakeNode) waitForEnd(ref session.Ref, deadline time.Duration) time.Duration {
	n.t.Helper()
	for n.isAlive(ref) {
		if n.elapsed() > deadline {
			n.t.Fatalf("session is still alive after %v", n.elapsed())
		}
		time.Sleep(5 * time.Millisecond)
		synctest.Wait()
	}
	return n.elapsed()
}

// expireProposals returns the proposed Expire commands, and the sessions in each.
func (n *fakeNode) expireProposals() (lists [][]session.Ref, proposals []raft.Proposal) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range n.proposals {
		cmd, err := locktable.Decode(p.Data)
		if err != nil {
			n.t.Fatal(err)
		}
		if e, ok := cmd.(*locktable.Expire); ok {
			lists, proposals = append(lists, e.Lives), append(proposals, p)
		}
	}
	return lists, proposals
}
