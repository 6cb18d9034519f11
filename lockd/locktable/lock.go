package locktable

import (
	"slices"
	"time"

	"github.com/lockd/lockd/session"
)

// lock is one name. It exists while it has a holder, a waiter or a lock-delay.
//
// Nearly all locks have one exclusive holder and nobody behind, so this is all that such a lock costs: what else there is to know
// of it follows from its hold. A lock that ever had more has a sharedState.
type lock struct {
	name   string
	sole   *hold // the exclusive holder, if shared is nil
	shared *sharedState
	limit  uint32 // of slots; 0 = read-write
	fixed  bool   // limit was set by SetSlots: it does not follow the requests, and keeps the lock in existence
	lapses bool   // it was, and counts until nobody uses the lock
	gone   bool   // not in the Table any more
	freed  bool   // in Table.freed
	paged  bool   // on a page of the catalog
}

// sharedState is what a lock has beyond one exclusive holder: more holders, waiters, or a past. It is a record of its own.
type sharedState struct {
	lock    *lock
	holders line[hold] // by token
	queue   queue
	members map[*client]*member
	slots   *slots // nil: it is a read-write lock, or has no holder

	floor  uint64 // see lock.floor; the counter when the lock came to be, before the first grant
	newest uint64 // token of the last grant
	last   Ending // how the last hold that ended ended
	left   uint64 // key in Table.left: waiters may be granted, but the entry had no room for it; 0 = no
	shut   place  // while the lock is in Table.freed: the first waiter that it did not admit before
	row    rowState
}

// member is what one session has on a lock with shared state.
type member struct {
	holds []*hold
	waits []*wait
}

// membersMin is how many holders and waiters there are before they are sorted by session. RecordsPerNameMax needs no counting below it.
const membersMin = RecordsPerNameMax

// holdings is what a session has. Both chains are in the order of creation.
type holdings struct {
	client              *client
	firstHold, lastHold *hold
	firstWait, lastWait *wait
	holds, waits        int
	queued              int              // of waits: not decided yet
	leases              int              // that it acquired and that are still held; they do not end with it
	bySeq               map[uint64]*wait // decided ones too, until they are seen
	revoked             []*revocation    // oldest first
	account             *account         // nil: it belongs to nobody
	gone                bool
	row                 rowState
}

type client = session.Session[holdings]

// hold is one grant: who has one lock, or several, under one token.
type hold struct {
	token  uint64
	index  uint64  // of the entry that granted it
	client *client // nil = a lease, or nobody's hold: a lock-delay
	owner  uint64
	lock   *lock // the first
	extra  *extra
	since  time.Duration
	levels uint32 // entered this many times and not left, at least 1
	slot   uint32 // number of its first slot, counted from 1; 0: none, or not known
	mode   Mode
	gone   bool

	prev, next *hold // of the session
	row        rowState
}

// extra is what few holds have.
type extra struct {
	rest      []*lock // all locks after the first
	delay     time.Duration
	lease     session.ID
	ttl       time.Duration // of the lease; 0 = no lease
	until     time.Duration // end of the lease or of the lock-delay
	takenFrom uint64        // token that a lease was taken over from
	acquirer  uint64        // opening index of the session that a lease counts for; 0 = none
	account   *account      // that a lease counts for
	nobody    How           // how it ended, if only its lock-delay is left
	value     []byte
	metadata  []byte
	alarm     *alarm
	steering  *steering
}

var noExtra extra

func (h *hold) more() *extra {
	if h.extra == nil {
		return &noExtra
	}
	return h.extra
}

// locks iterates over the locks of the hold.
func (h *hold) locks(yield func(*lock) bool) {
	if !yield(h.lock) {
		return
	}
	for _, l := range h.more().rest {
		if !yield(l) {
			return
		}
	}
}

// wait is one request in the queues of its locks, and its outcome until a request names it as seen.
type wait struct {
	place   place
	client  *client
	seq     uint64
	owner   uint64
	locks   []*lock // nil once it is decided
	since   time.Duration
	until   time.Duration // Forever or the cluster time at which it gives up
	mode    Mode
	refused uint8  // which of locks refused it last
	count   uint32 // of slots that it wants of each lock; 0 is 1
	delay   time.Duration
	extra   *waitExtra
	value   []byte
	meta    []byte
	outcome Reply // Code 0 while it waits
	alarm   *alarm
	gone    bool

	prev, next *wait // of the session
	row        rowState
}

// waitExtra is what few waits have.
type waitExtra struct {
	lease   session.ID
	ttl     time.Duration // of the lease; 0 = no lease
	parent  uint64        // see Acquire.Parent
	minHold time.Duration // see Acquire.MinHold
}

