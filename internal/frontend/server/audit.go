package server

import (
	"slices"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/lockd/locktable"
)

// Audited describes a change that a client requested, or a request that the access rules rejected.
// It never contains a lease ID, a session ID or a credential.
type Audited struct {
	Who     string // name of the identity; empty without access rules
	Address string // network address of the client
	Type    wire.Type
	Name    string   // first lock in the request; empty if there is none
	Names   []string // all affected locks
	Token   uint64   // token of the hold; 0 if there is none
	Code    wire.Code
	Text    string // reason for a rejection, or the operator's reason for a Break
	Trace   wire.TraceContext
	Options AuditOptions
}

// audit adds the client's identity and address to a record and emits it.
func (c *client) audit(a Audited) {
	if who := c.who.Load(); who != nil {
		a.Who = who.Name
	}
	a.Address = c.NetConn().RemoteAddr().String()
	c.server.o.Events.Audit(a)
}

// auditRecord returns the record of a request, without its outcome. First is the first name in the
// request, and held lists the names of the hold that the request refers to, if there is one.
func auditRecord(m wire.Message, first string, held []string) *Audited {
	a := &Audited{Type: m.Type(), Name: first, Names: held, Options: auditOptions(m)}
	if held == nil {
		names := namesIn(m, first)
		names = names[:min(len(names), locktable.NamesMax)] // a denied CheckTokens can have 500 KiB of names
		a.Names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "" })
		if len(a.Names) > 0 {
			a.Name = a.Names[0]
		}
	}
	if o, cmd := toCommand(m); cmd != nil {
		a.Token, a.Trace = o.token, o.trace
	} else if q, ok := toQuery(m); ok {
		a.Trace = q.trace
	}
	return a
}

// auditOutcome completes a record and emits it. It does nothing if the record is nil.
func (c *client) auditOutcome(record *Audited, v *verdict) {
	if record == nil {
		return
	}
	a := *record
	a.Code, a.Text = v.outcome.Code, v.text
	if v.outcome.Token != 0 {
		if a.Token != v.outcome.Token {
			a.Options.RequestToken = a.Token
		}
		a.Token = v.outcome.Token
	}
	c.audit(a)
}

// auditCommand emits the outcome of a command. A queued Acquire gets a second record from
// auditWait.
func (c *client) auditCommand(cmd *command, v *verdict) {
	if cmd.order.audit == nil {
		return
	}
	cmd.order.audit.Trace = cmd.order.trace // set by this node if the client sent none
	result := *v
	if cmd.order.reason != "" {
		result.text = cmd.order.reason
	}
	c.auditOutcome(cmd.order.audit, &result)
}

// denies rejects a request that the rules do not allow for the names in it, and reports whether it
// did. The id is the request ID, and first is the first name in the request.
func (c *client) denies(m wire.Message, id uint64, first string) bool {
	v := c.allows(m, first)
	if v == nil {
		return false
	}
	if c.server.o.Events.Audit != nil {
		c.auditOutcome(auditRecord(m, first, nil), v)
	}
	c.refuse(m.Type(), id, v)
	return true
}

// auditWait emits the outcome of a queued Acquire. A grant is matched by its token, because the
// events of a lease have no session.
func (c *client) auditWait(applied replica.Applied, e *locktable.Effect) {
	a := Audited{Type: wire.TypeAcquire, Token: e.Reply.Token, Code: wire.Code(e.Reply.Code)}
	a.Options.Lease = e.Reply.Deadline != 0
	for i := range applied.Events {
		event := &applied.Events[i]
		granted := event.Kind == locktable.HoldBegan && event.Token == a.Token
		failed := event.Kind == locktable.WaitFailed && event.Session == e.Session && event.Seq == e.Seq
		if granted || failed {
			a.Names = append(a.Names, event.Name)
			a.Name, a.Options.Mode = a.Names[0], event.Mode.String()
		} else if a.Names != nil {
			break // the events of one hold or wait are consecutive
		}
	}
	a.Options.Session = e.Session.Index
	c.audit(a)
}
