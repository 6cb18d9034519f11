package apitypes

import (
	"encoding/base64"
	"time"
	"unicode/utf8"

	client "github.com/lockd/lockd/client/go"
)

// Lock describes a lock in full, including its holders and waiters.
type Lock struct {
	Summary
	FloorToken        uint64 `json:"floor_token"`
	PreviousEndReason string `json:"previous"`
	PreviousResult
	Index   uint64   `json:"index"`
	Age     int64    `json:"age_ms"`
	Holders []Holder `json:"holders"`
	Waiters []Waiter `json:"waiters"`
	// Truncated is true if Holders or Waiters has only the first entries.
	Truncated bool `json:"truncated,omitempty"`
	// Pool is nil unless the lock is a pool, whose holders are its members.
	Pool *PoolStatus `json:"pool,omitempty"`
}

// ClientInfo identifies the client that holds or waits for a lock, and the mode of its request.
type ClientInfo struct {
	Identity string `json:"identity"`
	Host     string `json:"host"`
	PID      int    `json:"pid"`
	Session  string `json:"session,omitempty"`
	Mode     string `json:"mode"`
}

// Holder is the JSON form of [client.Holder]. It omits some fields; TestHolderFields lists them.
type Holder struct {
	ClientInfo
	Token     uint64   `json:"token"`
	HeldFor   int64    `json:"held_ms"`
	EndsIn    int64    `json:"left_ms,omitempty"` // remaining time of the lease or lock-delay
	EndReason string   `json:"ended,omitempty"`   // set only during the lock-delay
	LeaseID   string   `json:"lease,omitempty"`
	Names     []string `json:"names"`
	Value
	Origin
	Liveness Liveness `json:"liveness"`
	// Retained is the end reason of a hold that remains only for its minimum hold time or because
	// of a delayed release.
	Retained     string        `json:"retained,omitempty"`
	Result                     // of the work under a retained hold
	Worked       int64         `json:"worked_ms,omitempty"`      // duration of that work
	WorkedAtMost bool          `json:"worked_at_most,omitempty"` // Worked is only an upper bound
	SlotNumbers  []int         `json:"slot_numbers,omitempty"`
	Break        *PendingBreak `json:"break,omitempty"`
	// IsKey is true for the key of a Redis or Kubernetes client. Its LeaseID is a placeholder.
	IsKey    bool `json:"key,omitempty"`
	NoExpiry bool `json:"no_expiry,omitempty"` // the key lasts until it is deleted or broken
	Restored bool `json:"restored,omitempty"`  // the key predates a restore and cannot be renewed

	Shards    int `json:"shards,omitempty"`     // shards that a member of a pool keeps
	PoolCount int `json:"pool_count,omitempty"` // count of the pool that has granted the hold
}

// PendingBreak describes a break whose hold has not ended yet.
type PendingBreak struct {
	By         string `json:"by"`
	Account    string `json:"account,omitempty"`
	Reason     string `json:"reason"`
	DeadlineIn int64  `json:"deadline_in_ms"` // remaining time of the grace period
}

// NewPendingBreak converts a break to its JSON type. It returns nil if b is nil.
func NewPendingBreak(b *client.BrokenError) *PendingBreak {
	if b == nil {
		return nil
	}
	return &PendingBreak{b.By, b.Account, b.Reason, Milliseconds(max(time.Until(b.Until), 0))}
}

// Waiter is the JSON form of [client.Waiter]. It omits some fields; TestWaiterFields lists them.
type Waiter struct {
	ClientInfo
	WaitedFor  int64    `json:"waited_ms"`
	TimesOutIn int64    `json:"left_ms,omitempty"` // 0 if the wait has no timeout
	Names      []string `json:"names"`
	Value
	Origin
	Liveness  Liveness `json:"liveness"`
	Priority  int      `json:"priority"`
	SlotCount int      `json:"slot_count"`        // 1 for a read-write lock
	Standby   bool     `json:"standby,omitempty"` // see [client.Waiter]
}

// Value is the value attached to a hold or wait. Text is set if the value is valid UTF-8, and
// Base64 otherwise.
type Value struct {
	Text   string `json:"value,omitempty"`
	Base64 string `json:"value_base64,omitempty"`
}