var noWaitExtra waitExtra

func newWaitExtra(x waitExtra) *waitExtra {
	if x == noWaitExtra {
		return nil
	}
	y := new(waitExtra)
	*y = x
	return y
}

func (w *wait) more() *waitExtra {
	if w.extra == nil {
		return &noWaitExtra
	}
	return w.extra
}

func (l *lock) add(h *hold) {
	s := l.shared
	if s == nil {
		l.sole = h
		return
	}
	s.holders.push(h.token, h)
	if h.mode == Slot {
		s.takeSlots(h)
	}
	if h.client == nil {
		return
	}
	if m := s.memberOf(h.client); m != nil {
		m.holds = append(m.holds, h)
	}
}

func (l *lock) remove(h *hold) {
	s := l.shared
	if s == nil {
		l.sole = nil
		return
	}
	s.holders.remove(h.token)
	if h.mode == Slot {
		s.giveSlots(h)
	}
	s.leave(h)
}

// leave takes a hold out of its session's member: it ends, or goes on without a session.
func (s *sharedState) leave(h *hold) {
	if m := s.members[h.client]; m != nil && h.client != nil {
		m.holds = without(m.holds, h)
		s.dropEmpty(h.client, m)
	}
}

func (s *sharedState) enqueue(w *wait) {
	s.queue.push(w)
	if m := s.memberOf(w.client); m != nil {
		m.waits = append(m.waits, w)
	}
}

func (s *sharedState) dequeue(w *wait) {
	s.queue.remove(w)
	if m := s.members[w.client]; m != nil {
		m.waits = without(m.waits, w)
		s.dropEmpty(w.client, m)
	}
}

func (s *sharedState) dropEmpty(c *client, m *member) {
	if len(m.holds)+len(m.waits) == 0 {
		delete(s.members, c)
	}
}

func without[T comparable](list []T, gone T) []T {
	for i, x := range list {
		if x == gone {
			return append(list[:i], list[i+1:]...)
		}
	}
	return list
}

// memberOf returns the session's member to add to, or nil while there are too few to be sorted. The shared state that
// grows to that size is sorted here, and the caller's addition, which is in its lines already, with it.
func (s *sharedState) memberOf(c *client) *member {
	if s.members == nil {
		if s.holders.len()+s.queue.len() < membersMin {
			return nil
		}
		s.members = make(map[*client]*member)
		for h := range s.holders.all {
			if h.client != nil {
				m := s.part(h.client)
				m.holds = append(m.holds, h)
			}
		}
		for w := range s.queue.all {
			m := s.part(w.client)
			m.waits = append(m.waits, w)
		}
		return nil
	}
	return s.part(c)
}

func (s *sharedState) part(c *client) *member {
	m := s.members[c]
	if m == nil {
		m = &member{}
		s.members[c] = m
	}
	return m
}

// share gives the lock shared state, if it has none.
func (l *lock) share(floor uint64) *sharedState {
	if l.shared == nil {
		l.shared = &sharedState{lock: l, floor: floor, newest: floor}
		if h := l.sole; h != nil {
			l.shared.floor, l.shared.newest = h.token, h.token
			if how := h.more().nobody; how != NotEnded {
				l.shared.last = Ending{How: how, Token: h.token}
			}
			l.sole = nil
			l.add(h)
		}
	}
	return l.shared
}

// holder returns the hold of this token, or nil.
func (l *lock) holder(token uint64) *hold {
	if l.shared != nil {
		return l.shared.holders.get(token)
	}
	if l.sole != nil && l.sole.token == token {
		return l.sole
	}
	return nil
}

// empty reports whether nothing keeps the lock in existence.
func (l *lock) empty() bool {
	return l.sole == nil && !l.fixed && (l.shared == nil || l.shared.holders.len() == 0 && l.shared.queue.len() == 0)
}

// partOf returns how many records the session has here, and the hold or wait of this owner, if it has one.
func (l *lock) partOf(s *client, owner uint64) (n int, h *hold, w *wait) {
	count := func(x *hold) {
		if x.client == s {
			n++
			if x.owner == owner {
				h = x
			}
		}
	}
	if l.shared == nil {
		if l.sole != nil {
			count(l.sole)
		}
		return n, h, nil
	}
	holds, waits := l.shared.holders.all, l.shared.queue.all
	if l.shared.members != nil {
		m := l.shared.members[s]
		if m == nil {
			return 0, nil, nil
		}
		holds, waits = slices.Values(m.holds), slices.Values(m.waits)
	}
	for x := range holds {
		count(x)
	}
	for x := range waits {
		if x.client == s {
			n++
			if x.owner == owner {
				w = x
			}
		}
	}
	return n, h, w
}
