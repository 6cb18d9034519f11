package client

import "github.com/lockd/lockd/internal/protocol/wire"

// Usage describes the resource usage of a node.
type Usage struct {
	Budgets []Budget

	// Identities contains the usage and quotas of this client's identity. If the client is
	// permitted to see all locks, it covers all identities.
	Identities []IdentityUsage
}

// A Budget is a node's limit on one resource, along with the current usage. Requests that would
// exceed the limit are rejected or delayed.
type Budget struct {
	// Name identifies the resource. Later versions may add to these names:
	//
	//   - "state": bytes used by locks, sessions and waiters
	//   - "connections": client connections
	//   - "handshakes": concurrent TLS handshakes
	//   - "buffers": bytes of partially received frames and unread responses
	//   - "commands": bytes of commands that have no response yet
	//   - "keepalives": keepalives that are waiting for the leader
	Name string

	Used  uint64
	Limit uint64

	// Users lists the top consumers, if they are known. It contains three groups: sessions, hosts
	// and lock prefixes. Each group is sorted by descending usage, and the same usage can be
	// counted in more than one group.
	Users []BudgetUser
}

// A BudgetUser is a consumer of a budget: one session, all sessions on a host, or all locks whose
// names start with Prefix.
type BudgetUser struct {
	Person
	Session SessionID // zero unless the consumer is a session
	Prefix  string
	Used    uint64
}

// Percent returns the usage as a percentage of the limit.
func (b Budget) Percent() int { return int(b.Used * 100 / max(b.Limit, 1)) }

// IdentityUsage reports the usage and quotas of an identity that is named in the access rules.
type IdentityUsage struct {
	Name string
	Has  Quota // current usage
	May  Quota // limits; a zero field is unlimited
}

// Quota contains an identity's resource counts. It is used for both usage and limits. The counts
// are cluster-wide unless noted otherwise.
type Quota struct {
	Sessions uint32
	Holds    uint32 // includes leases; queued requests also count toward this limit
	Waits    uint32 // queued requests
	Requests uint32 // per second

	Connections uint32 // to the responding node only
}

func newIdentityUsages(r *wire.StatusReply) (usages []IdentityUsage) {
	for _, i := range r.Identities {
		usages = append(usages, IdentityUsage{Name: i.Name, Has: Quota(i.Used), May: Quota(i.Limit)})
	}
	return usages
}

func newUsage(r *wire.StatusReply) *Usage {
	usage := &Usage{Identities: newIdentityUsages(r)}
	for _, b := range r.Budgets {
		budget := Budget{Name: b.Name, Used: b.Used, Limit: b.Limit}
		for i := range b.Consumers {
			u := &b.Consumers[i]
			user := BudgetUser{
				Person:  decodeDescription(u.Metadata).person(),
				Session: SessionID(u.Session.Public()),
				Prefix:  u.Prefix,
				Used:    u.Used,
			}
			if u.Host != "" {
				user.Host = u.Host
			}
			budget.Users = append(budget.Users, user)
		}
		usage.Budgets = append(usage.Budgets, budget)
	}
	return usage
}
