package policy

import (
	"net"
	"sync/atomic"

	"github.com/lockd/lockd/internal/frontend/server/quota"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

// Caller describes a client as it presents itself in the handshake.
type Caller struct {
	Address    net.Addr
	Credential []byte   // empty if there is none
	CertNames  []string // names in the verified certificate; see CertNames
	IsHTTP     bool     // the HTTP API acts on behalf of the client
}

// Principal holds a client's credentials, and its identity under this node's access rules.
// Identify, Check and Authorize must be called from one goroutine, the connection's reader. All
// other methods are safe for concurrent use.
type Principal struct {
	policy  *Policy
	address net.Addr
	isHTTP  bool
	auth    access.AuthInfo // credentials from the handshake
	// rules are the access rules under which the identity was resolved, or nil if access control is
	// off. Only the connection's reader uses this field.
	rules    *access.Rules
	identity atomic.Pointer[access.Identity] // nil if access control is off
	quota    quota.Conn                      // counts the connection toward its identity's limit
}

// NewPrincipal returns the principal of a new connection. It has no identity before
// [Principal.Identify].
func (p *Policy) NewPrincipal(c Caller) *Principal {
	auth := access.AuthInfo{Names: c.CertNames}
	if len(c.Credential) > 0 {
		auth.Credential = new(access.HashOf(c.Credential))
	}
	return &Principal{policy: p, address: c.Address, isHTTP: c.IsHTTP, auth: auth}
}

// Identity returns the client's identity, or nil if access control is off.
func (p *Principal) Identity() *access.Identity { return p.identity.Load() }

// Identify resolves the identity of a new connection. It audits a failure.
func (p *Principal) Identify() error {
	_, err := p.identify()
	if err != nil && p.policy.opts.Audit != nil {
		p.audit(request.AuditRecord{Type: wire.TypeHello, Code: wire.Unauthenticated, Text: err.Error()})
	}
	return err
}

// identify updates the client's identity if the access rules have changed. It returns the current
// rules, or nil if access control is off.
func (p *Principal) identify() (rules *access.Rules, err error) {
	if p.policy.opts.Access == nil {
		return nil, nil
	}
	rules = p.policy.opts.Access()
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

// Reidentify resolves the identity under the current rules, without waiting for the client's next
// request. Access control must be on.
func (p *Principal) Reidentify() (*access.Identity, error) {
	identity, err := p.policy.opts.Access().Identify(p.auth)
	if err != nil {
		return nil, err
	}
	// Update the identity now, because even an idle client receives lease events.
	p.identity.Store(identity)
	p.policy.quotas.Reassign(&p.quota, identity)
	return identity, nil
}

// CanSee reports whether the client has permission to see the named lock.
func (p *Principal) CanSee(name string) bool { return request.MaySee(p.identity.Load(), name) }

// RedactCycle clears the name and metadata of each deadlock step whose lock the client may not see.
func (p *Principal) RedactCycle(cycle []wire.DeadlockStep) {
	for i := range cycle {
		if !p.CanSee(cycle[i].Name) {
			cycle[i].Name, cycle[i].Metadata = "", nil
		}
	}
}
