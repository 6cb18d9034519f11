package session

import (
	"iter"
	"time"
)

const (
	// tickInterval ensures that cluster time advances at least once a second while a deadline is
	// pending.
	tickInterval = time.Second - MaxLoopInterval
	// proposalRetryInterval is how long the Keeper waits for a proposal to be applied before it
	// proposes again.
	proposalRetryInterval = 500 * time.Millisecond
	// roundRetryInterval is how long the Keeper waits for a quorum round before it starts another.
	roundRetryInterval = 125 * time.Millisecond

	// jumpMargin is added to every TTL and grace period. It absorbs two jumps of the leader's clock
	// that are too small to detect, so that they do not use up the client's safety margin.
	jumpMargin = 2 * MaxCountedInterval
)

// abandonTimeout is the time after a disconnect at which a session that has sent no keepalive is
// considered abandoned. A client that waits for a lock sends a keepalive at least once a second,
// and immediately after it reconnects.
const abandonTimeout = time.Second

// dualConnWindow detects a client with two connections. If keepalives of one session arrive from
// two different nodes within this interval, the client is assumed to be connected to both.
const dualConnWindow = 500 * time.Millisecond

// noKeepAliveYet is the node ID recorded for a session that has sent no keepalive since the leader
// changed. A disconnect report for such a session may be stale, because the client may have moved
// to another node long ago.
const noKeepAliveYet = ^uint64(0)

// maxPendingKeepAlives limits the number of keepalives that wait for a response. Further keepalives
// get no response, and their clients retry.
const maxPendingKeepAlives = 1 << 18

// maxPerIteration limits how many timers, responses and expirations one iteration processes. Any
// remainder is handled by further iterations, which follow immediately. This lets the loop receive
// keepalives during a burst of any size.
const maxPerIteration = 4096

// maxStaleTimers limits the timers of ended sessions. The heap is compacted when the number of
// those timers exceeds the number of live sessions plus maxStaleTimers. Without compaction, each
// timer would remain for its session's TTL.
const maxStaleTimers = 1024

// infiniteTime is later than any deadline.
const infiniteTime = time.Duration(1<<63 - 1)

// KeepAlive is a client's keepalive, as forwarded to the leader by a node.
type KeepAlive struct {
	// Life is the ref of the session to keep alive.
	Life Ref
	// Number increases with each keepalive of the session. The response repeats it.
	Number uint64
	// Age is the time since the forwarding node received the keepalive. The Keeper ignores it,
	// because that node's clock may have jumped.
	Age time.Duration
	// From identifies the batch or connection that carried the keepalive. The response repeats it.
	From uint64
	// Node identifies the forwarding node. It is 0 if the node is unknown.
	Node uint64
}

// Results of a keepalive.
const (
	// Renewed means that the session's deadline was extended.
	Renewed Confirmation = 1
	// NotRenewed means that an Expire command was proposed. The session has not ended until that
	// command is applied.
	NotRenewed Confirmation = 2
	// Unknown means that the session does not exist as of ReadIndex.
	Unknown Confirmation = 3
)

// Confirmation is the result of a keepalive.
type Confirmation uint8

// Response is the leader's response to a keepalive. Before a node forwards it to the client, the
// node must apply the log up to ReadIndex and send the session's pending events. A node forwards
// only the responses to keepalives from its own batch.
type Response struct {
	KeepAlive
	// Verdict is the result of the keepalive.
	Verdict Confirmation
	// ReadIndex is the read index of the quorum round that confirmed the keepalive. It may be
	// higher if the result is Unknown.
	ReadIndex uint64
}

// Work describes the time-driven work that is pending in the applied state.
type Work struct {
	Clock   time.Duration // cluster time of the applied state
	Left    bool          // an earlier entry left unfinished work
	Pending bool          // at least one deadline is pending
	Next    time.Duration // earliest pending deadline, in cluster time
}

// Output lists the actions that the caller must perform, in field order. The slices are valid until
// the next call to [Keeper.Output].
type Output struct {
	// Round is the number of a quorum round to start after Keeper.Output returns, or 0 for none.
	Round uint64
	// Answers are the keepalive responses to send.
	Answers []Response
	// Expire lists the expired sessions. The caller proposes to end them, in the Keeper's term
	// only, using as many entries as the limit per entry requires.
	Expire []Ref
	// Deserted lists the abandoned sessions: those that were disconnected and have sent no
	// keepalive since. Each is reported once. The caller proposes to end those that wait for a lock
	// and hold none, so that the waiters behind them are not blocked for a full TTL. The proposal
	// is valid in the Keeper's term only.
	Deserted []Ref
	// Tick requests a Tick command, to be proposed in the Keeper's term only.
	Tick bool
	// Unfit requests a leadership transfer, because the loop was stalled for more than half of a
	// ten-second window.
	Unfit bool
	// Wake is the monotonic time at which to run the next iteration.
	Wake time.Duration
}

