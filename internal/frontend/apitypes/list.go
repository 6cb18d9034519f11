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

// NewSummary converts a listed lock to its JSON type.
func NewSummary(s client.Summary) Summary {
	return Summary{s.Name, kindName(s), s.Slots, s.Held, s.Waiting, s.Newest}
}

// ListedLock is a [Summary] together with the lock's oldest active holder that matches the filters.
type ListedLock struct {
	Summary
	Holder *ListedHolder `json:"holder,omitempty"`
}

// ListedHolder describes the holder of a [ListedLock].
type ListedHolder struct {
	Identity string `json:"identity"`
	Host     string `json:"host"`
	PID      int    `json:"pid"`
	Session  string `json:"session,omitempty"`
	HeldFor  int64  `json:"held_ms"`
	Breaking bool   `json:"breaking,omitempty"`
	Origin
	Liveness Liveness `json:"liveness"`
	// Retained and Result have the same meaning as in [Holder].
	Retained string `json:"retained,omitempty"`
	Result
}

// NewListedLock is like [NewSummary], but includes the holder.
func NewListedLock(s client.Summary) ListedLock {
	l := ListedLock{Summary: NewSummary(s)}
	if !s.HasHolder {
		return l
	}
	l.Holder = &ListedHolder{
		Identity: s.Holder.Identity, Host: s.Holder.Host, PID: s.Holder.PID, HeldFor: Milliseconds(s.HeldFor),
		Breaking: s.Breaking, Origin: Origin(s.Origin), Liveness: NewLiveness(s.Liveness),
	}
	if s.Retained != client.EndUnknown {
		l.Holder.Retained, l.Holder.Result = s.Retained.String(), NewResult(s.Result)
		l.Holder.Liveness.Text = DescribeRetained(s.Retained, s.Result, s.Liveness.ExpiresIn)
	}
	if s.Session != (client.SessionID{}) {
		l.Holder.Session = s.Session.String()
	}
	return l
}

// HeldSummary describes a lock in a listing that is filtered by holder. It repeats the main
// fields of the holder at the top level.
type HeldSummary struct {
	ListedLock
	Identity string `json:"identity"`
	Host     string `json:"host"`
	PID      int    `json:"pid"`
	HeldFor  int64  `json:"held_ms"`
}

// NewHeldSummary converts a lock of a listing that is filtered by holder to its JSON type.
func NewHeldSummary(s client.Summary) HeldSummary {
	return HeldSummary{NewListedLock(s), s.Holder.Identity, s.Holder.Host, s.Holder.PID, Milliseconds(s.HeldFor)}
}

// GroupTotals summarizes the locks that share a name prefix.
type GroupTotals struct {
	Locks      int   `json:"locks"`
	Held       int   `json:"held"`
	Waiting    int   `json:"waiting"`
	OldestHeld int64 `json:"oldest_held_ms"`
	Partial    bool  `json:"partial,omitempty"` // counting stopped at a limit
}

// NewGroupTotals converts a listed group to its JSON type.
func NewGroupTotals(s client.Summary) GroupTotals {
	return GroupTotals{s.GroupSize, s.Held, s.Waiting, Milliseconds(s.HeldFor), s.Partial}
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
	Origin
	Liveness Liveness `json:"liveness"`

	// Holds and Waits are nil, and omitted, unless they were requested.
	Holds []SessionHold `json:"holds,omitzero"`
	Waits []SessionWait `json:"waits,omitzero"`
	More  bool          `json:"more,omitempty"` // Holds or Waits is truncated
}

// SessionHold describes a hold of a [Session].
type SessionHold struct {
	Names   []string `json:"names"`
	Token   uint64   `json:"token"`
	Mode    string   `json:"mode"`
	HeldFor int64    `json:"held_ms"`
}

// SessionWait describes a queued request of a [Session].
type SessionWait struct {
	Names     []string `json:"names"`
	Mode      string   `json:"mode"`
	WaitedFor int64    `json:"waited_ms"`
}

// NewSession converts a session to its JSON type.
func NewSession(info client.SessionInfo) Session {
	s := Session{
		ID: info.ID.String(), Identity: info.Identity, Host: info.Host, PID: info.PID, TTL: Milliseconds(info.TTL),
		Grace: Milliseconds(info.Grace), Index: info.Index,
		Origin: Origin(info.Origin), Liveness: NewLiveness(info.Liveness),
	}
	if info.Locks == nil {
		return s
	}
	s.Holds = []SessionHold{}
	s.Waits = []SessionWait{}
	s.More = info.Locks.More
	for _, h := range info.Locks.Holds {
		s.Holds = append(s.Holds, SessionHold{h.Names, h.Token, h.Mode.String(), Milliseconds(h.Age)})
	}
	for _, w := range info.Locks.Waits {
		s.Waits = append(s.Waits, SessionWait{w.Names, w.Mode.String(), Milliseconds(w.Age)})
	}
	return s
}
