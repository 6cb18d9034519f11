package server

import (
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/nodetypes"
)

// AuditOptions are the options of an audited request. A field is zero if the request did not set
// it. Values and metadata are omitted because they can contain application secrets.
type AuditOptions struct {
	Session uint64 `json:"session_index,omitempty"` // log index at which the session was opened
	// RequestToken is the token in the request, if it differs from the token in the outcome.
	RequestToken uint64 `json:"request_token,omitempty"`

	Mode      string `json:"mode,omitempty"`
	Slots     uint32 `json:"slots,omitempty"` // number of slots of the lock
	Count     uint32 `json:"count,omitempty"` // number of slots requested
	Priority  uint8  `json:"priority,omitempty"`
	Reentrant bool   `json:"reentrant,omitempty"`
	Parent    uint64 `json:"parent_token,omitempty"`
	Lease     bool   `json:"lease,omitempty"`   // the hold is a lease
	TTL       int64  `json:"ttl_ms,omitempty"`  // TTL of the lease or session
	Wait      int64  `json:"wait_ms,omitempty"` // maximum wait; -1 means unlimited
	LockDelay int64  `json:"lock_delay_ms,omitempty"`
	MinHold   int64  `json:"min_hold_ms,omitempty"`
	After     int64  `json:"after_ms,omitempty"` // delay of a delayed release

	RetryFailed bool  `json:"retry_failed,omitempty"`
	ExpectEvery int64 `json:"expect_every_ms,omitempty"`
	NotStarted  bool  `json:"not_started,omitempty"`

	Grace       int64  `json:"grace_ms,omitempty"` // grace period of a break or session
	Now         bool   `json:"now,omitempty"`      // the break has no grace period
	By          string `json:"by,omitempty"`       // unverified name of the operator or gateway client
	BreakReason string `json:"break_reason,omitempty"`

	Successor uint64 `json:"successor_index,omitempty"` // session index of the nominated waiter

	Keys []nodetypes.AuditKey `json:"keys,omitempty"`
}

// auditOptions returns the options of a request.
func auditOptions(m wire.Message) AuditOptions {
	if options := requestTypes[m.Type()].audit; options != nil {
		return options(m)
	}
	return AuditOptions{}
}

func breakOptions(m *wire.Break) AuditOptions {
	o := AuditOptions{Now: m.Immediate, By: m.Operator, BreakReason: m.Reason}
	if !m.Immediate {
		o.Grace = m.Grace.Milliseconds()
	}
	return o
}

func acquireOptions(m *wire.Acquire) AuditOptions {
	o := AuditOptions{
		Session:   m.Request.Session.Index,
		Mode:      m.Mode.String(),
		Slots:     m.Limit,
		Count:     m.SlotCount,
		Priority:  m.Priority,
		Reentrant: m.Reentrant,
		Parent:    m.Parent,
		Lease:     m.LeaseTTL != 0,
		TTL:       m.LeaseTTL.Milliseconds(),
		Wait:      m.Wait.Milliseconds(),
		LockDelay: m.Delay.Milliseconds(),
		MinHold:   m.MinHold.Milliseconds(),
	}
	job, _ := parseOptions(m.Options) // setOptions rejects an invalid list
	o.RetryFailed = job.RetryFailed
	o.ExpectEvery = job.ExpectEvery.Milliseconds()
	o.NotStarted = job.NotStarted
	if m.Wait == wire.Forever {
		o.Wait = -1
	}
	return o
}