// A Keeper tracks session deadlines on the leader. Its state is not replicated. Each term has its
// own Keeper, whose decisions are valid only in that term.
//
// Deadlines are in counted time, which excludes pauses of the leader and jumps of its clock.
type Keeper struct {
	term    uint64
	clock   clock
	stalls  stallDetector
	started bool // the first entry of the term has been applied

	sessions    map[Ref]*sessionState
	timers      timerHeap
	staleTimers int // upper bound on the number of timers of ended sessions
	// overdue holds the sessions that are past their deadline and wait for a quorum round that
	// started after it. They are sorted by round, and those without a round are last.
	overdue []*sessionState
	// expiring holds the sessions for which an Expire was proposed, sorted by the time of the
	// latest proposal.
	expiring    []*sessionState
	disconnects []disconnect // in order of disconnection

	// pending holds the keepalives that wait for a quorum round. They are in arrival order, which
	// is also round order.
	pending []pendingKeepAlive
	// deferred holds keepalives whose round was acknowledged but whose session is unknown. They
	// wait until the round's read index is applied, because an unapplied entry may open the
	// session.
	deferred []pendingKeepAlive
	rounds   roundTracker

	tickAt    time.Duration // counted time at which the last tick was proposed
	tickStamp time.Duration // cluster time of the last tick

	responses     []Response
	expiredRefs   []Ref
	abandonedRefs []Ref
}

// disconnect records that a session's connection closed.
type disconnect struct {
	session *sessionState
	at      time.Duration
}

// sessionState is the Keeper's state for one live session.
type sessionState struct {
	params Params
	// deadline is the time of the last keepalive plus TTL plus jumpMargin. It never decreases.
	deadline time.Duration
	// graceDeadline is the time of the disconnect plus the grace period plus jumpMargin. It is
	// infiniteTime if there has been no disconnect since the last keepalive.
	graceDeadline time.Duration
	// timerAt is the time of the session's earliest entry in the timer heap. It is at most
	// expiresAt(), unless the session is overdue.
	timerAt time.Duration
	// round is the first quorum round that started after the session became overdue, or 0 if none
	// has started yet.
	round uint64
	// proposedAt is the time of the latest Expire proposal.
	proposedAt time.Duration
	// node is the node that forwarded the last keepalive, 0 if it is unknown, or noKeepAliveYet.
	node uint64
	// secondNode is the other node of a client that has two connections, or 0.
	secondNode uint64
	// disconnectedAt is the time of the disconnect. It is 0 if there has been none since the last
	// keepalive.
	disconnectedAt time.Duration
	// abandoned is set when the session is reported as abandoned, and cleared by a keepalive.
	abandoned bool
	// expiring is set when an Expire is proposed. It is never cleared within a term.
	expiring bool
	ended    bool
}

func (s *sessionState) expiresAt() time.Duration { return min(s.deadline, s.graceDeadline) }

// recordNode records the node that forwarded a keepalive. The interval is the time since the
// previous keepalive.
func (s *sessionState) recordNode(node uint64, interval time.Duration) {
	s.secondNode = 0
	if node != s.node && s.node != noKeepAliveYet && interval < dualConnWindow {
		s.secondNode = s.node
	}
	s.node = node
}

// removeNode records that the session's connection to node has closed, and reports whether no known
// connection remains. A disconnect report may arrive long after the client has moved to another
// node.
func (s *sessionState) removeNode(node uint64) bool {
	switch node {
	case s.node:
		s.node, s.secondNode = s.secondNode, 0
	case s.secondNode:
		s.secondNode = 0
	}
	return s.node == 0
}

// pendingKeepAlive is a keepalive that waits for a quorum round.
type pendingKeepAlive struct {
	KeepAlive
	round uint64 // first round that started after its arrival, or 0 if none has yet
}

// roundTracker tracks the quorum rounds, which the Keeper numbers consecutively. Acknowledging a
// round also acknowledges all earlier ones.
type roundTracker struct {
	lastStarted uint64
	startedAt   time.Duration // counted time
	lastAcked   uint64
	readIndex   uint64 // read index of round lastAcked
}

// NewKeeper returns a Keeper for the leader of the given term. It queues keepalives until Start is
// called.
func NewKeeper(term uint64, now time.Duration) *Keeper {
	k := &Keeper{term: term, sessions: make(map[Ref]*sessionState)}
	k.clock.lastStep = now
	k.stalls.lastStep = now
	k.stalls.windowStart = now
	return k
}

// Term returns the term in which the Keeper's decisions are valid.
func (k *Keeper) Term() uint64 { return k.term }

