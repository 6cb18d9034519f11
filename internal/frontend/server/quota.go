package server

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

// sessionQuotaRetryAfter is the retry delay for an Open that exceeds the session quota.
const sessionQuotaRetryAfter = time.Second

// checkRate checks a request against the rate limit of the client's identity. If the request is
// within the limit, checkRate counts it as in flight and returns the name of the identity.
// Otherwise it returns a rejection. The name is empty if access control is off.
func (c *client) checkRate(urgent bool) (name string, res *result) {
	identity := c.identity.Load()
	if identity == nil {
		return "", nil
	}
	if retryAfter := c.server.quotas.Admit(identity, urgent); retryAfter > 0 {
		return "", rejection(wire.Overloaded, retryAfter,
			fmt.Sprintf("%s has reached its quota of %d requests per second", identity.Name, identity.Quota.Requests))
	}
	return identity.Name, nil
}

// setAccount attaches the client's identity and quotas to a command.
func (c *client) setAccount(cmd locktable.Command) {
	if identity := c.identity.Load(); identity != nil {
		limit := identity.Quota
		locktable.SetAccount(cmd,
			&locktable.Account{Name: identity.Name, Sessions: limit.Sessions, Holds: limit.Holds, Waits: limit.Waits})
	}
}

// translateQuotaCode converts the lock table's quota codes, which are not part of the protocol,
// into rejections. It returns other results unchanged.
func (c *client) translateQuotaCode(cmd *command, res *result) *result {
	code := locktable.Code(res.outcome.Code)
	if code < locktable.SessionQuota || code > locktable.WaitQuota {
		return res
	}
	if cmd.kind == wire.TypeCancel { // the request to be canceled was rejected by a quota
		canceled := *res
		canceled.outcome.Code = wire.Cancelled
		return &canceled
	}
	// The client has no identity if this node has no access rules. It can still get a quota code by
	// retrying a request that was first sent to another node.
	name, limit := "the identity", access.Quota{}
	if identity := c.identity.Load(); identity != nil {
		name, limit = identity.Name, identity.Quota
	}
	quotaText := func(resource string, limit uint32) string {
		if limit == 0 {
			return fmt.Sprintf("%s has reached its quota of %s", name, resource)
		}
		return fmt.Sprintf("%s has reached its quota of %d %s", name, limit, resource)
	}
	switch code {
	case locktable.SessionQuota: // retryable: sessions may expire and free the quota
		return rejection(wire.Overloaded, sessionQuotaRetryAfter, quotaText("sessions", limit.Sessions))
	case locktable.WaitQuota:
		return rejection(wire.Forbidden, 0, quotaText("waiting requests", limit.Waits))
	default:
		return rejection(wire.Forbidden, 0, quotaText("held or requested locks", limit.Holds))
	}
}

// IdentityUsage holds the current usage and the quotas of an identity. A zero quota means
// unlimited.
type IdentityUsage struct {
	Name  string
	Used  access.Quota
	Limit access.Quota
}

// Identities returns the usage of every identity in the access rules, and of removed identities
// that still have an account in the lock table. It returns nil if access control is off.
func (s *Server) Identities() (usages []IdentityUsage) {
	if s.opts.Access == nil {
		return nil
	}
	rules := s.opts.Access()
	used := make(map[string]access.Quota)
	for _, name := range rules.Identities() {
		used[name] = access.Quota{}
	}
	s.opts.State.View(func(t *locktable.Table) {
		for a := range t.Accounts() {
			used[a.Name] = access.Quota{Sessions: uint32(a.Sessions), Holds: uint32(a.Holds), Waits: uint32(a.Waits)}
		}
	})
	for _, name := range slices.Sorted(maps.Keys(used)) {
		usage := IdentityUsage{Name: name, Used: used[name]}
		usage.Used.Requests, usage.Used.Connections = s.quotas.Usage(name)
		if identity := rules.Identity(name); identity != nil {
			usage.Limit = identity.Quota
		}
		usages = append(usages, usage)
	}
	return usages
}

// visibleIdentities returns the usage entries that the caller may see. If seeAll is true, these are
// the entries of all identities. Otherwise it is only the caller's own entry.
func (q *query) visibleIdentities(usages []IdentityUsage, seeAll bool) (visible []wire.IdentityUsage) {
	for _, usage := range usages {
		if seeAll || (q.identity != nil && usage.Name == q.identity.Name) {
			visible = append(visible,
				wire.IdentityUsage{Name: usage.Name, Used: wire.Quota(usage.Used), Limit: wire.Quota(usage.Limit)})
		}
	}
	return visible[:min(len(visible), wire.MaxEntries)]
}
