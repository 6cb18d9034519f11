package raft

import "time"

// writeTracker numbers the Writes of a Core, decides which of them include the hard state, and
// records which of them are durable.
type writeTracker struct {
	issuedSeq  uint64 // sequence number of the last Write issued
	durableSeq uint64 // sequence number of the last durable Write
	// hardStateSeq is the sequence number of the last Write that changed the hard state.
	hardStateSeq   uint64
	hardStateDirty bool // the next Write must include the hard state
	// rewriteHardState makes the next Write include the hard state even if it is unchanged.
	rewriteHardState bool
	persistedAt      time.Duration // time of the last call to Core.Persisted
	// wasStalled reports that the last completed write with data took Options.DiskStall or longer.
	wasStalled bool
}

// nextSeq returns the sequence number of the next Write.
func (t *writeTracker) nextSeq() uint64 { return t.issuedSeq + 1 }

// isPending reports whether a Write has been issued but is not durable yet.
func (t *writeTracker) isPending() bool { return t.durableSeq < t.issuedSeq }

// needsHardState reports whether a Write must be issued for the hard state.
func (t *writeTracker) needsHardState() bool { return t.hardStateDirty || t.rewriteHardState }

// issue returns the next Write, which includes hard if needsHardState was true.
func (t *writeTracker) issue(hard HardState) Write {
	t.issuedSeq++
	w := Write{Seq: t.issuedSeq}
	if t.needsHardState() {
		w.Hard = hard
	}
	if t.hardStateDirty {
		t.hardStateSeq = t.issuedSeq
	}
	t.hardStateDirty, t.rewriteHardState = false, false
	return w
}

// confirm records that all Writes up to and including seq are durable.
func (t *writeTracker) confirm(now time.Duration, seq uint64) {
	t.durableSeq, t.persistedAt = max(t.durableSeq, seq), now
}

// isSavingHardState reports whether the term or the vote is not durable yet. A campaign would then
// only queue another write, and cancel an election that is waiting for this one.
func (t *writeTracker) isSavingHardState() bool { return t.durableSeq < t.hardStateSeq }

// savesHardState reports whether confirming seq would make a pending term or vote durable.
func (t *writeTracker) savesHardState(seq uint64) bool {
	return t.isSavingHardState() && seq >= t.hardStateSeq
}

// retestDisk writes to an idle disk whose last write stalled, because only a write can show that
// the disk has recovered.
func (t *writeTracker) retestDisk(o *Options, now time.Duration) {
	if t.wasStalled && t.durableSeq == t.issuedSeq && now >= t.persistedAt+o.DiskStall {
		t.rewriteHardState = true
	}
}
