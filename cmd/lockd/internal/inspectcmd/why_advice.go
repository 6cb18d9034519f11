package inspectcmd

import (
	"fmt"
	"slices"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// maxRecentKeepAlive is the age up to which a keepalive shows that a holder is alive now.
const maxRecentKeepAlive = 15 * time.Second

// maxTolerableWait is the longest time for which "lockd why" advises waiting for a disconnected
// holder to expire, without offering a faster option.
const maxTolerableWait = time.Minute

// A holderCondition classifies a holder for "lockd why". Conditions that are more likely to explain
// a stuck lock have lower values.
type holderCondition int

const (
	holderBreaking holderCondition = iota
	holderDisconnected
	holderUnresponsive
	holderIdleLease   // a lease that was never renewed, or whose renewal is overdue
	holderSelfWaiting // alive, and blocks a later request of its own session
	holderOverdue     // alive, but has held the lock unusually long, or runs a hung job
	holderUnknown
	holderActiveLease
	holderHealthy
	holderLeader   // the connected leader of an election, or owner of a shard
	holderRetained // remains only for its minimum hold time
	holderEnded    // remains only for its lock-delay
)

func classifyHolder(e client.Explanation, job jobRow, h client.Holder) holderCondition {
	l := h.Liveness
	switch {
	case h.Ended != client.EndUnknown:
		return holderEnded
	case h.Retained != client.EndUnknown:
		return holderRetained
	case h.Broken != nil:
		return holderBreaking
	case l.State == client.LivenessDisconnected:
		return holderDisconnected
	case l.State == client.LivenessUnresponsive:
		return holderUnresponsive
	case l.State == client.LivenessUnknown:
		return holderUnknown
	// An owner that renews its lease does so before half of the TTL has passed.
	case l.State == client.LivenessLease && (apitypes.NeverRenewed(h) || l.KeepAliveAge > l.ExpiresIn):
		return holderIdleLease
	case blocksOwnSession(e.Lock, h):
		return holderSelfWaiting
	case apitypes.UnusuallyLong(e, h), job.isHung(h):
		return holderOverdue
	case l.State == client.LivenessLease:
		return holderActiveLease
	case h.Origin.Candidate:
		return holderLeader
	}
	return holderHealthy
}

// blocksOwnSession reports whether a request that the session of h made during the hold cannot be
// granted before that session releases the lock. The cluster cannot distinguish a nested request
// from that of another thread. The web UI has the same rule in diagnosis.js.
func blocksOwnSession(l client.LockInfo, h client.Holder) bool {
	isOtherSession := func(other client.Holder) bool { return other.Session != h.Session }
	if h.Mode == client.ModeSlot && slices.ContainsFunc(l.Holders, isOtherSession) {
		return false // another client can free a slot
	}
	conflicts := h.Mode != client.ModeShared
	for _, w := range l.Waiters {
		conflicts = conflicts || w.Mode == client.ModeExclusive // a queued writer blocks later readers
		if conflicts && w.Session == h.Session && w.Since <= h.Since && !w.Origin.Candidate {
			return true
		}
	}
	return false
}

// advise interprets the condition of a holder. It returns the diagnosis with the next step, and the
// command for that step if there is one.
func advise(e client.Explanation, job jobRow, h client.Holder) (advice, command string) {
	expiresIn := textvalue.ApproxDuration(h.Liveness.ExpiresIn)
	breakCommand := func(flags string) string {
		return output.FormatCommand("break", e.Lock.Name, fmt.Sprintf("--token %d %s", h.Token, flags))
	}
	if h.IsKey {
		advice, flags := adviseOnKey(e, job, h)
		if flags == "" {
			return advice, ""
		}
		return advice, breakCommand(flags)
	}
	switch classifyHolder(e, job, h) {
	case holderBreaking:
		if h.Lease != (client.LeaseID{}) {
			return "A break is pending, but a lease lasts until its owner releases it or it expires. " +
				"If the owner has stopped, free the lock now:", breakCommand("--now --reason 'owner gone'")
		}
		return "A break is pending. The hold ends when the holder releases it, or after the grace period.", ""
	case holderDisconnected:
		const cause = "The holder's connection has closed, so its process has probably exited or was killed. "
		outlook := "hold ends in " + expiresIn + " unless the holder reconnects."
		if h.Liveness.ExpiresIn > maxTolerableWait {
			return cause + "The " + outlook + " If you have verified that the process and its children have " +
				"exited, free the lock now:", breakCommand("--now --reason 'holder dead'")
		}
		return cause + "No action is needed: the " + outlook, ""
	case holderUnresponsive:
		return "The holder's keepalives are overdue, but its connection has not closed. It is partitioned " +
			"or paused, or its host is down. It may still be running, so do not break the hold with --now. " +
			"The hold ends in " + expiresIn + " unless the holder recovers.", ""
	case holderIdleLease:
		return "The holder is a lease that has not been renewed for " +
				textvalue.ApproxDuration(h.Liveness.KeepAliveAge) +
				". A lease outlives the process that acquired it, " +
				"so it may have been forgotten. It expires in " + expiresIn + ". " +
				"If you have verified that its owner has finished, free the lock now:",
			breakCommand("--now --reason 'stale lease'")
	case holderSelfWaiting:
		return describeAlive(h) + ", but a request of its own session is queued behind this hold, so the client " +
				"may be waiting for itself. That is harmless if another thread or task made the request. If the hold " +
				"does not end, look for code that requests the lock while holding it, and run:",
			breakCommand("--reason 'nested request'")
	case holderOverdue:
		symptom := "has held the lock much longer than usual"
		if job.isHung(h) {
			symptom = "its job is past its due time"
		}
		return describeAlive(h) + ", but " + symptom + ", so it may be hung. " +
				"Its keepalives prevent expiry. Check the process, and if it is hung, run:",
			breakCommand("--reason 'holder is hung'")
	case holderUnknown:
		if h.Liveness.ExpiresIn > 0 {
			return "The leader is new and has not received a keepalive from the holder yet. " +
				"If none arrives, the hold ends in " + expiresIn + ".", ""
		}
		return "The holder's liveness is unknown, because the leader is unreachable. " +
			"Run lockd status to check the cluster.", ""
	case holderActiveLease:
		return "The holder is a lease that its owner is renewing. Wait, or contact the owner.", ""
	case holderHealthy:
		return describeAlive(h) + ". Wait, or contact the person who runs it.", ""
	case holderLeader:
		return describeAlive(h) + ", and leads an election. No action is needed: the other candidates are " +
			"standbys, which wait until the leader stops.", ""
	case holderRetained:
		if outcome := h.Result.After(h.Retained).Outcome; outcome.Unfinished() {
			return adviseOnUnfinishedRun(outcome, h.Left), breakCommand("--reason rerun")
		}
		return "The job is no longer running. It requested a minimum hold time (--at-least) or a delayed release " +
			"(--after), so that it does not run again too soon. No action is needed: the hold ends in " +
			textvalue.ApproxDuration(h.Left) + ".", ""
	case holderEnded:
	}
	if apitypes.AwaitsRestart(h) {
		return "The work under this shard has ended by itself, so the pool restarts it after a short delay. If that " +
			"happens repeatedly, check the outcomes:", output.FormatCommand("history", e.Lock.Name)
	}
	return "The hold has ended. No action is needed: the lock is available after the lock-delay.", ""
}

// adviseOnUnfinishedRun explains a hold that is retained although its work did not succeed.
func adviseOnUnfinishedRun(outcome client.Outcome, left time.Duration) string {
	ending := "failed"
	if outcome == client.OutcomeInterrupted {
		ending = "was interrupted"
	}
	return "The last run " + ending + ", but its minimum hold time (--at-least) or delayed release (--after) " +
		"keeps the lock for another " + textvalue.ApproxDuration(left) + ". If you add --retry-failed to " +
		"lockd lock, the minimum hold time applies only after a success. To rerun the job now, verify that " +
		"its processes have exited, and free the lock:"
}

// describeAlive states what the keepalives of a connected holder prove. With a long TTL, they are
// rare, so the holder may have failed since the last one.
func describeAlive(h client.Holder) string {
	if age := h.Liveness.KeepAliveAge; age > maxRecentKeepAlive {
		return "The holder was last alive " + textvalue.ApproxDuration(age) + " ago (its last keepalive)"
	}
	return "The holder is alive"
}

// formatTypicalHold compares a hold with the recent holds of the lock. It returns "" if none are
// recorded, or for the leader of an election.
func formatTypicalHold(e client.Explanation, h client.Holder) string {
	if e.TypicalHold <= 0 || h.Origin.Candidate {
		return ""
	}
	text := fmt.Sprintf("usually held for %s (median of %d)",
		textvalue.ApproxDuration(e.TypicalHold), e.TypicalHoldSamples)
	if apitypes.UnusuallyLong(e, h) {
		text += fmt.Sprintf("; this hold is %d times longer", int64(h.Since/e.TypicalHold))
	}
	return text
}
