package acceptance

import (
	"errors"
	"slices"
	"strings"

	client "github.com/lockd/lockd/client/go"
)

// operator describes the source of a break. The workload sets the reason to the name of the host
// that requested the break.
type operator struct {
	By      string `json:"by"`
	Account string `json:"account"`
	Reason  string `json:"reason"`
}

// httpOrigin is the JSON form of client.Origin.
type httpOrigin struct {
	Program   string `json:"program"`
	Account   string `json:"account"`
	TraceID   string `json:"trace_id"`
	Candidate bool   `json:"candidate"`
}

// programOf returns the program that a holder with this identity reports.
func programOf(identity string) string {
	if _, protocol, isKey := strings.Cut(identity, protocolSeparator); isKey {
		protocol, _, _ = strings.Cut(protocol, protocolSeparator)
		return protocol
	}
	return identity + ".sh"
}

// accountOf returns the authenticated identity of a host. It is derived from the host's name, so it
// does not depend on the accounts in the lock table.
func (w *workload) accountOf(host string) string {
	if !w.hasAccessRules {
		return ""
	}
	return roleOf(host).name
}

// checkOrigin checks the program and the account that a response reports for a host.
func (w *workload) checkOrigin(subject, name, host string, got client.Origin) {
	want := client.Origin{Program: programOf(host), Account: w.accountOf(host), Candidate: got.Candidate}
	if got != want {
		w.fail("origin", name, "%s of %s on %q has the origin %+v, want %+v", subject, name, host, got, want)
	}
	w.countIf(got.Account != "", "account of "+subject)
}

// checkOperator checks that a response describes one of the breaks that the log has for a grant.
func (w *workload) checkOperator(subject string, g grant, got operator) {
	if !slices.Contains(g.operators, got) {
		w.fail("operator", "", "%s of %v with token %d has the operator %+v, want one of %+v",
			subject, g.names, g.token, got, g.operators)
	}
	w.countIf(got.Account != "", "operator account of "+subject)
}

// checkBreakError checks the operator in the error that ended a claim. The caller holds mu.
func (o *oracle) checkBreakError(c *claim, err error) {
	broken, ok := errors.AsType[*client.BrokenError](err)
	if !ok || o.grants[c.token] == nil {
		return
	}
	op := operator{broken.By, broken.Account, broken.Reason}
	// A client that breaks its own lease ends the lease without a notification, even if the outcome
	// is unknown. The error then has no account, and the break may never reach the log.
	if !c.isLease || op != (operator{By: c.host, Reason: c.host}) {
		o.w.checkOperator("a break error", *o.grants[c.token], op)
	}
}

// checkEventOrigin checks the origin and the operator in a watch event.
func (w *workload) checkEventOrigin(e watchEvent, host string, origin client.Origin, op operator) {
	switch e.kind {
	case client.EventResync.String(), client.EventCurrent.String(), client.EventSlotsSet.String():
		return
	}
	w.checkOrigin("a watch event", e.name, host, origin)
	g := w.oracle.grantOf(e.token)
	endedByBreak := e.kind == client.EventEnded.String() && g.endReason == client.EndBroken
	if endedByBreak || e.kind == client.EventBreaking.String() {
		w.checkOperator("a watch event", g, op)
	}
}
