package raft

// Cause is the reason a node starts an election.
type Cause uint8

// These are the causes of an election.
const (
	CauseTimeout          Cause = iota // the election timeout expired without contact from a leader
	CauseMissedHeartbeats              // the leader missed several heartbeats
	// CauseConnectionLost means that the connection to the leader was closed or refused; see
	// Handler.Hint.
	CauseConnectionLost
	CauseSuspicion // a failure detector suspects the leader; see Node.Suspect
	CauseTransfer  // the leader requested a leadership transfer
	NumCauses      // the number of causes
)

// String returns "timeout", "silence", "connection", "suspicion" or "transfer".
func (c Cause) String() string {
	switch c {
	case CauseMissedHeartbeats:
		return "silence"
	case CauseConnectionLost:
		return "connection"
	case CauseSuspicion:
		return "suspicion"
	case CauseTransfer:
		return "transfer"
	default:
		return "timeout"
	}
}

// IsHint reports whether c is a hint, that is, evidence that the leader may have failed. A hint
// makes a follower campaign before the election timeout expires. CauseTransfer also starts an
// election early, but it is not a hint, because the leader itself requests that election.
func (c Cause) IsHint() bool {
	return c == CauseMissedHeartbeats || c == CauseConnectionLost || c == CauseSuspicion
}

// onRetry returns the cause to use when a campaign with cause c is retried. A transfer skips the
// PreVote only on the first attempt.
func (c Cause) onRetry() Cause {
	if c == CauseTransfer {
		return CauseTimeout
	}
	return c
}

// Elections holds a node's election counters since it started.
type Elections struct {
	// Hints counts, by cause, the hints that scheduled an early election. This includes elections
	// that were canceled because a message from the leader arrived in time.
	Hints [NumCauses]uint64
	// Campaigns counts the campaigns that the node started.
	Campaigns [NumCauses]uint64
	// Won counts the elections that the node won.
	Won [NumCauses]uint64
	// EarlyVotes counts the PreVotes that the node granted before its election timeout had expired,
	// because it had a hint that the leader had failed.
	EarlyVotes uint64
}
