package server

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

// principal holds a client's credentials, and its identity under this node's access rules.
type principal struct {
	auth access.AuthInfo // credentials from the handshake
	// rules are the access rules under which the identity was resolved, or nil if access control is
	// off. Only the connection's reader uses this field.
	rules    *access.Rules
	identity atomic.Pointer[access.Identity] // nil if access control is off
}

// setAuthInfo records the credential and the certificate names that the client presented.
func (p *principal) setAuthInfo(stream *conn.Stream, hello *wire.Hello) {
	if len(hello.Credential) > 0 {
		hash := access.HashOf(hello.Credential)
		p.auth.Credential = &hash
	}
	switch c := stream.NetConn().(type) {
	case interface{ ConnectionState() tls.ConnectionState }:
		p.auth.Names = CertNames(c.ConnectionState().VerifiedChains)
	case *inProcessConn:
		p.auth.Names = c.certNames
	}
}

// CertNames returns the names in the leaf certificate of the first verified chain, in order of
// precedence: URIs, DNS names, email addresses and the common name.
func CertNames(verified [][]*x509.Certificate) (names []string) {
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

// identify updates the client's identity if the access rules have changed. It returns the current
// rules, or nil if access control is off.
func (p *principal) identify(s *Server) (rules *access.Rules, err error) {
	if s.opts.Access == nil {
		return nil, nil
	}
	rules = s.opts.Access()
	if rules != p.rules {
		identity, err := rules.Identify(p.auth)
		if err != nil {
			return nil, err
		}
		p.identity.Store(identity)
		p.rules = rules
	}
	return rules, nil
}

// requestNames returns the lock names or prefixes in m. For request types that have at most one
// name, it returns firstName.
func requestNames(m wire.Message, firstName string) []string {
	if names := requestTypes[m.Type()].names; names != nil {
		return names(m)
	}
	return []string{firstName}
}

// checkAccess checks the lock names in a request against the access rules, and returns a rejection
// or nil. If the request refers to a hold of several locks, the method authorize checks the locks
// that the request does not name.
func (c *client) checkAccess(m wire.Message, firstName string) *result {
	rules, err := c.identify(c.server)
	if err != nil {
		return rejection(wire.Unauthenticated, 0, err.Error())
	}
	if rules == nil {
		return nil
	}
	perm := requestTypes[m.Type()].permission
	if perm.scope == noLocks {
		return nil
	}
	if perm.verb == "" { // fail closed if the type is not in requestTypes
		perm.verb = access.Admin
	}
	identity := c.identity.Load()
	names := requestNames(m, firstName)
	if perm.scope == anyLock || len(names) == 0 {
		if !identity.AllowsAny(perm.verb) {
			return c.withRemedy(accessDenied(identity, perm.verb, ""))
		}
		names = nil
	}
	filtered, exempt := requestTypes[m.Type()].filtered, requestTypes[m.Type()].exempt
	for _, name := range names {
		_, ok := identity.Allows(perm.verb, name)
		if !ok && filtered != nil && filtered(m) {
			ok = len(identity.AllowedPrefixes(perm.verb, name)) > 0
		}
		if !ok && exempt != nil {
			ok = exempt(c.server, identity, m, name)
		}
		if !ok {
			return c.withRemedy(accessDenied(identity, perm.verb, name))
		}
	}
	if open, ok := m.(*wire.Open); ok && open.Session != open.Session.Private() {
		return rejection(wire.Forbidden, 0,
			"session ID is not private, so other clients could use the session; update the client")
	}
	return nil
}

// accessDenied returns the rejection for a request that no rule allows. The message lists the
// identity's permissions, which helps to spot a mistyped name.
func accessDenied(identity *access.Identity, verb access.Verb, name string) *result {
	code := wire.Forbidden
	if identity.Name == access.Anonymous {
		code = wire.Unauthenticated
	}
	return rejection(code, 0, identity.DenialMessage(verb, name))
}

// withRemedy adds the client's settings to a denial if the client has not tried to authenticate.
// They do not apply to the callers of the HTTP API.
func (c *client) withRemedy(denial *result) *result {
	_, isHTTP := c.NetConn().(*inProcessConn)
	if c.auth.Credential == nil && len(c.auth.Names) == 0 && !isHTTP {
		denial.text += " (to authenticate, set LOCKD_CERT and LOCKD_KEY, or LOCKD_CREDENTIAL_FILE)"
	}
	return denial
}

// AccessChanged must be called when Options.Access starts to return new rules. The rules apply to
// all later requests, including those on open connections.
func (s *Server) AccessChanged() {
	s.mu.Lock()
	clients := slices.Collect(maps.Keys(s.clients))
	s.mu.Unlock()
	for _, c := range clients {
		c.recheckAccess()
	}
}

// recheckAccess closes the connection if the current rules no longer recognize the client, or no
// longer allow its watch or one of its queued requests. Closing the connection also ends a
// forbidden queued request: the client reconnects and retries it, the retry is rejected, and the
// client then cancels the request.
func (c *client) recheckAccess() {
	identity, err := c.server.opts.Access().Identify(c.auth)
	if err != nil {
		c.Shutdown(conn.NewCloseError(wire.Unauthenticated, err.Error()))
		return
	}
	// Update the identity now, because even an idle client receives lease events.
	c.identity.Store(identity)
	c.server.quotas.Reassign(&c.quota, identity)
	if w := c.watcher.Load(); w != nil {
		if _, ok := identity.Allows(access.Watch, w.Name()); !ok {
			c.Shutdown(conn.NewCloseError(wire.Forbidden,
				fmt.Sprintf("%s is no longer allowed to watch %q", identity.Name, w.Name())))
		}
	}
	if name, ok := c.findForbiddenWait(identity); ok {
		c.Shutdown(conn.NewCloseError(wire.Forbidden,
			fmt.Sprintf("%s is no longer allowed to hold %q", identity.Name, name)))
	}
}

// findForbiddenWait returns a lock that one of the client's sessions is waiting for, but that the
// identity may not hold.
func (c *client) findForbiddenWait(identity *access.Identity) (lock string, found bool) {
	sessions := c.server.subscriptions.sessions(c)
	c.server.opts.State.View(func(t *locktable.Table) {
		for _, id := range sessions {
			for name := range t.WaitsOf(id) {
				if _, ok := identity.Allows(access.Hold, name); !ok {
					lock, found = name, true
					return
				}
			}
		}
	})
	return lock, found
}

// canSee reports whether the client has permission to see the named lock.
func (c *client) canSee(name string) bool {
	identity := c.identity.Load()
	return identity == nil || maySee(identity, name)
}

func maySee(identity *access.Identity, name string) bool {
	_, ok := identity.Allows(access.See, name)
	return ok
}

// redactCycle clears the name and metadata of each deadlock step whose lock the client may not see.
func (c *client) redactCycle(cycle []wire.DeadlockStep) {
	for i := range cycle {
		if !c.canSee(cycle[i].Name) {
			cycle[i].Name, cycle[i].Metadata = "", nil
		}
	}
}

// canSeeAll reports whether the caller has permission to see every lock.
func (q *query) canSeeAll() bool { return q.identity == nil || maySee(q.identity, "") }

// visiblePrefixes returns the sorted, disjoint prefixes of the locks that start with prefix and
// that the caller may see.
func (q *query) visiblePrefixes(prefix string) []string {
	if q.identity == nil {
		return []string{prefix}
	}
	return q.identity.AllowedPrefixes(access.See, prefix)
}

// visibleNames returns the subset of names that the caller may see.
func (q *query) visibleNames(names []string) []string {
	if q.identity == nil {
		return names
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !maySee(q.identity, name) })
}

// redactLock removes the lock names that the caller may not see from a lock's holders and waiters.
// It also replaces each lease ID with its fingerprint, because the ID authorizes releasing the
// lease. The ID is kept only if the caller may break every lock of the lease.
func (q *query) redactLock(l *wire.Lock) {
	if q.identity == nil {
		return
	}
	for i := range l.Holders {
		h := &l.Holders[i]
		mayBreak := allowsAll(q.identity, access.Break, h.Names...)
		h.Names = q.visibleNames(h.Names)
		if !mayBreak && h.Lease != (wire.ID{}) {
			h.Lease = h.Lease.Fingerprint()
		}
	}
	for i := range l.Waiters {
		l.Waiters[i].Names = q.visibleNames(l.Waiters[i].Names)
	}
}
