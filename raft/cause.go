package raft

// Cause is the reason a node starts an election.
type Cause uint8

// The causes of an election. CauseSilence, CauseConnection and CauseSuspicion are hints, which make
// a follower campaign before the election timeout expires.
const (
	CauseTimeout    Cause = iota // the election timeout expired without contact from a leader
	CauseSilence                 // the leader missed several heartbeats
	CauseConnection              // the leader's connection closed or was refused; see Handler.Hint
	CauseSuspicion               // a failure detector suspects the leader; see Node.Suspect
	CauseTransfer                // the leader requested a leadership transfer
	NumCauses                    // the number of causes
)

// String returns "timeout", "silence", "connection", "suspicion" or "transfer".
func (c Cause) String() string {
	switch c {
	case CauseSilence:
		return "silence"
	case CauseConnection:
		return "connection"
	case CauseSuspicion:
		return "suspicion"
	case CauseTransfer:
		return "transfer"
	default:
		return "timeout"
	}
}

// IsHint reports whether c can start an election before the election timeout expires.
func (c Cause) IsHint() bool { return c == CauseSilence || c == CauseConnection || c == CauseSuspicion }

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
	// Hints counts the hints that scheduled an early election, including those that the leader
	// refuted in time.
	Hints [NumCauses]uint64
	// Campaigns counts the campaigns that the node started.
	Campaigns [NumCauses]uint64
	// Won counts the elections that the node won.
	Won [NumCauses]uint64
	// EarlyVotes counts the PreVotes that the node granted only because of a hint.
	EarlyVotes uint64
}
