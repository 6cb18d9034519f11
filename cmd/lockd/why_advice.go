package main

import (
	"fmt"
	"strings"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// A holderCondition classifies a holder for "lockd why". Conditions that are more likely to explain
// a stuck lock have lower values.
type holderCondition int

const (
	holderBreaking holderCondition = iota
	holderDisconnected
	holderUnresponsive
	holderIdleLease // a lease that was never renewed, or whose renewal is overdue
	holderOverdue   // alive, but has held the lock unusually long
	holderUnknown
	holderActiveLease
	holderHealthy
	holderRetained // remains only for its minimum hold time
	holderEnded    // remains only for its lock-delay
)

func classifyHolder(e client.Explanation, h client.Holder) holderCondition {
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
	case apitypes.UnusuallyLong(e, h):
		return holderOverdue
	case l.State == client.LivenessLease:
		return holderActiveLease
	}
	return holderHealthy
}

// advise interprets the condition of a holder. It returns the diagnosis with the next step, and the
// command for that step if there is one.
func advise(e client.Explanation, h client.Holder) (advice, command string) {
	expiresIn := apitypes.ApproxDuration(h.Liveness.ExpiresIn)
	breakCommand := formatBreakCommand(e.Lock.Name, fmt.Sprintf("--token %d", h.Token))
	breakNowCommand := formatBreakCommand(e.Lock.Name, fmt.Sprintf("--token %d --now", h.Token))
	switch classifyHolder(e, h) {
	case holderBreaking:
		if h.Lease != (client.LeaseID{}) {
			return "A break is pending, but a lease lasts until its owner releases it or it expires. " +
				"If the owner has stopped, free the lock now:", breakNowCommand
		}
		return "A break is pending. The hold ends when the holder releases it, or after the grace period.", ""
	case holderDisconnected:
		return "The holder's connection has closed, so its process has probably exited or was killed. " +
			"No action is needed: the hold ends in " + expiresIn + " unless the holder reconnects.", ""
	case holderUnresponsive:
		return "The holder's keepalives are overdue, but its connection has not closed. It is partitioned " +
			"or paused, or its host is down. It may still be running, so do not break the hold with --now. " +
			"The hold ends in " + expiresIn + " unless the holder recovers.", ""
	case holderIdleLease:
		return "The holder is a lease that has not been renewed for " +
			apitypes.ApproxDuration(h.Liveness.KeepAliveAge) + ". A lease outlives the process that acquired it, " +
			"so it may have been forgotten. It expires in " + expiresIn + ". " +
			"If you have verified that its owner has finished, free the lock now:", breakNowCommand
	case holderOverdue:
		return "The holder is alive, but has held the lock much longer than usual, so it may be hung. " +
			"Its keepalives prevent expiry. Check the process, and if it is hung, run:", breakCommand
	case holderUnknown:
		if h.Liveness.ExpiresIn > 0 {
			return "The leader is new and has not received a keepalive from the holder yet. " +
				"If none arrives, the hold ends in " + expiresIn + ".", ""
		}
		return "The holder's liveness is unknown, because the leader is unreachable or a node runs an " +
			"older version. Run lockd status to check the cluster.", ""
	case holderActiveLease:
		return "The holder is a lease that its owner is renewing. Wait, or contact the owner.", ""
	case holderHealthy:
		return "The holder is alive. Wait, or contact the person who runs it.", ""
	case holderRetained:
		return "The holder has finished, but requested a minimum hold time (--at-least). " +
			"Wait until that time has passed, or free the lock now:", breakCommand
	case holderEnded:
	}
	return "The hold has ended. No action is needed: the lock is available after the lock-delay.", ""
}

// formatTypicalHold compares a hold with the recent holds of the lock. It returns "" if none are
// recorded.
func formatTypicalHold(e client.Explanation, h client.Holder) string {
	if e.TypicalHold <= 0 {
		return ""
	}
	text := fmt.Sprintf("usually held for %s (median of %d)",
		apitypes.ApproxDuration(e.TypicalHold), e.TypicalHoldSamples)
	if apitypes.UnusuallyLong(e, h) {
		text += fmt.Sprintf("; this hold is %d times longer", int64(h.Since/e.TypicalHold))
	}
	return text
}

// formatBreakCommand returns the command line that breaks the named lock with the given flags.
func formatBreakCommand(name, flags string) string {
	if strings.HasPrefix(name, "-") {
		return "lockd break " + flags + " -- " + quoteArgument(name)
	}
	return "lockd break " + quoteArgument(name) + " " + flags
}

// quoteArgument quotes s for a POSIX shell, so that a lock name in a suggested command cannot run
// other commands.
func quoteArgument(s string) string {
	const safe = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-:@+,"
	if strings.Trim(s, safe) == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
