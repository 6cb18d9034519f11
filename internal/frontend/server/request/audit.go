package request

import (
	"slices"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/nodetypes"
)

// AuditRecord describes a change that a client requested, or a request that the access rules
// rejected. It never contains a lease ID, a session ID or a credential.
type AuditRecord struct {
	Identity string // name of the identity; empty without access rules
	Address  string // network address of the client
	Type     wire.Type
	Name     string   // first lock in the request; empty if there is none
	Names    []string // all affected locks
	Token    uint64   // token of the hold; 0 if there is none
	Code     wire.Code
	Text     string // reason for a rejection, or the operator's reason for a Break
	Trace    wire.TraceContext
	Options  AuditOptions
}

// NewAuditRecord returns the record of a request, without its outcome. If the request refers to a
// hold, holdNames lists the locks of that hold.
func NewAuditRecord(m wire.Message, firstName string, holdNames []string) *AuditRecord {
	a := &AuditRecord{Type: m.Type(), Name: firstName, Names: holdNames, Options: auditOptions(m)}
	if holdNames == nil {
		names := Names(m, firstName)
		names = names[:min(len(names), locktable.MaxNames)] // a denied CheckTokens can have 500 KiB of names
		a.Names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "" })
		if len(a.Names) > 0 {
			a.Name = a.Names[0]
		}
	}
	if info, cmd := ToCommand(m); cmd != nil {
		a.Token, a.Trace = info.Token, info.Trace
	} else if q, ok := ToQuery(m); ok {
		a.Trace = q.Trace
	}
	return a
}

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
	job, _ := ParseOptions(m.Options) // SetOptions rejects an invalid list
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
