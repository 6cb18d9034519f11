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
	FaultCut           = "message stopped by a cut"
	FaultLoss          = "message lost"
	FaultDuplicate     = "message duplicated"
	FaultReorder       = "message overtaken"
	Relayed            = "message relayed"
	RelayMissed        = "message sent directly after its relay failed"
	CrashInWrite       = "crash in a write"
	PowerCut           = "power cut"
	FatalStop          = "node stopped by an error"
	Compacted          = "log compacted"
	Fetched            = "entries read for a peer"
	AppliedFromDisk    = "entries read to be applied"
	SnapshotSent       = "snapshot sent"
	SnapshotFailed     = "snapshot lost"
	Installed          = "snapshot installed"
	Transferred        = "transfer begun"
	NodeDecommissioned = "damaged log retired its node"
	LearnerAdded       = "learner added"
	LearnerRemoved     = "learner removed"
	LearnerPromoted    = "learner promoted"
	VoterRemoved       = "voter removed"
	VoterDemoted       = "voter demoted"
	VoterReplaced      = "voter replaced"
	EnteredJoint       = "joint configuration entered"
	LeftJoint          = "joint configuration left"
	StatelessLeader    = "leader without state"
	ReadOnLeader       = "read on a leader"
	ReadOnFollower     = "read on another node"
	WantsCommitChanged = "wants commit changed"
)

func (c Coverage) hit(key string) { c[key]++ }

// Faults returns the names of the faults that a Swarm can enable.
func Faults() []string {
	names := make([]string, len(faults))
	for i, f := range faults {
		names[i] = f.name
	}
	return names
}

// Expected returns the Coverage keys that a large set of seeds must each hit at least once.
func Expected() []string {
	want := []string{
		FaultCut,
		FaultLoss,
		FaultDuplicate,
		FaultReorder,
		FaultHint,
		Relayed,
		RelayMissed,
		CrashInWrite,
		PowerCut,
		FatalStop,
		NodeDecommissioned,
		CrashAfterWrite,
		CrashAfterApply,
		CrashAfterInstall,
		CrashAfterCompact,
		CrashAfterReceive,
		Compacted,
		Fetched,
		AppliedFromDisk,
		SnapshotSent,
		SnapshotFailed,
		Installed,
		Transferred,
		LearnerAdded,
		LearnerRemoved,
		LearnerPromoted,
		VoterRemoved,
		VoterDemoted,
		VoterReplaced,
		EnteredJoint,
		LeftJoint,
		StatelessLeader,
		ReadOnLeader,
		ReadOnFollower,
		WantsCommitChanged,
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
