package policy

import (
	"crypto/tls"
	"maps"
	"slices"

	"github.com/lockd/lockd/internal/frontend/server/local"
	"github.com/lockd/lockd/internal/frontend/server/quota"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

// Options configures a [Policy].
type Options struct {
	Replica *local.Replica
	// Access returns the current access rules. If nil, access control is off.
	Access func() *access.Rules
	// CurrentTLS returns the configuration that verifies new clients. Without TLS, the function or
	// its result is nil.
	CurrentTLS func() *tls.Config
	// Audit receives the audit records, and must not block. If nil, auditing is off.
	Audit func(request.AuditRecord)
}

// Policy holds the access rules of a node and the usage of each identity. It is safe for concurrent
// use.
type Policy struct {
	opts   Options
	quotas quota.Tracker
}

// New returns a policy.
func New(opts Options) *Policy { return &Policy{opts: opts} }

// HasRules reports whether access control is on.
func (p *Policy) HasRules() bool { return p.opts.Access != nil }

// RecordApplied counts an applied command toward the request rate of the named identity.
func (p *Policy) RecordApplied(name string) { p.quotas.RecordApplied(name) }

// IdentityUsage holds the current usage and the quotas of an identity. A zero quota means
// unlimited.
type IdentityUsage struct {
	Name  string
	Used  access.Quota
	Limit access.Quota
}

// Identities returns the usage of every identity in the access rules, and of removed identities
// that still have an account in the lock table. It returns nil if access control is off.
func (p *Policy) Identities() (usages []IdentityUsage) {
	if p.opts.Access == nil {
		return nil
	}
	rules := p.opts.Access()
	used := make(map[string]access.Quota)
	for _, name := range rules.Identities() {
		used[name] = access.Quota{}
	}
	p.opts.Replica.View(func(t *locktable.Table) {
		for a := range t.Accounts() {
			used[a.Name] = access.Quota{Sessions: uint32(a.Sessions), Holds: uint32(a.Holds), Waits: uint32(a.Waits)}
		}
	})
	for _, name := range slices.Sorted(maps.Keys(used)) {
		usage := IdentityUsage{Name: name, Used: used[name]}
		usage.Used.Requests, usage.Used.Connections = p.quotas.Usage(name)
		if identity := rules.Identity(name); identity != nil {
			usage.Limit = identity.Quota
		}
		usages = append(usages, usage)
	}
	return usages
}

// FindForbiddenWait returns a lock that one of the sessions is waiting for, but that the identity
// may not hold.
func (p *Policy) FindForbiddenWait(identity *access.Identity, sessions []wire.ID) (lock string, found bool) {
	p.opts.Replica.View(func(t *locktable.Table) {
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

// localKey returns the key on the named lock in this node's state, or the zero value.
func (p *Policy) localKey(name string) (key locktable.KeyState) {
	p.opts.Replica.View(func(t *locktable.Table) {
		if state := t.Key(name, 0); state.IsKey {
			key = state
		}
	})
	return key
}
