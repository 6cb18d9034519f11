package raft

import "time"

// Output is the work that the caller of a Core must perform. Empty fields require no action.
type Output struct {
	// Send holds messages that may be sent immediately, in any order relative to Writes.
	Send []Message
	// Writes must be passed to the Storage in order. Once they are durable, the caller sends their
	// Then messages and calls Core.Persisted. A Write that contains only Then messages must still
	// wait for the writes before it.
	Writes []Write
	// Install identifies a snapshot to install, if its Index is not zero. The state machine must
	// install it before the caller performs the Writes of this or any later Output.
	Install SnapshotMeta
	// Commit is the commit index.
	Commit Index
	// Reads holds the results of calls to Core.Read.
	Reads []ReadResult
	// Fetches lists entries that are no longer cached. The caller reads them from the Storage and
	// passes them to Core.Fetched.
	Fetches []Fetch
	// Snapshots lists the snapshots to send. The caller reports each result to Core.SnapshotSent.
	Snapshots []SnapshotRequest
	// Fatal, if not nil, is the error with which the node must stop.
	Fatal error

	sendAfterWrite []Message
}

// ReadResult is the result of Core.Read. A state machine that has applied Index reflects all
// entries that were committed when the read started. If Err is not nil, the read must be retried.
type ReadResult struct {
	Read  uint64 // ID that was passed to Core.Read
	Index Index
	Err   error
}

// Fetch is a request to read the entries in [Lo, Hi] from the Storage, limited to about MaxBytes.
// The Core does not read them itself, because a slow disk would delay elections.
type Fetch struct {
	Peer     PeerID
	Term     Term
	Lo, Hi   Index
	MaxBytes int
}

// SnapshotRequest is a request to stream a snapshot to a peer. The snapshot must not be older than
// the log's base.
type SnapshotRequest struct {
	To      PeerID
	Term    Term
	Session Index // replication session; see Append.Session
}

// Output returns and clears the work that has accumulated since the previous call.
func (c *Core) Output() Output {
	c.role.flush(c)
	out := &c.out
	switch writePending := c.writes.isPending(); {
	case c.writes.needsHardState() || c.log.hasPendingWrite() || out.Install.Index > 0 ||
		(len(out.sendAfterWrite) > 0 && writePending && !c.diskStalled()):
		w := c.writes.issue(c.hardState)
		w.Then = out.sendAfterWrite
		if c.log.pendingReset {
			w.Reset = SnapshotMeta{Position: c.log.base, Config: c.configs[0]}
		}
		c.log.issueWrite(&w, c.now)
		out.Writes = append(out.Writes, w)
	case !writePending:
		out.Send = append(out.Send, out.sendAfterWrite...) // no write is pending
	default:
		// The disk is stalled. Drop the replies, because peers keep retrying and the replies would
		// otherwise accumulate without limit.
	}
	out.sendAfterWrite = nil
	out.Commit = c.commit
	result := *out
	c.out = Output{}
	return result
}

// Role is the Raft role of a node.
type Role uint8

// The Raft roles. A pre-candidate is running a PreVote and has not advanced its term.
const (
	Follower Role = iota + 1
	PreCandidate
	Candidate
	Leader
)

func (r Role) String() string {
	switch r {
	case Follower:
		return "follower"
	case PreCandidate:
		return "pre-candidate"
	case Candidate:
		return "candidate"
	case Leader:
		return "leader"
	}
	return "none"
}

// Status is a point-in-time view of a Core.
type Status struct {
	// Now is the most recent time that was passed to the Core.
	Now    time.Duration
	ID     PeerID
	Role   Role
	Term   Term
	Leader PeerID   // zero if unknown
	Base   Position // position before the first log entry
	Last   Position // position of the last log entry
	Stable Index    // last index that is durable on this node
	Commit Index
	Config Config
	// Stateless reports that the state machine is waiting for a snapshot.
	Stateless bool
	// Ready reports that the node is the leader and has committed its first entry.
	Ready bool
	// Transfer is the target of the leadership transfer in progress, or zero.
	Transfer PeerID
	// Peers is the replication progress of each member. It is set only on the leader.
	Peers []PeerStatus
	// Elections holds this node's election counters.
	Elections Elections
	// DiskStall is the time for which this node's oldest log write has been pending. It is zero
	// below 500 ms. A stall is visible only while there is something to write.
	DiskStall time.Duration
	// DiskTooSlow reports that the current or the last log write has taken Options.DiskStall, so
	// this node would have to yield as a leader. An idle node repeats a write until one is faster.
	DiskTooSlow bool
}

// PeerStatus is the leader's view of a peer's replication progress.
type PeerStatus struct {
	ID    PeerID
	Match Index
	Next  Index
	// State is "probing", "replicating" or "snapshot".
	State string
	// Heard is the time of the last contact with the peer, on the same clock as Status.Now.
	Heard time.Duration
	// RoundTrip is the time that the peer took to reply to a recent heartbeat, or zero.
	RoundTrip time.Duration
	// DiskStall is the time for which the peer has replied to heartbeats without acknowledging the
	// entries sent to it. It is zero below 500 ms, and for a peer that is unreachable or receiving
	// a snapshot. For the leader itself, it equals Status.DiskStall.
	DiskStall time.Duration
}

// Status returns the Core's status. It allocates, so use SoftState to poll for changes.
func (c *Core) Status() Status {
	s := Status{
		Now:       c.now,
		ID:        c.opt.ID,
		Term:      c.hardState.Term,
		Base:      c.log.base,
		Last:      c.log.lastPosition(),
		Stable:    c.log.stableIndex(),
		Commit:    c.commit,
		Config:    c.config(),
		Stateless: c.stateLost,
		Elections: c.elections,
		DiskStall: reportedStall(c.writeAge()),
	}
	s.DiskTooSlow = c.writes.wasStalled || c.diskStalled()
	s.Role, s.Leader = c.roleAndLeader()
	if l, ok := c.role.(*leader); ok {
		s.Ready = c.commit >= l.noopIndex
		s.Transfer = l.transfer.to
		for _, p := range l.peers {
			s.Peers = append(s.Peers, PeerStatus{
				ID: p.id, Match: p.match, Next: p.next, State: p.state.String(), Heard: p.lastContact,
				RoundTrip: p.roundTrip.last, DiskStall: l.diskStall(c, p),
			})
		}
	}
	return s
}

func (c *Core) roleAndLeader() (Role, PeerID) {
	switch r := c.role.(type) {
	case *follower:
		return Follower, r.leader
	case *candidate:
		if r.isPreVote {
			return PreCandidate, PeerID{}
		}
		return Candidate, PeerID{}
	case *leader:
		return Leader, c.opt.ID
	}
	return 0, PeerID{}
}

// SoftState summarizes a node's role and its view of the cluster. It is cheap enough to compare
// after every input.
type SoftState struct {
	Role   Role
	Term   Term
	Leader PeerID
	Config Index // index of the current configuration
}

// SoftState returns the Core's role, term, leader and configuration index.
func (c *Core) SoftState() SoftState {
	s := SoftState{Term: c.hardState.Term, Config: c.config().Index}
	s.Role, s.Leader = c.roleAndLeader()
	return s
}
