package server

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/lockd/locktable"
)

// authorize checks a command against the access rules and prepares its audit record, which is nil
// if auditing is off. If ok is false, the response has been sent and the command must be dropped.
//
// A command identifies a hold by its token and one of its names, but affects all of its names. If
// this node has not applied the grant yet, authorize blocks until it has caught up with the leader.
func (c *client) authorize(ctx context.Context, m wire.Message, o *order) (record *Audited, ok bool) {
	if c.denies(m, o.id, o.name) {
		return nil, false
	}
	need, who := requestTypes[m.Type()].permission, c.who.Load()
	restricted := need.scope == wholeHold && who != nil && !mayAll(who, need.verb, "")
	auditing := c.server.o.Events.Audit != nil
	var held holdLookup
	if o.token != 0 && (restricted || auditing) {
		held = c.server.lookUpHold(o.name, o.token)
	}
	var v *verdict
	if held.future && (restricted || m.Type() == wire.TypeBreak) {
		if v = c.server.readIndex(ctx); v == nil {
			held = c.server.lookUpHold(o.name, o.token)
		}
	}
	if auditing {
		record = auditRecord(m, o.name, held.names)
	}
	switch {
	case v != nil:
	case restricted && held.future:
		// The token could be granted before the command is applied, so it must not be forwarded.
		c.respondNoHold(m.Type(), o.id, held, record)
		return nil, false
	case restricted:
		v = forbiddenInHold(who, need.verb, held.names)
	}
	if v != nil {
		c.auditOutcome(record, v)
		c.refuse(m.Type(), o.id, v)
	}
	return record, v == nil
}

// holdLookup is the result of looking up a hold in the state that this node has applied.
type holdLookup struct {
	names  []string // all names of the hold; nil if it does not exist
	future bool     // the token is higher than any granted so far
	newest uint64   // token of the lock's newest holder; set only if future is true
	index  uint64   // last applied log index
}

// lookUpHold finds a hold by name and token. Tokens only increase, so the result also holds for
// every later state unless future is set: a hold keeps its names, and never returns once it ends.
func (s *Server) lookUpHold(name string, token uint64) (h holdLookup) {
	s.o.State.View(func(t *locktable.Table) {
		h.index, _ = t.Index()
		h.names = t.HoldNames(name, token)
		if h.future = token > t.Counter(); h.future {
			h.newest = t.NewestHolder(name)
		}
	})
	return h
}

// respondNoHold sends the response that the lock table gives for a hold that does not exist.
func (c *client) respondNoHold(t wire.Type, id uint64, held holdLookup, record *Audited) {
	outcome := wire.Outcome{Code: requestTypes[t].noHold}
	c.auditOutcome(record, &verdict{outcome: outcome})
	if t == wire.TypeBreak {
		outcome.Token = held.newest
	}
	if c.server.o.Events.Request != nil {
		c.server.o.Events.Request(Request{Type: t, Code: outcome.Code})
	}
	c.send(&wire.Reply{ID: id, Index: held.index, Clock: c.server.clock(), Outcome: outcome})
}

// forbiddenInHold returns a rejection unless the identity has the right on every name of a hold.
// The message includes only a name that the identity may see.
func forbiddenInHold(who *access.Identity, verb access.Verb, names []string) *verdict {
	i := slices.IndexFunc(names, func(name string) bool { return !mayAll(who, verb, name) })
	if i < 0 {
		return nil
	}
	v := forbidden(who, verb, names[i])
	if maySee(who, names[i]) {
		v.text = "the hold includes other locks: " + v.text
	} else {
		v.text = fmt.Sprintf("the hold includes another lock that %s may not see or %s", who.Name, verb)
	}
	return v
}

// mayAll reports whether the identity has the right on all of the names.
func mayAll(who *access.Identity, verb access.Verb, names ...string) bool {
	for _, name := range names {
		if _, ok := who.May(verb, name); !ok {
			return false
		}
	}
	return true
}

// Leases returns the valid leases on a lock that have this ID, oldest first. The read is
// linearizable, and waits for a leader until ctx ends. It bypasses the access rules, so the caller
// must check them.
func (s *Server) Leases(ctx context.Context, name string, id wire.ID) (leases []locktable.Lease, err error) {
	for v := s.readIndex(ctx); v != nil; v = s.readIndex(ctx) {
		if v.outcome.Code != wire.NoLeader || !rest(ctx, v.wait) {
			return nil, fmt.Errorf("look up lease: %s", v.text)
		}
	}
	s.o.State.View(func(t *locktable.Table) { leases = t.LeasesByID(name, id) })
	return leases, nil
}
