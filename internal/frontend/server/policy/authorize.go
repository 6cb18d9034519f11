package policy

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

// Authorize checks a command against the access rules and prepares its audit record, which is nil
// if auditing is off. If res is not nil, the command must be dropped, and res has been audited. It
// is then a rejection, or the outcome that the lock table would return for a nonexistent hold.
//
// A command identifies a hold by its token and one lock name, but it affects every lock of the
// hold. Therefore Authorize looks up the hold to check all of its locks. If this node has not
// applied the grant of the hold yet, Authorize blocks until the node has caught up with the leader.
func (p *Principal) Authorize(
	ctx context.Context, m wire.Message, info *request.CommandInfo,
) (record *request.AuditRecord, res *request.Result) {
	if res := p.Check(m, info.Name); res != nil {
		return nil, res
	}
	perm, identity := request.TypeOf(m.Type()).Permission, p.identity.Load()
	restricted := perm.Scope == request.WholeHold && identity != nil && !AllowsAll(identity, perm.Verb, "")
	auditing := p.policy.opts.Audit != nil
	var hold holdLookup
	if info.Token != 0 && (restricted || auditing) {
		hold = p.policy.lookupHold(info.Name, info.Token)
	}
	if hold.futureToken && (restricted || m.Type() == wire.TypeBreak) {
		res = p.policy.opts.Replica.WaitReadIndex(ctx)
		if res == nil {
			hold = p.policy.lookupHold(info.Name, info.Token)
		}
	}
	if auditing {
		record = request.NewAuditRecord(m, info.Name, hold.names)
	}
	switch {
	case res != nil:
	case restricted && hold.futureToken:
		// No hold has this token yet, so its locks cannot be checked. Do not forward the command,
		// because the token could be granted before the command is applied.
		return nil, p.noHoldResult(m.Type(), hold, record)
	case restricted:
		res = checkHoldNames(identity, perm.Verb, hold.names)
	}
	if res != nil {
		p.auditOutcome(record, res)
	}
	return record, res
}

// holdLookup is the result of looking up a hold in the state that this node has applied.
type holdLookup struct {
	names       []string // all names of the hold; nil if it does not exist
	futureToken bool     // the token is higher than any granted so far
	newestToken uint64   // token of the lock's newest holder; set only with futureToken
	index       uint64   // last applied log index
}

// lookupHold finds a hold by name and token. Unless futureToken is set, the result stays valid as
// more entries are applied: the locks of a hold never change, and the token of an ended hold is
// never granted again.
func (p *Policy) lookupHold(name string, token uint64) (h holdLookup) {
	p.opts.Replica.View(func(t *locktable.Table) {
		h.index, _ = t.Index()
		h.names = t.HoldNames(name, token)
		h.futureToken = token > t.Counter()
		if h.futureToken {
			h.newestToken = t.NewestHolder(name)
		}
	})
	return h
}

// noHoldResult audits and returns the result of a command whose hold does not exist.
func (p *Principal) noHoldResult(t wire.Type, hold holdLookup, record *request.AuditRecord) *request.Result {
	res := &request.Result{Index: hold.index, Outcome: wire.Outcome{Code: request.TypeOf(t).NoHoldCode}}
	p.auditOutcome(record, res)
	if t == wire.TypeBreak {
		res.Outcome.Token = hold.newestToken
	}
	return res
}

// checkHoldNames returns a rejection unless the identity has the permission on every name of a
// hold. The message includes a name only if the identity may see it.
func checkHoldNames(identity *access.Identity, verb access.Verb, names []string) *request.Result {
	i := slices.IndexFunc(names, func(name string) bool { return !AllowsAll(identity, verb, name) })
	if i < 0 {
		return nil
	}
	res := Deny(identity, verb, names[i])
	if request.MaySee(identity, names[i]) {
		res.Text = "the hold includes other locks: " + res.Text
	} else {
		res.Text = fmt.Sprintf("the hold includes another lock that %s may not see or %s", identity.Name, verb)
	}
	return res
}
