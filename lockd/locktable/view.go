package locktable

import (
	"iter"
	"math"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// Validity says what a token is worth.
type Validity = locktypes.Validity

// What CheckToken answers.
const (
	Valid = locktypes.Valid
	Past  = locktypes.Stale
	Free  = locktypes.Free
)

// Check is the answer of CheckToken.
type Check = locktypes.Check

// Holder is a hold as readers see it.
type Holder struct {
	Token    uint64
	Session  session.Life // zero for a lease and for nobody
	Owner    uint64
	Mode     Mode
	Since    time.Duration // cluster time
	Levels   int
	Names    []string
	Lease    session.ID
	Until    time.Duration // end of the lease, or of the lock-delay of a hold that has ended; 0 = the session's
	Ended    How           // not NotEnded: nobody's, only its lock-delay runs
	Value    []byte
	Metadata []byte     // its own, or else its session's
	Slots    []uint32   // numbers of its slots of this lock, from 0; none if it was granted before cluster version 3
	Broken   *BreakMark // nil: nobody has broken it
}

// Waiter is a wait as readers see it.
type Waiter struct {
	Session  session.Life
	Seq      uint64
	Owner    uint64
	Mode     Mode
	Since    time.Duration // cluster time
	Until    time.Duration // cluster time, or Forever
	Names    []string
	Value    []byte
	Metadata []byte // the same
	Priority uint8
	Count    int // of slots that it wants; 1 if it wants none
}

// View is one lock at the last applied entry. Nothing in it changes afterwards.
type View struct {
	Name    string
	Limit   uint32   // of slots; 0 = read-write
	Fixed   bool     // Limit was set by SetSlots
	Holders []Holder // in the order of their tokens, at most as many as were asked for
	Waiters []Waiter // in their order, likewise
	Held    int      // how many hold it, nobody's holds counted
	Queue   int      // how many wait
	Floor   uint64
	Newest  uint64
	Last    Ending
}

// Index returns the index and the term of the last applied entry.
func (t *Table) Index() (index, term uint64) { return t.index, t.term }

// Clock returns the cluster time.
func (t *Table) Clock() time.Duration { return t.clock }

// Counter returns the last token that was granted.
func (t *Table) Counter() uint64 { return t.counter }

// Incarnation returns the cluster's incarnation, and until when it grants nothing.
func (t *Table) Incarnation() (incarnation [16]byte, embargo time.Duration) {
	return t.incarnation, t.embargo
}

// Lives iterates over the living sessions in the order in which they were opened, for [session.Keeper.Start].
func (t *Table) Lives() iter.Seq[session.Terms] { return t.LivesAfter(0) }

// LivesAfter iterates over those that were opened after an entry. It looks at no others.
func (t *Table) LivesAfter(index uint64) iter.Seq[session.Terms] {
	return func(yield func(session.Terms) bool) {
		if index == math.MaxUint64 {
			return
		}
		for s := t.opened.from(index + 1); s != nil; s = t.opened.after(s.client.Life().Index) {
			if s.client.Alive() && !yield(s.client.Terms()) {
				return
			}
		}
	}
}

// LifeOf returns the life of the living session that has this id.
func (t *Table) LifeOf(id session.ID) (life session.Life, ok bool) {
	if c := t.sessions.Named(id); c != nil {
		return c.Life(), true
	}
	return session.Life{}, false
}

// LifeAt returns the life that was opened by this entry.
func (t *Table) LifeAt(index uint64) (life session.Life, ok bool) {
	if c := t.sessions.At(index); c != nil && c.Alive() {
		return c.Life(), true
	}
	return session.Life{}, false
}

// Session returns the terms and the metadata of a life; ok is false if it is unknown or dead.
func (t *Table) Session(life session.Life) (terms session.Terms, metadata []byte, ok bool) {
	c := t.sessions.Find(life)
	if c == nil {
		return session.Terms{}, nil, false
	}
	return c.Terms(), c.Metadata(), true
}

// SessionTotal returns how many holds, waits and leases a session has; 0 if it is unknown.
func (t *Table) SessionTotal(life session.Life) int {
	c := t.sessions.Find(life)
	if c == nil {
		return 0
	}
	return c.Held.holds + c.Held.waits + c.Held.leases
}

// Repeats reports whether a command was applied before, so that it is answered as it was then and makes nothing grow. Of a TakeLease it is not
// known.
func (t *Table) Repeats(cmd Command) bool {
	var q *Request
	switch c := cmd.(type) {
	case *Open:
		return t.sessions.Named(c.ID) != nil
	case *Acquire:
		q = &c.Request
	case *SetValue:
		q = &c.Request
	default:
		return false
	}
	c := t.sessions.Find(q.Session)
	if c == nil {
		return false
	}
	_, verdict := c.Judge(q.Seq)
	return verdict == session.Repeat || c.Held.bySeq[q.Seq] != nil
}

// Len returns how many locks, alive sessions and dead sessions with records there are.
func (t *Table) Len() (locks, living, dead int) {
	living, dead = t.sessions.Len()
	return len(t.locks), living, dead
}

// Totals returns how many holds and how many waits there are; those of the dead count until their records are collected, and those of
// nobody until their lock-delay is over.
func (t *Table) Totals() (holds, waits int) { return t.holds, t.waits }

// CheckToken says what a token of a name is worth.
func (t *Table) CheckToken(name string, token uint64) Check {
	l := t.locks[name]
	if l == nil {
		return Check{Validity: Free}
	}
	check := Check{Validity: Free, Floor: l.floor()}
	if l.shared != nil {
		check.Newest = l.shared.newest
	} else {
		check.Newest = l.sole.token
	}
	if h := l.holder(token); h != nil && t.valid(h) {
		check.Validity = Valid
	} else if t.newestHolder(l) != 0 {
		check.Validity = Past
	}
	return check
}

// Lock returns the lock of this name with the first most of its holders and of its waiters; ok tells whether it exists.
func (t *Table) Lock(name string, most int) (v View, ok bool) {
	l := t.locks[name]
	if l == nil || !t.exists(l) {
		return View{}, false
	}
	v = View{Name: name, Limit: l.limit, Fixed: l.fixed, Floor: l.floor(), Held: t.holdersOf(l), Queue: t.queued(l)}
	if l.shared == nil {
		v.Newest = l.sole.token
		v.Holders = t.viewHold(v.Holders, l, l.sole)
	} else {
		v.Newest, v.Last = l.shared.newest, l.shared.last
		for h := range l.shared.holders.all {
			if len(v.Holders) >= most {
				break
			}
			v.Holders = t.viewHold(v.Holders, l, h)
		}
		for w := range l.shared.queue.all {
			if len(v.Waiters) >= most {
				break
			}
			if t.waiting(w) {
				v.Waiters = append(v.Waiters, viewWait(w))
			}
		}
	}
	return v, true
}

func (t *Table) viewHold(list []Holder, l *lock, h *hold) []Holder {
	if !t.blocks(h) {
		return list
	}
	x := h.more()
	v := Holder{
		Token: h.token, Owner: h.owner, Mode: h.mode, Since: h.since, Levels: int(h.levels), Lease: x.lease, Until: x.until,
		Ended: x.nobody, Value: x.value, Metadata: x.metadata, Broken: h.steered().broken,
	}
	for _, n := range h.slotsOf(l) {
		v.Slots = append(v.Slots, n-1)
	}
	if h.client != nil {
		v.Session, v.Metadata = h.client.Life(), metadataOf(x.metadata, h.client)
	}
	if !t.valid(h) && x.nobody == NotEnded {
		how, _ := t.endOf(h)
		v.Session, v.Ended, v.Until, v.Value, v.Metadata = session.Life{}, how, t.takenUntil(h), nil, nil
	}
	for l := range h.locks {
		v.Names = append(v.Names, l.name)
	}
	return append(list, v)
}

// metadataOf is that of a hold or a wait: its session's, if it has none of its own.
func metadataOf(own []byte, c *client) []byte {
	if len(own) > 0 {
		return own
	}
	return c.Metadata()
}

func viewWait(w *wait) Waiter {
	v := Waiter{
		Session: w.client.Life(), Seq: w.seq, Owner: w.owner, Mode: w.mode, Since: w.since, Until: w.until, Value: w.value,
		Metadata: metadataOf(w.meta, w.client), Priority: priorityOf(w.place), Count: w.width(),
	}
	for _, l := range w.locks {
		v.Names = append(v.Names, l.name)
	}
	return v
}

// Names returns all names that begin with prefix, in their order.
func (t *Table) Names(prefix string) []string { return t.NamesAfter(prefix, "", len(t.locks)) }

// NamesAfter returns the first names that begin with prefix and come after another one, in their order, at most so many. It looks at
// no more locks than it returns, but for those of dead sessions.
func (t *Table) NamesAfter(prefix, after string, most int) []string {
	var names []string
	for l := range t.catalog.from(max(prefix, after)) {
		if len(names) >= most || !strings.HasPrefix(l.name, prefix) {
			break
		}
		if l.name != after && t.exists(l) {
			names = append(names, l.name)
		}
	}
	return names
}

// holdersOf counts the holds that keep others out.
func (t *Table) holdersOf(l *lock) (n int) {
	switch {
	case l.shared == nil:
		return t.holders(l).holders
	case !t.unsettled():
		return l.shared.holders.len()
	}
	for h := range l.shared.holders.all {
		if t.blocks(h) {
			n++
		}
	}
	return n
}

// Wait returns the outcome of a wait of a living session, Queued while it is undecided; ok tells whether it is known.
func (t *Table) Wait(life session.Life, seq uint64) (r Reply, ok bool) {
	c := t.sessions.Find(life)
	if c == nil {
		return Reply{}, false
	}
	w := c.Held.bySeq[seq]
	switch {
	case w == nil:
		return Reply{}, false
	case w.outcome.Code != 0:
		return w.outcome, true
	}
	return Reply{Code: Queued, Index: w.index(), Ahead: t.position(w)}, true
}
