package server

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/lockd/locktable"
)

// visitor is who a client is, by the rules of this node.
type visitor struct {
	proof access.Proof                    // as it was shown in the beginning
	rules *access.Rules                   // by which who was found; nil: none are in force. It belongs to the goroutine that reads
	who   atomic.Pointer[access.Identity] // nil: no rules are in force
}

// prove notes what a client has shown to be known.
func (v *visitor) prove(stream *conn.Stream, hello *wire.Hello) {
	if len(hello.Credential) > 0 {
		hash := access.HashOf(hello.Credential)
		v.proof.Credential = &hash
	}
	switch c := stream.NetConn().(type) {
	case interface{ ConnectionState() tls.ConnectionState }:
		v.proof.Names = NamesOf(c.ConnectionState().VerifiedChains)
	case *inside:
		v.proof.Names = c.names
	}
}

// NamesOf returns the names in a certificate that was verified, the most telling first.
func NamesOf(verified [][]*x509.Certificate) (names []string) {
	if len(verified) == 0 || len(verified[0]) == 0 {
		return nil
	}
	c := verified[0][0]
	for _, u := range c.URIs {
		names = append(names, u.String())
	}
	names = append(append(names, c.DNSNames...), c.EmailAddresses...)
	if c.Subject.CommonName != "" {
		names = append(names, c.Subject.CommonName)
	}
	return names
}

// identify returns who the client is by the rules in force; rules is nil if there are none.
func (v *visitor) identify(s *Server) (rules *access.Rules, err error) {
	if s.o.Access == nil {
		return nil, nil
	}
	if rules = s.o.Access(); rules != v.rules {
		who, err := rules.Identify(v.proof)
		if err != nil {
			return nil, err
		}
		v.who.Store(who)
		v.rules = rules
	}
	return rules, nil
}

// namesIn returns the lock names or prefixes in a request whose first name is first.
func namesIn(m wire.Message, first string) []string {
	if names := requestTypes[m.Type()].names; names != nil {
		return names(m)
	}
	return []string{first}
}

// allows checks the names in a request against the rules, and returns a rejection or nil. First is
// the first name in the request. The other names of a hold are checked by authorize.
func (c *client) allows(m wire.Message, first string) *verdict {
	rules, err := c.identify(c.server)
	if err != nil {
		return refusal(wire.Unauthenticated, 0, err.Error())
	}
	if rules == nil {
		return nil
	}
	need := requestTypes[m.Type()].permission
	if need.scope == noLocks {
		return nil
	}
	if need.verb == "" { // fail closed if the type has no row
		need.verb = access.Admin
	}
	who := c.who.Load()
	names := namesIn(m, first)
	if need.scope == anyLock || len(names) == 0 {
		if !who.Somewhere(need.verb) {
			return forbidden(who, need.verb, "")
		}
		names = nil
	}
	for _, name := range names {
		if _, ok := who.May(need.verb, name); !ok {
			return forbidden(who, need.verb, name)
		}
	}
	if open, ok := m.(*wire.Open); ok && open.Session != open.Session.Private() {
		return refusal(wire.Forbidden, 0, "others could read the id of this session, and use it; update the client")
	}
	return nil
}

// forbidden is the verdict on what no rule allows. It tells what is allowed, so that a wrong name shows.
func forbidden(who *access.Identity, v access.Verb, name string) *verdict {
	code := wire.Forbidden
	if who.Name == access.Anonymous {
		code = wire.Unauthenticated
	}
	return refusal(code, 0, who.Refusal(v, name))
}

// AccessChanged tells that Options.Access returns other rules than before. They hold for every request from here on, on open connections too.
func (s *Server) AccessChanged() {
	s.mu.Lock()
	clients := slices.Collect(maps.Keys(s.clients))
	s.mu.Unlock()
	for _, c := range clients {
		c.obey()
	}
}

// obey ends the connection of a client whom the rules do not know any more, or who watches or waits for what they do not allow any more. Whoever waits asks
// again over the next connection, is refused, and cancels its wait.
func (c *client) obey() {
	who, err := c.server.o.Access().Identify(c.proof)
	if err != nil {
		c.Shutdown(conn.NewCloseError(wire.Unauthenticated, err.Error()))
		return
	}
	c.who.Store(who) // also of a client that asks for nothing and is told of its leases
	c.server.quotas.Reassign(&c.quota, who)
	if w := c.watcher.Load(); w != nil {
		if _, ok := who.May(access.Watch, w.Name()); !ok {
			c.Shutdown(conn.NewCloseError(wire.Forbidden, fmt.Sprintf("%s may not watch %q any more", who.Name, w.Name())))
		}
	}
	if name, ok := c.waitsAgainst(who); ok {
		c.Shutdown(conn.NewCloseError(wire.Forbidden, fmt.Sprintf("%s may not hold %q any more", who.Name, name)))
	}
}

// waitsAgainst returns a lock that a session of the client waits for, and may not hold.
func (c *client) waitsAgainst(who *access.Identity) (forbidden string, found bool) {
	sessions := c.server.subscriptions.sessions(c)
	c.server.o.State.View(func(t *locktable.Table) {
		for _, id := range sessions {
			for name := range t.WaitsOf(id) {
				if _, ok := who.May(access.Hold, name); !ok {
					forbidden, found = name, true
					return
				}
			}
		}
	})
	return forbidden, found
}

// sees reports whether the client may know of a lock.
func (c *client) sees(name string) bool {
	who := c.who.Load()
	return who == nil || maySee(who, name)
}

func maySee(who *access.Identity, name string) bool {
	_, ok := who.May(access.See, name)
	return ok
}

// hideCycle leaves the steps of a deadlock, and takes out of them what the client may not know.
func (c *client) hideCycle(cycle []wire.Waits) {
	for i := range cycle {
		if !c.sees(cycle[i].Name) {
			cycle[i].Name, cycle[i].Metadata = "", nil
		}
	}
}

// seesAll reports whether who asks may read of every lock.
func (q *query) seesAll() bool { return q.who == nil || maySee(q.who, "") }

// seen returns those of the names that who asks may know.
func (q *query) seen(names []string) []string {
	if q.who == nil {
		return names
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !maySee(q.who, name) })
}

// hide removes the names that the caller may not see from a lock's holders and waiters. A lease ID
// allows releasing the lease, so it is replaced by its fingerprint unless the caller may break
// every name of the lease.
func (q *query) hide(l *wire.Lock) {
	if q.who == nil {
		return
	}
	for i := range l.Holders {
		h := &l.Holders[i]
		breaks := mayAll(q.who, access.Break, h.Names...)
		h.Names = q.seen(h.Names)
		if !breaks && h.Lease != (wire.ID{}) {
			h.Lease = h.Lease.Fingerprint()
		}
	}
	for i := range l.Waiters {
		l.Waiters[i].Names = q.seen(l.Waiters[i].Names)
	}
}
