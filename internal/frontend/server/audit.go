package server

import (
	"slices"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/lockd/locktable"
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

// audit adds the client's identity and address to a record and emits it.
func (c *client) audit(a AuditRecord) {
	if identity := c.identity.Load(); identity != nil {
		a.Identity = identity.Name
	}
	a.Address = c.NetConn().RemoteAddr().String()
	c.server.opts.Events.Audit(a)
}

// newAuditRecord returns the record of a request, without its outcome. If the request refers to a
// hold, holdNames lists the locks of that hold.
func newAuditRecord(m wire.Message, firstName string, holdNames []string) *AuditRecord {
	a := &AuditRecord{Type: m.Type(), Name: firstName, Names: holdNames, Options: auditOptions(m)}
	if holdNames == nil {
		names := requestNames(m, firstName)
		names = names[:min(len(names), locktable.MaxNames)] // a denied CheckTokens can have 500 KiB of names
		a.Names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "" })
		if len(a.Names) > 0 {
			a.Name = a.Names[0]
		}
	}
	if info, cmd := toCommand(m); cmd != nil {
		a.Token, a.Trace = info.token, info.trace
	} else if q, ok := toQuery(m); ok {
		a.Trace = q.trace
	}
	return a
}

// auditOutcome completes a record and emits it. It does nothing if the record is nil.
func (c *client) auditOutcome(record *AuditRecord, res *result) {
	if record == nil {
		return
	}
	a := *record
	a.Code, a.Text = res.outcome.Code, res.text
	if res.outcome.Token != 0 {
		if a.Token != res.outcome.Token {
			a.Options.RequestToken = a.Token
		}
		a.Token = res.outcome.Token
	}
	c.audit(a)
}

// auditCommand emits the outcome of a command. A queued Acquire gets a second record from
// auditWait.
func (c *client) auditCommand(cmd *command, res *result) {
	if cmd.info.audit == nil {
		return
	}
	cmd.info.audit.Trace = cmd.info.trace // set by this node if the client sent none
	auditResult := *res
	if cmd.info.reason != "" {
		auditResult.text = cmd.info.reason
	}
	c.auditOutcome(cmd.info.audit, &auditResult)
}

// rejectIfDenied rejects request id if the access rules do not allow it, and reports whether the
// request was rejected.
func (c *client) rejectIfDenied(m wire.Message, id uint64, firstName string) bool {
	res := c.checkAccess(m, firstName)
	if res == nil {
		return false
	}
	if c.server.opts.Events.Audit != nil {
		c.auditOutcome(newAuditRecord(m, firstName, nil), res)
	}
	c.reject(m.Type(), id, res)
	return true
}

// auditWait emits the outcome of a queued Acquire. It finds the events of a grant by fencing token
// rather than by session, because the events of a lease have no session.
func (c *client) auditWait(applied replica.Applied, e *locktable.Effect) {
	a := AuditRecord{Type: wire.TypeAcquire, Token: e.Reply.Token, Code: wire.Code(e.Reply.Code)}
	a.Options.Lease = e.Reply.Deadline != 0
	for i := range applied.Events {
		event := &applied.Events[i]
		granted := event.Kind == locktable.HoldStarted && event.Token == a.Token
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
