package redis

import (
	"slices"
	"time"
)

const (
	// minUniqueValueLen excludes values that competing clients share, such as "1" or a Unix time.
	minUniqueValueLen = 16
	// redlockWarningInterval is the minimum time between warnings about self-contention.
	redlockWarningInterval = time.Minute
)

// noteContention records whether k, which blocks an acquisition, was set by another connection to
// one of the client's own values. A Redlock client with several addresses of one cluster blocks
// itself in this way. So do threads that share a value, which rules out an error reply.
func (x *execution) noteContention(k key, values ...string) {
	if len(k.Value) >= minUniqueValueLen && slices.ContainsFunc(values, k.equals) && !x.conn.created.contains(k.Token) {
		x.selfContended = k.name
	}
}

// warnOfSelfContention logs the finding of noteContention for a completed execution.
func (x *execution) warnOfSelfContention() {
	s := x.conn.server
	if x.selfContended == "" || x.changes > 0 || !s.isDue(&s.nextRedlockWarning, redlockWarningInterval) {
		return
	}
	s.options.Logger.Warn("a Redis client is blocked by a key with its own value",
		"lock", x.selfContended, "client", x.conn.address,
		"hint", "give a Redlock library one address, because gateways of the same cluster share their locks")
}