// Start activates the Keeper and grants each live session its full TTL.
//
// Call Start once the first entry of the leader's term is committed and applied, with the cluster
// time and the live sessions of that state. Before that point, an entry from an earlier term can
// still end a session.
func (k *Keeper) Start(now, clusterTime time.Duration, sessions iter.Seq[Params]) {
	countedNow := k.clock.countedAt(now)
	k.clock.offset = clusterTime - countedNow
	k.started = true
	for params := range sessions {
		k.addSession(countedNow, params)
		k.sessions[params.Life].node = noKeepAliveYet
	}
}

// Step starts an iteration of the leader's loop. It must precede all other calls in the iteration.
func (k *Keeper) Step(now time.Duration) {
	k.clock.step(now)
	k.stalls.step(now)
}

// Stamp returns the cluster time for a proposal made at now. It returns zero before Start. Stamps
// never advance faster than the monotonic clock, provided that Step and Stamp are called in the
// order in which their arguments were read.
func (k *Keeper) Stamp(now time.Duration) time.Duration {
	if !k.started {
		return 0
	}
	return k.clock.countedAt(now) + k.clock.offset
}

// LimitStamp pauses the cluster time if it has passed limit. The limit must not be lower than any
// earlier stamp. Session deadlines are not affected.
func (k *Keeper) LimitStamp(now, limit time.Duration) {
	k.clock.offset -= max(k.Stamp(now)-limit, 0)
}

// After returns the deadline that lies d after now, for use with [Keeper.Passed]. As with a session
// deadline, neither a pause of the loop nor a clock jump can make it pass early.
func (k *Keeper) After(now, d time.Duration) time.Duration {
	return k.clock.countedAt(now) + d + jumpMargin
}

// Passed reports whether deadline had passed at the last call to Step.
func (k *Keeper) Passed(deadline time.Duration) bool { return k.clock.countedTime >= deadline }

// KeepAlive records a keepalive. The caller must read now after receiving the message, so that the
// TTL never starts before the client sent it.
//
// The deadline is extended immediately, regardless of the outcome of the quorum round. A slow round
// therefore cannot expire a session.
func (k *Keeper) KeepAlive(now time.Duration, ka KeepAlive) {
	if s := k.sessions[ka.Life]; s != nil {
		oldDeadline := s.deadline
		s.deadline = max(s.deadline, k.clock.countedAt(now)+s.params.TTL+jumpMargin)
		s.recordNode(ka.Node, s.deadline-oldDeadline)
		s.graceDeadline = infiniteTime
		s.disconnectedAt = 0
		s.abandoned = false
	}
	if len(k.pending)+len(k.deferred) < maxPendingKeepAlives {
		k.pending = append(k.pending, pendingKeepAlive{KeepAlive: ka})
	}
}

// DisconnectedFrom records that the session's connection to node has closed. The node must first
// forward any keepalives that it still has for the session.
//
// A session with a grace period expires when that period ends. A session with no connection to
// another node is reported as abandoned after one second. A keepalive from any node cancels both.
func (k *Keeper) DisconnectedFrom(now time.Duration, ref Ref, node uint64) {
	s := k.sessions[ref]
	if s == nil {
		return
	}
	if s.removeNode(node) && s.disconnectedAt == 0 {
		s.disconnectedAt = max(k.clock.countedAt(now), 1)
		k.disconnects = append(k.disconnects, disconnect{s, s.disconnectedAt})
	}
	if s.params.Grace == 0 || s.graceDeadline != infiniteTime {
		return
	}
	s.graceDeadline = k.clock.countedAt(now) + s.params.Grace + jumpMargin
	if s.graceDeadline < s.timerAt && s.timerAt != infiniteTime {
		k.timers.push(timer{at: s.graceDeadline, session: s})
		s.timerAt = s.graceDeadline
	}
}

// Opened records that an applied entry opened a session.
func (k *Keeper) Opened(now time.Duration, params Params) {
	if k.started {
		k.addSession(k.clock.countedAt(now), params)
	}
}

// Ended records that an applied entry ended a session.
func (k *Keeper) Ended(ref Ref) {
	if s := k.sessions[ref]; s != nil {
		s.ended = true
		delete(k.sessions, ref)
		k.staleTimers++
		if k.staleTimers > len(k.sessions)+maxStaleTimers {
			k.timers, k.staleTimers = k.timers.compact(), 0
		}
	}
}

// RoundDone records that a quorum acknowledged the given round, and that round's read index.
func (k *Keeper) RoundDone(round, readIndex uint64) {
	if round > k.rounds.lastAcked && round <= k.rounds.lastStarted {
		k.rounds.lastAcked, k.rounds.readIndex = round, readIndex
	}
}

func (k *Keeper) addSession(countedNow time.Duration, params Params) {
	if k.sessions[params.Life] != nil {
		return
	}
	s := &sessionState{params: params, deadline: countedNow + params.TTL + jumpMargin, graceDeadline: infiniteTime}
	s.timerAt = s.deadline
	k.sessions[params.Life] = s
	k.timers.push(timer{at: s.timerAt, session: s})
}
