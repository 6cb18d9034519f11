package server

import (
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/nodetypes"
)

// AuditOptions has the fields of lockd.AuditOptions, which documents them and defines their JSON
// keys. It must not contain values or metadata, because they can contain application secrets.
type AuditOptions struct {
	Session      uint64
	RequestToken uint64

	Mode      string
	Slots     uint32
	Count     uint32
	Priority  uint8
	Reentrant bool
	Parent    uint64
	Lease     bool
	TTL       int64
	Wait      int64
	LockDelay int64
	MinHold   int64
	After     int64

	Every       string
	Attempts    uint32
	Completed   uint64
	RetryFailed bool
	ExpectEvery int64
	NotStarted  bool

	Grace       int64
	Now         bool
	By          string
	BreakReason string

	Successor uint64

	Keys []nodetypes.AuditKey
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
	o.Every = job.Every
	o.Attempts = job.Attempts
	o.Completed = job.Completed
	o.RetryFailed = job.RetryFailed
	o.ExpectEvery = job.ExpectEvery.Milliseconds()
	o.NotStarted = job.NotStarted
	if m.Wait == wire.Forever {
		o.Wait = -1
	}
	return o
}
