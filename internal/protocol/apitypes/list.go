package apitypes

import client "github.com/lockd/lockd/client/go"

// Summary describes a lock in a listing.
type Summary struct {
	Name        string `json:"name"`
	Kind        string `json:"kind"`
	Slots       int    `json:"slots,omitempty"`
	HolderCount int    `json:"held"`
	WaiterCount int    `json:"waiting"`
	NewestToken uint64 `json:"newest_token"`
}

// HeldSummary describes a lock in a listing that is filtered by holder. It includes the first
// matching holder.
type HeldSummary struct {
	Summary
	Identity string `json:"identity"`
	Host     string `json:"host"`
	PID      int    `json:"pid"`
	HeldFor  int64  `json:"held_ms"`
}

// NewSummary converts a listed lock to its JSON type.
func NewSummary(s client.Summary) Summary {
	return Summary{s.Name, kindName(s.Slots), s.Slots, s.Held, s.Waiting, s.Newest}
}

// NewHeldSummary is like [NewSummary], but includes the holder that matched the filter.
func NewHeldSummary(s client.Summary) HeldSummary {
	return HeldSummary{NewSummary(s), s.Holder.Identity, s.Holder.Host, s.Holder.PID, Milliseconds(s.HeldFor)}
}

// Session describes a client session.
type Session struct {
	ID       string `json:"id"`
	Identity string `json:"identity"`
	Host     string `json:"host"`
	PID      int    `json:"pid"`
	TTL      int64  `json:"ttl_ms"`
	Grace    int64  `json:"grace_ms,omitempty"`
	Index    uint64 `json:"index"`
}

// NewSession converts a session to its JSON type.
func NewSession(s client.SessionInfo) Session {
	return Session{s.ID.String(), s.Identity, s.Host, s.PID, Milliseconds(s.TTL), Milliseconds(s.Grace), s.Index}
}
