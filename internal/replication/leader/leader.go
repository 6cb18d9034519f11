package leader

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// Raft is a raft.Node.
type Raft interface {
	Propose(ctx context.Context, p raft.Proposal) (raft.Result, error)
	Submit(p raft.Proposal, w raft.Waiter) error
	Read(ctx context.Context) (raft.Index, error)
	Status(ctx context.Context) (raft.Status, raft.Index, error)
	Transfer(ctx context.Context, to raft.PeerID) error
}

// State is a replica.Replica. View runs f with the table as it is at one entry; f must not block.
type State interface {
	View(f func(t *locktable.Table))
}

// Options are what a Leader is made of.
type Options struct {
	Raft  Raft
	State State
	// Answer takes the answers to KeepAlives, with the cluster time at which they were decided. It must not block, and the
	// slice is its own during the call only.
	Answer func(clock time.Duration, answers []session.Answer)
	Logger *slog.Logger // nil: nothing is logged
	Events Events
}

// Leader is the loop that a node runs while it leads.
type Leader struct {
	o     Options
	start time.Time     // of the clock that Keepers are driven by
	wake  chan struct{} // has room for one: take a turn now
	soon  chan struct{} // has room for one: take a turn when pace allows

	mu       sync.Mutex  // guards the fields below and what is in a Core
	core     *Core       // nil while the node does not lead
	early    []*Proposal // came before it serves
	leaderID raft.PeerID
	applied  raft.Position // the last entry applied here
}

// New returns a Leader. It does nothing until Run, but what it is told meanwhile counts.
func New(o Options) *Leader {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return &Leader{o: o, start: time.Now(), wake: make(chan struct{}, 1), soon: make(chan struct{}, 1)}
}

// now is the monotonic time that Keepers count. It is to be read under mu, after what it is read for has arrived.
func (l *Leader) now() time.Duration { return time.Since(l.start) }

// Standing tells what the node is in its term. Calls come one after another.
func (l *Leader) Standing(s raft.Standing) {
	for _, p := range l.setRole(s) {
		p.Proposed(raft.Result{}, &raft.NotLeaderError{Leader: s.Leader})
	}
}

// setRole returns the proposals that waited for a term that is over.
func (l *Leader) setRole(s raft.Standing) (early []*Proposal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leaderID = s.Leader
	leads := s.Role == raft.Leader
	if l.core != nil && (!leads || l.core.term != s.Term) {
		l.core.End()
		l.core = nil
		early, l.early = l.early, nil
	}
	if leads && l.core == nil {
		l.core = NewCore(s.Term, l.now())
	}
	signal(l.wake)
	return early
}

// Applied tells that an entry was applied. The caller holds the lock of the table.
func (l *Leader) Applied(a replica.Applied) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.applied = raft.Position{Index: a.Index, Term: a.Term}
	if l.core == nil {
		return
	}
	l.core.Applied(l.now(), a)
	if !l.core.Serving() && a.Term == l.core.term {
		signal(l.wake)
	}
}

// KeepAlive takes in signs of life. Those that can be answered are, by Options.Answer, in any order. Without leadership they are
// dropped: they come again.
func (l *Leader) KeepAlive(kas []session.KeepAlive) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.core == nil {
		return
	}
	l.core.KeepAlive(l.now(), kas)
	signal(l.soon)
}

// Disconnected takes a node's report that the connections of these sessions have closed, after the KeepAlives it had of them.
func (l *Leader) Disconnected(node uint64, lives []session.Life) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.core == nil {
		return
	}
	l.core.Disconnected(l.now(), node, lives)
	signal(l.soon)
}

// Clock returns the cluster time now, if the node leads and serves.
func (l *Leader) Clock() (clock time.Duration, leads bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.core == nil || !l.core.Serving() {
		return 0, false
	}
	return l.core.Stamp(l.now()), true
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default: // it is on its way
	}
}
