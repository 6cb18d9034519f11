package client

import "github.com/lockd/lockd/internal/protocol/wire"

// Usage tells how full a node is.
type Usage struct {
	Budgets []Budget
	// Identities tells what this client has of what the access rules of the node allow it; who may see all locks is told of everybody.
	Identities []IdentityUsage
}

// Budget is how much a node has of something that it may have only so much of. What would go beyond is refused, or has to wait.
type Budget struct {
	// Name is state (bytes of locks, sessions and waits), connections (of clients), handshakes (of TLS, at one time), buffers (bytes of
	// frames that have not come whole and of answers that are not read), commands (bytes without an answer), keepalives (that wait for the
	// leader), or one that a later release knows.
	Name  string
	Used  uint64
	Limit uint64
	Users []BudgetUser // who takes most, where that is known: sessions, hosts, groups of locks, of each the largest first. They overlap
}

// BudgetUser takes a part of a budget. It is a session; or all of a host; or all locks whose names begin with Prefix.
type BudgetUser struct {
	Person
	Session SessionID // zero: it is none
	Prefix  string
	Used    uint64
}

// Percent returns how many percent of it are used.
func (b Budget) Percent() int { return int(b.Used * 100 / max(b.Limit, 1)) }

// IdentityUsage is what somebody has whom access rules name, and what he may have at a time.
type IdentityUsage struct {
	Name string
	Has  Quota
	May  Quota // 0: without limit
}

// Quota is how much somebody has, or may have, in the whole cluster.
type Quota struct {
	Sessions uint32
	Holds    uint32 // of locks, leases included; what somebody waits for is a part of what he may have
	Waits    uint32
	Requests uint32 // in a second

	Connections uint32 // to the node that was asked
}

func identitiesOf(r *wire.StatusReply) (all []IdentityUsage) {
	for _, i := range r.Identities {
		all = append(all, IdentityUsage{Name: i.Name, Has: Quota(i.Has), May: Quota(i.May)})
	}
	return all
}

func usageOf(r *wire.StatusReply) *Usage {
	if len(r.Budgets) == 0 {
		return nil
	}
	u := &Usage{Identities: identitiesOf(r)}
	for _, b := range r.Budgets {
		told := Budget{Name: b.Name, Used: b.Used, Limit: b.Limit}
		for i := range b.Users {
			of := &b.Users[i]
			user := BudgetUser{Person: person(of.Metadata), Session: SessionID(of.Life.Public()), Prefix: of.Prefix, Used: of.Used}
			if of.Host != "" {
				user.Host = of.Host
			}
			told.Users = append(told.Users, user)
		}
		u.Budgets = append(u.Budgets, told)
	}
	return u
}
