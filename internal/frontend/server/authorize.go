package server

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

// authorize checks a command against the access rules and prepares its audit record, which is nil
// if auditing is off. If ok is false, the response has been sent and the command must be dropped.
//
// A command identifies a hold by its token and one lock name, but it affects every lock of the
// hold. Therefore authorize looks up the hold to check all of its locks. If this node has not
// applied the grant of the hold yet, authorize blocks until the node has caught up with the leader.
func (c *client) authorize(ctx context.Context, m wire.Message, info *commandInfo) (record *AuditRecord, ok bool) {
	if c.rejectIfDenied(m, info.id, info.name) {
		return nil, false
	}
	perm, identity := requestTypes[m.Type()].permission, c.identity.Load()
	restricted := perm.scope == wholeHold && identity != nil && !allowsAll(identity, perm.verb, "")
	auditing := c.server.opts.Events.Audit != nil
	var hold holdLookup
	if info.token != 0 && (restricted || auditing) {
		hold = c.server.lookupHold(info.name, info.token)
	}
	var res *result
	if hold.futureToken && (restricted || m.Type() == wire.TypeBreak) {
		res = c.server.waitReadIndex(ctx)
		if res == nil {
			hold = c.server.lookupHold(info.name, info.token)
		}
	}
	if auditing {
		record = newAuditRecord(m, info.name, hold.names)
	}
	switch {
	case res != nil:
	case restricted && hold.futureToken:
		// No hold has this token yet, so its locks cannot be checked. Do not forward the command,
		// because the token could be granted before the command is applied.
		c.respondNoHold(m.Type(), info.id, hold, record)
		return nil, false
	case restricted:
		res = checkHoldNames(identity, perm.verb, hold.names)
	}
	if res != nil {
		c.auditOutcome(record, res)
		c.reject(m.Type(), info.id, res)
	}
	return record, res == nil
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
func (s *Server) lookupHold(name string, token uint64) (h holdLookup) {
	s.opts.State.View(func(t *locktable.Table) {
		h.index, _ = t.Index()
		h.names = t.HoldNames(name, token)
		h.futureToken = token > t.Counter()
		if h.futureToken {
			h.newestToken = t.NewestHolder(name)
		}
	})
	return h
}

// respondNoHold sends the response that the lock table would return for a nonexistent hold.
func (c *client) respondNoHold(t wire.Type, id uint64, hold holdLookup, record *AuditRecord) {
	outcome := wire.Outcome{Code: requestTypes[t].noHoldCode}
	c.auditOutcome(record, &result{outcome: outcome})
	if t == wire.TypeBreak {
		outcome.Token = hold.newestToken
	}
	if c.server.opts.Events.Request != nil {
		c.server.opts.Events.Request(Request{Type: t, Code: outcome.Code})
	}
	c.send(&wire.Reply{ID: id, Index: hold.index, Clock: c.server.clock(), Outcome: outcome})
}

// checkHoldNames returns a rejection unless the identity has the permission on every name of a
// hold. The message includes a name only if the identity may see it.
func checkHoldNames(identity *access.Identity, verb access.Verb, names []string) *result {
	i := slices.IndexFunc(names, func(name string) bool { return !allowsAll(identity, verb, name) })
	if i < 0 {
		return nil
	}
	res := accessDenied(identity, verb, names[i])
	if maySee(identity, names[i]) {
		res.text = "the hold includes other locks: " + res.text
	} else {
		res.text = fmt.Sprintf("the hold includes another lock that %s may not see or %s", identity.Name, verb)
	}
	return res
}

// allowsAll reports whether the identity has the permission on all of the names.
func allowsAll(identity *access.Identity, verb access.Verb, names ...string) bool {
	for _, name := range names {
		if _, ok := identity.Allows(verb, name); !ok {
			return false
		}
	}
	return true
}

// Leases returns the valid leases on the named lock that have the given lease ID, oldest first. The
// read is linearizable, and waits for a leader until ctx ends. It bypasses the access rules, so the
// caller must check them.
func (s *Server) Leases(ctx context.Context, name string, id wire.ID) (leases []locktable.Lease, err error) {
	for res := s.waitReadIndex(ctx); res != nil; res = s.waitReadIndex(ctx) {
		if res.outcome.Code != wire.NoLeader || !sleep.For(ctx, res.retryAfter) {
			return nil, fmt.Errorf("look up lease: %s", res.text)
		}
	}
	s.opts.State.View(func(t *locktable.Table) { leases = t.LeasesByID(name, id) })
	return leases, nil
}
