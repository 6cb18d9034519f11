package apitypes

import (
	"strings"

	client "github.com/lockd/lockd/client/go"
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
	age := ApproxDuration(l.KeepAliveAge)
	parts := []string{l.State.String()}
	switch l.State {
	case client.LivenessConnected, client.LivenessUnresponsive:
		parts = append(parts, "last keepalive "+age+" ago")
	case client.LivenessDisconnected:
		parts = []string{"disconnected " + ApproxDuration(l.DisconnectedFor) + " ago", "last keepalive " + age + " ago"}
	case client.LivenessLease:
		parts = append(parts, "last renewed "+age+" ago")
	case client.LivenessUnknown:
	}
	if l.ExpiresIn > 0 {
		parts = append(parts, "expires in "+ApproxDuration(l.ExpiresIn))
	}
	return strings.Join(parts, ", ")
}
