package model

import (
	"slices"
	"time"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// Model is the state.
type Model struct {
	index, counter uint64
	clock          time.Duration
	now            time.Duration // the clock, or the time of the deadline that is firing
	embargo        time.Duration
	incarnation    [16]byte
	version        uint64 // of the cluster

	living  map[session.ID]*client
	dead    []*client // that still have something
	locks   map[string]*lock
	holds   map[uint64]*hold            // by token
	endings map[string]locktable.Ending // how the last hold of a name ended badly that is no lock now
	due     []deadline                  // in their order

	asked   string  // by the request that runs
	freed   []*lock // something left these
	left    []*lock // these had somebody to grant to while nothing could be granted
	effects []locktable.Effect
}

// client is a session.
type client struct {
	session.Terms
	acked   uint64
	results map[uint64]result
	holds   map[uint64]*hold // by token
	waits   map[uint64]*wait // by number, decided ones until they are seen
	revoked []locktable.Revocation
	account string
	how     locktable.How // NotEnded while it lives
	at      time.Duration // of the end
	died    uint64        // index of the end
}

// result is the stored answer to a request.
type result struct {
	reply locktable.Reply
	asked string // empty if that is not known
}

// lock is a name that somebody holds or waits for.
type lock struct {
	name    string
	limit   uint32 // of slots; 0 = read-write
	fixed   bool   // by SetSlots
	lapses  bool   // it was fixed, and counts until nobody uses the lock
	floor   uint64
	floored bool
	last    locktable.Ending
	holders []*hold // by token
	queue   []*wait // in their order, the undecided
	shut    place   // the first waiter that it did not admit before something left it
}

type hold struct {
	token, index uint64
	client       *client // nil for a lease and for nobody's hold
	owner        uint64
	names        []string
	mode         locktable.Mode
	levels       int
	delay        time.Duration
	lease        session.ID
	account      string        // of a lease
	until        time.Duration // of a lease or a lock-delay
	takenFrom    uint64
	nobody       locktable.How // how it ended, if only its lock-delay is left
	value        []byte
	count        int                 // of slots
	slots        map[string][]uint32 // their numbers in each lock; those that were granted before cluster version 3 have none
	parent       uint64              // token
	broken       *locktable.BreakMark
	successor    *wait
	minUntil     time.Duration // end of the minimum hold time of a session hold
	retainedAs   locktable.How // how the session hold ended, if this lease only enforces its minimum
}

type wait struct {
	place
	seq     uint64
	client  *client
	ask     *locktable.Acquire
	until   time.Duration
	outcome locktable.Reply // Code 0 while it waits
}

// place is where a request stands: who has a higher priority is before all with a lower one.
type place struct {
	priority uint8
	index    uint64
}

func (p place) before(q place) bool {
	return p.priority > q.priority || p.priority == q.priority && p.index < q.index
}

// New returns the empty state.
func New() *Model {
	return &Model{
		version: locktable.VersionFirst, living: map[session.ID]*client{}, locks: map[string]*lock{}, holds: map[uint64]*hold{},
		endings: map[string]locktable.Ending{},
	}
}

// Apply applies an entry. The effects are valid until the next call.
func (m *Model) Apply(index, term uint64, cmd locktable.Command, stamp time.Duration) (locktable.Reply, []locktable.Effect) {
	m.index, m.effects = index, m.effects[:0]
	decided := term
	switch c := cmd.(type) {
	case *locktable.Expire:
		decided = max(c.Term, 1)
	case *locktable.Tick:
		decided = max(c.Term, 1)
	case *locktable.Upgrade:
		decided = max(c.Term, 1)
	case *locktable.EndBroken:
		decided = max(c.Term, 1)
	case *locktable.EndEmbargo:
		decided = max(c.Term, 1)
	}
	if decided != term {
		return locktable.Reply{Code: locktable.Ignored, Index: index}, nil
	}
	m.clock = max(m.clock, stamp)
	m.fireDue()
	reply := locktable.Reply{Code: locktable.Invalid}
	known := m.version >= locktable.VersionSteering || !steers(cmd)
	if a, ok := cmd.(*locktable.Acquire); ok && a.MinHold > 0 && m.version < locktable.VersionMinHold {
		known = false
	}
	if known && (m.version >= locktable.VersionAccounts || locktable.Needs(cmd) < locktable.VersionAccounts) {
		reply = m.execute(cmd)
	}
	if reply.Index == 0 {
		reply.Index = index
	}
	return reply, m.effects
}

func (m *Model) execute(cmd locktable.Command) locktable.Reply {
	switch c := cmd.(type) {
	case *locktable.Open:
		return m.open(c)
	case *locktable.Close:
		s := m.alive(c.Session)
		if s == nil {
			return locktable.Reply{Code: locktable.SessionUnknown}
		}
		m.die(s, locktable.Closed)
		m.collect()
	case *locktable.Expire:
		for _, life := range c.Lives {
			if s := m.alive(life); s != nil && !c.Waiters {
				m.die(s, locktable.Expired)
			} else if s != nil && s.onlyWaits() {
				m.die(s, locktable.Closed)
			}
		}
		m.collect()
	case *locktable.Tick:
		m.tick()
	case *locktable.Upgrade:
		if m.version == 1 && len(m.dead) > 0 {
			return locktable.Reply{Code: locktable.Ignored}
		}
		m.version = max(m.version, c.Version)
	case *locktable.Incarnate:
		return m.incarnate(c)
	case *locktable.Acquire:
		return m.acquire(c)
	case *locktable.Release:
		return m.release(c)
	case *locktable.Cancel:
		return m.cancel(c)
	case *locktable.SetValue:
		return m.setValue(c)
	case *locktable.RenewLease:
		return m.renewLease(c)
	case *locktable.ReleaseLease:
		return m.releaseLease(c)
	case *locktable.TakeLease:
		return m.takeLease(c)
	default:
		return m.steer(cmd)
	}
	return locktable.Reply{Code: locktable.OK}
}

func (m *Model) effect(e locktable.Effect) { m.effects = append(m.effects, e) }

// sum adds a length to a time without going beyond all time.
func sum(from, length time.Duration) time.Duration {
	if length >= locktable.Forever-from {
		return locktable.Forever
	}
	return from + length
}

func without[T comparable](list []T, gone T) []T {
	return slices.DeleteFunc(list, func(x T) bool { return x == gone })
}
