package leader

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/platform/suspend"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// Raft is the subset of raft.Node that a Leader uses.
type Raft interface {
	Propose(ctx context.Context, p raft.Proposal) (raft.Result, error)
	Submit(p raft.Proposal, w raft.Waiter) error
	Read(ctx context.Context) (raft.Index, error)
	Status(ctx context.Context) (raft.Status, raft.Index, error)
	Transfer(ctx context.Context, to raft.PeerID) error
}

// State is the subset of replica.Replica that a Leader uses. View calls f with a consistent view of
// the lock table; f must not block.
type State interface {
	View(f func(t *locktable.Table))
}

// Options configures a Leader.
type Options struct {
	Raft  Raft
	State State
	// Respond is called with keepalive responses and the cluster time at which they were produced.
	// It must not block or retain the slice.
	Respond func(clock time.Duration, responses []session.Response)
	Logger  *slog.Logger // nil disables logging
	Events  Events
	// Suspended returns the total time for which the host has been suspended. If it is nil, the
	// operating system is queried.
	Suspended func() time.Duration
	// LocalClock reads this host's wall clock. If it is nil, time.Now is used.
	LocalClock func() time.Time
	// WallClock returns the time to which the token counter is raised. If it is nil, the counter
	// only counts grants.
	WallClock func(ctx context.Context) (time.Time, error)
}

// Leader runs the leader's loop whenever the node is the Raft leader.
type Leader struct {
	opts     Options
	clock    suspend.Clock // its monotonic time is passed to the Core
	wake     chan struct{} // requests an immediate iteration
	wakeSoon chan struct{} // requests an iteration, subject to minInterval

	mu              sync.Mutex  // guards the fields below and the Core
	core            *Core       // nil unless the node is the leader
	queuedProposals []*Proposal // proposals that wait for the Core to serve, or for tokens
	tokens          tokenGuard
	keyChanges      keyChanges
	leaderID        raft.PeerID
	lastApplied     raft.Position // last entry applied on this node
	isUpgraded      bool          // the leader has applied an entry at locktable.MinVersion or later
	uptimeOffset    time.Duration // aligns Time.Uptime with the wall clock
	steppedTo       time.Duration // see Time.SteppedTo
}

// New returns a Leader. The Leader records input immediately, but acts on it only after Run is
// called.
func New(opts Options) *Leader {
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	if opts.LocalClock == nil {
		opts.LocalClock = time.Now
	}
	return &Leader{
		opts: opts, clock: suspend.NewClock(opts.Suspended), keyChanges: make(keyChanges),
		wake: make(chan struct{}, 1), wakeSoon: make(chan struct{}, 1),
	}
}

// now returns the monotonic time for the Core. The caller must hold mu. To timestamp an input such
// as a keepalive, call now after the input has been received.
func (l *Leader) now() time.Duration { return l.clock.Monotonic() }

// SetSoftState records a change of the node's Raft role or term. Calls must not be concurrent.
func (l *Leader) SetSoftState(s raft.SoftState) {
	for _, p := range l.setRole(s) {
		p.Proposed(raft.Result{}, &raft.NotLeaderError{Leader: s.Leader})
	}
}

// setRole updates the role. If a term has ended, it returns the proposals that were queued in that
// term.
func (l *Leader) setRole(s raft.SoftState) (queuedProposals []*Proposal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leaderID = s.Leader
	isLeader := s.Role == raft.Leader
	if l.core != nil && (!isLeader || l.core.term != s.Term) {
		l.core.End()
		l.core = nil
		l.tokens.notify()
		queuedProposals, l.queuedProposals = l.queuedProposals, nil
	}
	if isLeader && l.core == nil {
		l.core = NewCore(s.Term, l.now())
		l.uptimeOffset += l.uptimeLagLocked()
		l.steppedTo = 0
	}
	sleep.Wake(l.wake)
	return queuedProposals
}

// Applied records that an entry was applied. The caller must hold the mutex of the lock table.
func (l *Leader) Applied(a replica.Applied) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastApplied = raft.Position{Index: a.Index, Term: a.Term}
	if l.core == nil {
		return
	}
	l.isUpgraded = a.Table.Version() >= locktable.MinVersion
	if a.Data == nil { // a configuration change, or the first entry of a term
		l.tokens.isOutdated = true
	}
	l.core.Applied(l.now(), a)
	if (!l.core.Serving() && a.Term == l.core.term) || l.core.NeedsIteration(a.Table) {
		sleep.Wake(l.wake)
	}
}

// KeepAlive records keepalives. Responses are delivered to Options.Respond, in any order. If the
// node is not the leader, the keepalives are dropped and the clients retry.
func (l *Leader) KeepAlive(keepAlives []session.KeepAlive) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.core == nil {
		return
	}
	l.core.KeepAlive(l.now(), keepAlives)
	sleep.Wake(l.wakeSoon)
}

// Disconnected records that the connections of the given sessions to node have closed. Before it
// reports the disconnect, that node must forward any keepalives that it has received for the
// sessions.
func (l *Leader) Disconnected(node uint64, refs []session.Ref) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.core == nil {
		return
	}
	l.core.Disconnected(l.now(), node, refs)
	sleep.Wake(l.wakeSoon)
}

// Clock returns the current cluster time. It returns false unless the node is the leader and is
// serving.
func (l *Leader) Clock() (clock time.Duration, ok bool) {
	now, ok := l.Now()
	return now.Clock, ok
}
