package budget

import (
	"context"
	"time"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
)

const (
	usersTold  = 3           // of each kind, for a budget
	usageStep  = 1000        // records that are read while entries wait: some tenths of a millisecond
	usageTime  = time.Second // for one answer; the next one reads on
	usageRests = 20          // times as long as it took, before the state is read again
)

// Tell returns how full the node is, with those who take most of the state and of the connections.
func (s *State) Tell(ctx context.Context, port *server.Server) (told []wire.Budget) {
	for _, b := range s.All(port) {
		t := wire.Budget{Name: b.Name, Used: b.Used, Limit: b.Limit}
		switch b.Name {
		case "state":
			t.Users = s.takers.most(ctx, s.view)
		case "connections":
			hosts, connections := port.Hosts(usersTold)
			for i, h := range hosts {
				t.Users = append(t.Users, wire.BudgetUser{Used: uint64(connections[i]), Host: h})
			}
		}
		told = append(told, t)
	}
	return told
}

// takers finds out who takes most of the state. To read a large one takes a part of a second: so it is read in steps, which entries do not
// wait for, and no more often than costs a twentieth of a processor.
type takers struct {
	turn chan struct{} // has room for one: its holder uses the fields below

	usage *locktable.Usage // not read to its end yet; nil: none
	took  time.Duration    // so far
	known []wire.BudgetUser
	until time.Time // known is new enough
}

// most returns the sessions that take most, and then the hosts and the names, as of the last time that the whole state was read. It blocks
// for usageTime at most.
func (k *takers) most(ctx context.Context, view func(func(*locktable.Table))) []wire.BudgetUser {
	ctx, cancel := context.WithTimeout(ctx, usageTime)
	defer cancel()
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
	case <-ctx.Done():
		return nil
	}
	began := time.Now()
	if began.Before(k.until) {
		return k.known
	}
	if k.usage == nil {
		k.usage, k.took = locktable.NewUsage(hostOf), 0
	}
	for more := true; more; {
		if ctx.Err() != nil {
			k.took += time.Since(began)
			return k.known
		}
		view(func(t *locktable.Table) { more = k.usage.Read(t, usageStep) })
	}
	k.known = usersOf(view, k.usage)
	k.took += time.Since(began)
	k.usage, k.until = nil, time.Now().Add(usageRests*k.took)
	return k.known
}

// hostOf returns the host that a client has named.
func hostOf(metadata []byte) string {
	m, err := wire.DecodeMetadata(metadata)
	if err != nil {
		return "" // it is free to use another form
	}
	return m.Host
}

// usersOf returns who takes most. Hosts tell of many small sessions, and of leases whose sessions have ended.
func usersOf(view func(func(*locktable.Table)), u *locktable.Usage) (users []wire.BudgetUser) {
	lives, bytes := u.Sessions(10 * usersTold) // some may have ended
	view(func(t *locktable.Table) {
		for i, life := range lives {
			if _, metadata, ok := t.Session(life); ok && len(users) < usersTold {
				shown := life.Shown()
				users = append(users, wire.BudgetUser{Used: uint64(bytes[i]), Life: shown, Metadata: metadata})
			}
		}
	})
	hosts, bytes := u.Hosts(usersTold)
	for i, host := range hosts {
		users = append(users, wire.BudgetUser{Used: uint64(bytes[i]), Host: host})
	}
	prefixes, bytes := u.Prefixes(usersTold)
	for i, prefix := range prefixes {
		users = append(users, wire.BudgetUser{Used: uint64(bytes[i]), Prefix: prefix})
	}
	return users
}
