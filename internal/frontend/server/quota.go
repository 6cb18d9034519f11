package server

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/lockd/locktable"
)

// sessionPatience is when to ask again for a session that is one too many.
const sessionPatience = time.Second

// withinRate lets a request pass that is not above the rate of its identity, and returns the one that it counts for until it is answered: "" if there is none.
func (c *client) withinRate(t wire.Type) (name string, v *verdict) {
	who := c.who.Load()
	if who == nil {
		return "", nil
	}
	if wait := c.server.quotas.Admit(who, requestTypes[t].urgent); wait > 0 {
		return "", refusal(wire.Overloaded, wait, fmt.Sprintf("%s makes %d requests per second, as many as it may", who.Name, who.AtMost.Requests))
	}
	return who.Name, nil
}

// onBehalf tells the lock table whose a command is, and what he may have, once all nodes can apply that.
func (c *client) onBehalf(cmd locktable.Command) {
	if who := c.who.Load(); who != nil && c.server.version.Load() >= locktable.VersionAccounts {
		most := who.AtMost
		locktable.SetAccount(cmd, &locktable.Account{Name: who.Name, Sessions: most.Sessions, Holds: most.Holds, Waits: most.Waits})
	}
}

// overQuota puts into words that the lock table has refused a command because of a quota: clients do not know the codes. Other verdicts stay as they are.
func (c *client) overQuota(cmd *command, v *verdict) *verdict {
	code := locktable.Code(v.outcome.Code)
	if code < locktable.SessionQuota || code > locktable.WaitQuota {
		return v
	}
	if cmd.kind == wire.TypeCancel { // it was refused what it gives up
		told := *v
		told.outcome.Code = wire.Cancelled
		return &told
	}
	name, most := "the identity", access.Quota{} // of who repeats on a node without rules what another one has refused
	if who := c.who.Load(); who != nil {
		name, most = who.Name, who.AtMost
	}
	text := func(of string, most uint32) string {
		if most == 0 {
			return fmt.Sprintf("%s has as many %s as it may", name, of)
		}
		return fmt.Sprintf("%s has as many %s as it may: %d", name, of, most)
	}
	switch code {
	case locktable.SessionQuota: // one that a program has lost, or left behind, is over in a moment
		return refusal(wire.Overloaded, sessionPatience, text("sessions", most.Sessions))
	case locktable.WaitQuota:
		return refusal(wire.Forbidden, 0, text("requests that wait", most.Waits))
	default:
		return refusal(wire.Forbidden, 0, text("locks, held or waited for,", most.Holds))
	}
}

// Identity is what somebody has, and what he may have at a time; 0 is without limit.
type Identity struct {
	Name string
	Has  access.Quota
	May  access.Quota
}

// Identities returns what everybody has whom the rules name, or who had something before they changed. It is empty without rules.
func (s *Server) Identities() (all []Identity) {
	if s.o.Access == nil {
		return nil
	}
	rules := s.o.Access()
	has := make(map[string]access.Quota)
	for _, name := range rules.Identities() {
		has[name] = access.Quota{}
	}
	s.o.State.View(func(t *locktable.Table) {
		for a := range t.Accounts() {
			has[a.Name] = access.Quota{Sessions: uint32(a.Sessions), Holds: uint32(a.Holds), Waits: uint32(a.Waits)}
		}
	})
	for _, name := range slices.Sorted(maps.Keys(has)) {
		i := Identity{Name: name, Has: has[name]}
		i.Has.Requests, i.Has.Connections = s.quotas.Usage(name)
		if who := rules.Identity(name); who != nil {
			i.May = who.AtMost
		}
		all = append(all, i)
	}
	return all
}

// tellIdentities returns what a client is told of them: all if it may see all locks, else what it has itself.
func (q *query) tellIdentities(all []Identity, everybody bool) (told []wire.Identity) {
	for _, i := range all {
		if everybody || q.who != nil && i.Name == q.who.Name {
			told = append(told, wire.Identity{Name: i.Name, Has: wire.Quota(i.Has), May: wire.Quota(i.May)})
		}
	}
	return told[:min(len(told), wire.MostMax)]
}