// NewValue converts a value to its JSON type.
func NewValue(v []byte) Value {
	if utf8.Valid(v) {
		return Value{Text: string(v)}
	}
	return Value{Base64: base64.StdEncoding.EncodeToString(v)}
}

// NewClientInfo returns the description of a holder or waiter. The session ID is zero for a lease.
func NewClientInfo(p client.Person, s client.SessionID, m client.Mode) ClientInfo {
	info := ClientInfo{Identity: p.Identity, Host: p.Host, PID: p.PID, Mode: m.String()}
	if s != (client.SessionID{}) {
		info.Session = s.String()
	}
	return info
}

func kindName(s client.Summary) string {
	switch {
	case s.IsPool:
		return "pool"
	case s.Slots > 0:
		return "slots"
	}
	return "lock"
}

// NewLock converts a lock to its JSON type.
func NewLock(info client.LockInfo) Lock {
	lock := Lock{
		Summary: NewSummary(client.Summary{
			Name: info.Name, Slots: info.Slots, Held: info.Held, Waiting: info.Waiting, Newest: info.Newest,
			IsPool: info.Pool != nil,
		}),
		FloorToken:        info.Floor,
		PreviousEndReason: info.Last.How.String(),
		PreviousResult:    NewPreviousResult(info.LastResult),
		Index:             info.Index,
		Age:               Milliseconds(info.Age),
		Holders:           make([]Holder, 0, len(info.Holders)),
		Waiters:           make([]Waiter, 0, len(info.Waiters)),
		Truncated:         len(info.Holders) < info.Held || len(info.Waiters) < info.Waiting,
	}
	if info.Pool != nil {
		lock.Pool = new(NewPoolStatus(*info.Pool))
	}
	for _, h := range info.Holders {
		lock.Holders = append(lock.Holders, newHolder(h))
	}
	for _, w := range info.Waiters {
		lock.Waiters = append(lock.Waiters, Waiter{
			ClientInfo: NewClientInfo(w.Person, w.Session, w.Mode),
			WaitedFor:  Milliseconds(w.Since),
			TimesOutIn: Milliseconds(w.Left),
			Names:      w.Names,
			Value:      NewValue(w.Value),
			Origin:     Origin(w.Origin),
			Liveness:   NewLiveness(w.Liveness),
			Priority:   w.Priority,
			SlotCount:  w.Count,
			Standby:    w.Standby,
		})
	}
	return lock
}

func newHolder(h client.Holder) Holder {
	holder := Holder{
		ClientInfo: NewClientInfo(h.Person, h.Session, h.Mode), Token: h.Token, HeldFor: Milliseconds(h.Since),
		EndsIn: Milliseconds(h.Left), Names: h.Names, Value: NewValue(h.Value),
		Origin: Origin(h.Origin), Liveness: NewLiveness(h.Liveness), SlotNumbers: h.Slots,
		Break: NewPendingBreak(h.Broken), IsKey: h.IsKey, NoExpiry: NeverExpires(h), Restored: h.Restored,
		Shards: h.Shards, PoolCount: h.PoolCount,
	}
	if h.Ended != client.EndUnknown {
		holder.EndReason = h.Ended.String()
	}
	if h.Lease != (client.LeaseID{}) {
		holder.LeaseID = h.Lease.String()
	}
	holder.Liveness.Text = DescribeHolderLiveness(h)
	if h.Retained != client.EndUnknown {
		holder.Retained = h.Retained.String()
		holder.Result = NewResult(h.Result)
		holder.Worked = Milliseconds(h.Worked)
		holder.WorkedAtMost = IsWorkedUpperBound(h)
	}
	return holder
}

// Check is the result of checking a fencing token.
type Check struct {
	Name        string `json:"name"`
	Token       uint64 `json:"token"`
	Validity    string `json:"validity"`
	NewestToken uint64 `json:"newest_token"`
	FloorToken  uint64 `json:"floor_token"`
}

// NewCheck converts a token and the result of its check to their JSON type.
func NewCheck(t client.NamedToken, c client.Check) Check {
	return Check{t.Name, t.Token, c.Validity.String(), c.Newest, c.Floor}
}
