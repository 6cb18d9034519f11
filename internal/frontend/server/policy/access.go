package policy

import (
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

// Check returns a rejection if the access rules do not allow a request, and otherwise nil. It
// audits the rejection.
func (p *Principal) Check(m wire.Message, firstName string) *request.Result {
	res := p.checkAccess(m, firstName)
	if res != nil && p.policy.opts.Audit != nil {
		p.auditOutcome(request.NewAuditRecord(m, firstName, nil), res)
	}
	return res
}

// checkAccess checks the lock names in a request against the access rules, and returns a rejection
// or nil. If the request refers to a hold of several locks, Authorize checks the locks that the
// request does not name.
func (p *Principal) checkAccess(m wire.Message, firstName string) *request.Result {
	rules, err := p.identify()
	if err != nil {
		return request.Reject(wire.Unauthenticated, 0, err.Error())
	}
	if rules == nil {
		return nil
	}
	perm := request.TypeOf(m.Type()).Permission
	if perm.Scope == request.NoLocks {
		return nil
	}
	if perm.Verb == "" { // fail closed if the type is not in the table of request types
		perm.Verb = access.Admin
	}
	identity := p.identity.Load()
	names := request.Names(m, firstName)
	if perm.Scope == request.AnyLock || len(names) == 0 {
		if !identity.AllowsAny(perm.Verb) {
			return p.withRemedy(Deny(identity, perm.Verb, ""))
		}
		names = nil
	}
	filtered, exempt := request.TypeOf(m.Type()).Filtered, request.TypeOf(m.Type()).Exempt
	for _, name := range names {
		_, ok := identity.Allows(perm.Verb, name)
		if !ok && filtered != nil && filtered(m) {
			ok = len(identity.AllowedPrefixes(perm.Verb, name)) > 0
		}
		if !ok && exempt != nil {
			ok = exempt(p.policy.localKey(name), identity, m, name)
		}
		if !ok {
			return p.withRemedy(Deny(identity, perm.Verb, name))
		}
	}
	if open, ok := m.(*wire.Open); ok && open.Session != open.Session.Private() {
		return request.Reject(wire.Forbidden, 0,
			"session ID is not private, so other clients could use the session; update the client")
	}
	return nil
}

// Deny returns the rejection for a request that no rule allows. The message lists the identity's
// permissions, which helps to spot a mistyped name.
func Deny(identity *access.Identity, verb access.Verb, name string) *request.Result {
	code := wire.Forbidden
	if identity.Name == access.Anonymous {
		code = wire.Unauthenticated
	}
	return request.Reject(code, 0, identity.DenialMessage(verb, name))
}

// withRemedy adds the client's settings to a denial if the client has not tried to authenticate.
// They do not apply to the callers of the HTTP API.
func (p *Principal) withRemedy(denial *request.Result) *request.Result {
	if p.auth.Credential == nil && len(p.auth.Names) == 0 && !p.isHTTP {
		denial.Text += " (to authenticate, set LOCKD_CERT and LOCKD_KEY, or LOCKD_CREDENTIAL_FILE)"
	}
	return denial
}

// AllowsAll reports whether the identity has the permission on all of the names.
func AllowsAll(identity *access.Identity, verb access.Verb, names ...string) bool {
	for _, name := range names {
		if _, ok := identity.Allows(verb, name); !ok {
			return false
		}
	}
	return true
}
