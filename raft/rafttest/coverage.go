package rafttest

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockd/lockd/raft"
)

// Coverage counts the events of a simulation by name: faults, role changes and rare code paths.
type Coverage map[string]int

// These are the Coverage keys that a World records in addition to role changes.
const (
	coverCut                = "message stopped by a cut"
	coverLoss               = "message lost"
	coverDuplicate          = "message duplicated"
	coverReorder            = "message overtaken"
	coverRelayed            = "message relayed"
	coverRelayMissed        = "message sent directly after its relay failed"
	coverCrashInWrite       = "crash in a write"
	coverPowerCut           = "power cut"
	coverFatalStop          = "node stopped by an error"
	coverCompacted          = "log compacted"
	coverFetched            = "entries read for a peer"
	coverAppliedFromDisk    = "entries read to be applied"
	coverSnapshotSent       = "snapshot sent"
	coverSnapshotFailed     = "snapshot lost"
	coverInstalled          = "snapshot installed"
	coverTransferred        = "transfer begun"
	coverNodeDecommissioned = "damaged log retired its node"
	coverLearnerAdded       = "learner added"
	coverLearnerRemoved     = "learner removed"
	coverLearnerPromoted    = "learner promoted"
	coverVoterRemoved       = "voter removed"
	coverVoterDemoted       = "voter demoted"
	coverVoterReplaced      = "voter replaced"
	coverEnteredJoint       = "joint configuration entered"
	coverLeftJoint          = "joint configuration left"
	coverStatelessLeader    = "leader without state"
	coverReadOnLeader       = "read on a leader"
	coverReadOnFollower     = "read on another node"
	coverWantsCommitChanged = "wants commit changed"
)

func (c Coverage) hit(key string) { c[key]++ }

// Expected returns the Coverage keys that a large set of seeds must each hit at least once.
func Expected() []string {
	want := []string{
		coverCut,
		coverLoss,
		coverDuplicate,
		coverReorder,
		FaultHint,
		coverRelayed,
		coverRelayMissed,
		coverCrashInWrite,
		coverPowerCut,
		coverFatalStop,
		coverNodeDecommissioned,
		crashAfterWrite,
		crashAfterApply,
		crashAfterInstall,
		crashAfterCompact,
		crashAfterReceive,
		coverCompacted,
		coverFetched,
		coverAppliedFromDisk,
		coverSnapshotSent,
		coverSnapshotFailed,
		coverInstalled,
		coverTransferred,
		coverLearnerAdded,
		coverLearnerRemoved,
		coverLearnerPromoted,
		coverVoterRemoved,
		coverVoterDemoted,
		coverVoterReplaced,
		coverEnteredJoint,
		coverLeftJoint,
		coverStatelessLeader,
		coverReadOnLeader,
		coverReadOnFollower,
		coverWantsCommitChanged,
	}
	for _, f := range faults {
		want = append(want, f.name)
	}
	for _, err := range expectedErrors {
		want = append(want, errorEvent(err))
	}
	for _, t := range [][2]raft.Role{
		{raft.Follower, raft.PreCandidate},
		{raft.PreCandidate, raft.Candidate},
		{raft.PreCandidate, raft.Follower},
		{raft.Candidate, raft.Leader},
		{raft.Candidate, raft.PreCandidate},
		{raft.Candidate, raft.Follower},
		{raft.Leader, raft.Follower},
		{raft.Follower, raft.Candidate}, // leadership transfer
	} {
		want = append(want, transitionEvent(t[0], t[1]))
	}
	return want
}

// Add adds the counts in other to c.
func (c Coverage) Add(other Coverage) {
	for key, n := range other {
		c[key] += n
	}
}

// Missing returns the keys in want whose count is zero, in sorted order.
func (c Coverage) Missing(want []string) []string {
	var missing []string
	for _, key := range want {
		if c[key] == 0 {
			missing = append(missing, key)
		}
	}
	slices.Sort(missing)
	return missing
}

func (c Coverage) String() string {
	var b strings.Builder
	for _, key := range slices.Sorted(maps.Keys(c)) {
		fmt.Fprintf(&b, "%12d  %s\n", c[key], key)
	}
	return b.String()
}

func transitionEvent(from, to raft.Role) string { return from.String() + " to " + to.String() }

func formatSoftState(s raft.SoftState) string {
	return fmt.Sprintf("%v in term %d, leader %s, configuration %d", s.Role, s.Term, shortID(s.Leader), s.Config)
}
