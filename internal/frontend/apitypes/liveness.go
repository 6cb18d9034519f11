package apitypes

import (
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// Liveness is the JSON form of [client.Liveness].
type Liveness struct {
	State           string `json:"state"`
	KeepAliveAge    int64  `json:"keepalive_age_ms"`
	DisconnectedFor int64  `json:"disconnected_ms,omitempty"`
	ExpiresIn       int64  `json:"expires_in_ms,omitempty"`
	Text            string `json:"text"`
}

// NewLiveness converts a client's liveness to its JSON type.
func NewLiveness(l client.Liveness) Liveness {
	return Liveness{
		State:           l.State.String(),
		KeepAliveAge:    Milliseconds(l.KeepAliveAge),
		DisconnectedFor: Milliseconds(l.DisconnectedFor),
		ExpiresIn:       Milliseconds(l.ExpiresIn),
		Text:            DescribeLiveness(l),
	}
}

// DescribeLiveness returns a phrase such as "disconnected 3s ago, last keepalive 4s ago, expires in
// 11s".
func DescribeLiveness(l client.Liveness) string {
	if LivenessNeverExpires(l) {
		return "lease, no expiry"
	}
	age := textvalue.ApproxDuration(l.KeepAliveAge)
	parts := []string{l.State.String()}
	switch l.State {
	case client.LivenessConnected, client.LivenessUnresponsive:
		parts = append(parts, "last keepalive "+age+" ago")
	case client.LivenessDisconnected:
		since := textvalue.ApproxDuration(l.DisconnectedFor)
		parts = []string{"disconnected " + since + " ago", "last keepalive " + age + " ago"}
	case client.LivenessLease:
		parts = append(parts, "last renewed "+age+" ago")
	case client.LivenessUnknown:
	}
	if l.ExpiresIn > 0 {
		parts = append(parts, "expires in "+textvalue.ApproxDuration(l.ExpiresIn))
	}
	return strings.Join(parts, ", ")
}

// DescribeHolderLiveness is like [DescribeLiveness], but also describes holds that have no client,
// keys, and leases that were never renewed.
func DescribeHolderLiveness(h client.Holder) string {
	noun := "lease"
	if h.IsKey {
		noun = KeyNoun(h)
	}
	switch {
	case AwaitsRestart(h):
		return "released, restarts in " + textvalue.ApproxDuration(h.Left)
	case h.Ended != client.EndUnknown:
		return h.Ended.String() + ", lock-delay ends in " + textvalue.ApproxDuration(h.Left)
	case h.Retained != client.EndUnknown:
		return DescribeRetained(h.Retained, h.Result, h.Left)
	case NeverExpires(h):
		return noun + ", granted " + textvalue.ApproxDuration(h.Since) + " ago, no expiry"
	case NeverRenewed(h):
		return noun + ", granted " + textvalue.ApproxDuration(h.Since) + " ago, never renewed, expires in " +
			textvalue.ApproxDuration(h.Liveness.ExpiresIn)
	case h.IsKey && h.Liveness.State == client.LivenessLease:
		return noun + ", last renewed " + textvalue.ApproxDuration(h.Liveness.KeepAliveAge) + " ago, expires in " +
			textvalue.ApproxDuration(h.Liveness.ExpiresIn)
	}
	return DescribeLiveness(h.Liveness)
}

// DescribeRetained returns a phrase for a hold whose holder has stopped for the given reason, such
// as "finished (failed, exit code 3), free in 40s". The time left may be 0 if it is unknown.
func DescribeRetained(reason client.EndReason, r client.Result, left time.Duration) string {
	text := "finished"
	if reason == client.EndExpired || reason == client.EndForgotten {
		text = reason.String()
	}
	if r.Outcome != client.OutcomeUnknown {
		text += " (" + DescribeResult(r) + ")"
	}
	if left > 0 {
		text += ", free in " + textvalue.ApproxDuration(left)
	}
	return text
}

// NeverRenewed reports whether h is a lease that has not been renewed since it was granted.
func NeverRenewed(h client.Holder) bool {
	return h.Liveness.State == client.LivenessLease && h.Liveness.KeepAliveAge >= h.Since
}
