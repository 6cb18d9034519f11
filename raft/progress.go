package raft

import "time"

// progress is the leader's view of a peer's log.
//
// Invariants:
//   - match < next.
//   - match never decreases.
//   - In the replicating state, the entries in (match, next) are in flight.
type progress struct {
	id           PeerID
	session      Index // replication session; see Append.Session
	isVoter      bool
	match        Index // last index known to be durable on the peer
	next         Index // next index to send
	state        progressState
	probePending bool  // a probe is awaiting its reply
	fetchIndex   Index // first index of the pending Fetch; zero if none
	window       inflightWindow
	lastContact  time.Duration
	ackedRound   uint64 // latest heartbeat round that the peer acknowledged
	sentCommit   Index  // last commit index sent to the peer
	wantsCommit  bool   // the peer has requested the commit index at once
	roundTrip    roundTripTimer
	replyWait    replyWait

	probedAt time.Duration // time at which the last probe was sent
	// stateLost reports that the peer's state machine has lost its state and needs a snapshot.
	stateLost bool
	// stateLostRound is the heartbeat round in which stateLost was last updated. Replies to that
	// round and earlier ones do not change stateLost.
	stateLostRound uint64
	snapshot       snapshotProgress
	survey         surveyProgress
	retainLog      bool // retain the log after snapshot.index until the peer catches up
}

// snapshotProgress tracks the transfer of a snapshot to a peer.
type snapshotProgress struct {
	requested bool // a SnapshotRequest has been issued
	// sent is set if the peer has accepted the stream but has not acknowledged the snapshot yet.
	sent bool
	// index is the index of the snapshot once it has been sent. Until then it is the log's base,
	// which is a lower bound.
	index Index
	// retryAt is the earliest time to request another snapshot. A snapshot that is still
	// unacknowledged at that time is considered lost.
	retryAt time.Duration
}

// progressState is the mode in which the leader replicates to a peer.
type progressState uint8

const (
	stateProbing     progressState = iota // send one Append at a time to find where the logs diverge
	stateReplicating                      // pipeline Appends up to the window limit
	stateInstalling                       // send no entries until the peer has installed a snapshot
)

func (s progressState) String() string { return [...]string{"probing", "replicating", "snapshot"}[s] }

// becomeProbing starts probing from the first unacknowledged entry.
func (p *progress) becomeProbing() {
	p.probeFrom(p.match + 1)
}

func (p *progress) probeFrom(next Index) {
	p.state = stateProbing
	p.probePending = false
	p.next = next
	p.window.clear()
}

// becomeReplicating starts pipelining Appends.
func (p *progress) becomeReplicating() {
	p.state = stateReplicating
	p.probePending = false
	p.next = p.match + 1
	p.window.clear()
}

// updateMatch records that the peer's log is durable up to index i.
func (p *progress) updateMatch(i Index) {
	p.match = max(p.match, i)
	p.next = max(p.next, p.match+1)
	p.window.freeUpTo(p.match)
}

// updateHasState records whether the peer's state machine was intact in the given heartbeat round.
func (p *progress) updateHasState(hasState bool, round uint64) {
	if p.stateLost && hasState {
		p.snapshot.requested = false
	}
	p.stateLost, p.stateLostRound = !hasState, round
}

// roundTripTimer measures the time that a peer takes to acknowledge a heartbeat, for one round at a
// time.
type roundTripTimer struct {
	last      time.Duration // result for a recent round
	round     uint64        // the round that is being measured, or zero
	startedAt time.Duration // start of that round
}

// start begins to measure the round trip of a heartbeat, unless one is being measured.
func (t *roundTripTimer) start(round uint64, now time.Duration) {
	if t.round == 0 {
		t.round, t.startedAt = round, now
	}
}

// stop handles the reply to a heartbeat. A later round means that the timed one was lost.
func (t *roundTripTimer) stop(round uint64, now time.Duration) {
	if round == t.round {
		t.last = now - t.startedAt
	}
	if round >= t.round {
		t.round = 0
	}
}

// replyWait measures how long a peer has left an Append unanswered. Each reply to an Append
// restarts the wait, and so does a gap in the peer's heartbeat replies.
type replyWait struct {
	isActive bool          // an Append is unanswered
	since    time.Duration // start of the wait
}

// recordAppend starts the wait, unless an earlier Append is unanswered.
func (w *replyWait) recordAppend(now time.Duration) {
	if !w.isActive {
		w.isActive, w.since = true, now
	}
}

// recordReply restarts the wait if more Appends are in flight, and otherwise ends it.
func (w *replyWait) recordReply(now time.Duration, moreInFlight bool) {
	w.isActive, w.since = moreInFlight, now
}

// recordGap restarts the wait after a gap in the peer's heartbeat replies.
func (w *replyWait) recordGap(now time.Duration) { w.since = now }

// inflightWindow limits the number and total size of the unacknowledged Appends to a peer.
type inflightWindow struct {
	appends []sentAppend
	bytes   int
}

type sentAppend struct {
	last   Index
	bytes  int
	sentAt time.Duration
}

func (w *inflightWindow) isFull(o *Options) bool {
	return len(w.appends) >= o.MaxInflight || (len(w.appends) > 0 && w.bytes >= o.MaxInflightBytes)
}

func (w *inflightWindow) add(s sentAppend) {
	w.appends = append(w.appends, s)
	w.bytes += s.bytes
}

// freeUpTo removes the Appends that end at or before index i.
func (w *inflightWindow) freeUpTo(i Index) {
	n := 0
	for n < len(w.appends) && w.appends[n].last <= i {
		w.bytes -= w.appends[n].bytes
		n++
	}
	w.appends = w.appends[n:]
}

func (w *inflightWindow) clear() { *w = inflightWindow{} }

// isOverdue reports whether the oldest unacknowledged Append was sent at or before t.
func (w *inflightWindow) isOverdue(t time.Duration) bool {
	return len(w.appends) > 0 && w.appends[0].sentAt <= t
}
