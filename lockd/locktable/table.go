package locktable

import (
	"fmt"
	"time"

	"github.com/lockd/lockd/session"
)

// Table is the replicated state and the machine that moves it. See the package's documentation for how it is driven.
type Table struct {
	index, term uint64        // of the last entry
	clock       time.Duration // cluster time; only ever forwards
	counter     uint64        // last token
	version     uint64        // of the cluster; only ever up
	incarnation [16]byte
	embargo     time.Duration // nothing is granted before
	forgot      session.End   // of the sessions that ended with the incarnation before

	sessions    *session.Table[holdings]
	opened      line[holdings] // the same sessions, by the index at which they were opened
	locks       map[string]*lock
	catalog     catalog // the same locks in order
	alarms      alarms
	left        line[sharedState] // locks whose waiters may be granted, by sharedState.left
	tombstones  tombstones
	broken      map[uint64]*hold // holds of sessions that wait for their EndBroken, by token
	revocations line[revocation] // by index
	takenOver   map[uint64]*hold // leases by the token that they were taken over from
	leaseIDs    leaseIDs
	children    children
	accounts    map[string]*account
	size        int // see Size
	holds       int // in locks
	waits       int // in queues

	// While an entry is applied:
	now      time.Duration // what is due by it counts as fired: the clock, or the time of the alarm that is firing
	freed    []*lock       // something left these; their waiters are to be looked at
	unserved int           // of freed: looking at each may change its record
	cost     Cost
	ordinals uint64
	effects  []Effect
	timings  []Timing
	events   []Event
	found    []*lock // of the names of a request
	mark     uint32  // of the request, see markOf
	cycle    []Waits // of the reply Deadlock
	decoder  decoder
	known    func([]byte) string

	changes changes
}

// Cost is what an entry took.
type Cost struct {
	Records int // changed, one that was changed twice counted twice
	Bytes   int // about what they have
	Steps   int // records that were looked at to decide, besides those of the command itself
}

// Cost returns what the last entry took.
func (t *Table) Cost() Cost { return t.cost }

// What an entry may have changed for another unit of work to begin: of what is due, of what counts as gone at the names of the command, of
// grants to waiters. Each leaves room for those after it. One unit, a hold of NamesMax names that ends and whose end is remembered for
// each, and then the command itself fit between the last and EntryRecordsMax.
const (
	roomForDue    = EntryRecordsMax * 4 / 10
	roomForName   = EntryRecordsMax * 5 / 10
	roomForGrants = EntryRecordsMax * 6 / 10
	roomForBytes  = EntryBytesMax - 4*ValueMax
)

// stepsPerRecord is how many steps an entry may take for each record that it may change.
const stepsPerRecord = EntryStepsMax / EntryRecordsMax

// NewTable returns the empty state, before the first entry.
func NewTable() *Table {
	t := &Table{
		version:    VersionFirst,
		sessions:   session.NewTable[holdings](),
		locks:      make(map[string]*lock),
		takenOver:  make(map[uint64]*hold),
		leaseIDs:   make(leaseIDs),
		children:   make(children),
		accounts:   make(map[string]*account),
		tombstones: tombstones{byName: make(map[string]*tombstone)},
	}
	t.known = t.nameOf
	return t
}

// nameOf returns the name as a string, the one of the lock if there is one.
func (t *Table) nameOf(name []byte) string {
	if l := t.locks[string(name)]; l != nil {
		return l.name
	}
	return string(name)
}

// Apply applies one committed entry. Index rises with every call. An error means that the bytes are no command of a version known
// here: the node must stop, for it cannot know the state any more. Everything else, a command that breaks a rule included, is a Reply.
func (t *Table) Apply(index, term uint64, data []byte) (Applied, error) {
	if index <= t.index {
		return Applied{}, fmt.Errorf("apply entry %d: entry %d is applied", index, t.index)
	}
	cmd, err := t.decoder.decode(data, t.known)
	if err != nil {
		return Applied{}, fmt.Errorf("apply entry %d: %w", index, err)
	}
	if up, ok := cmd.(*Upgrade); ok {
		if err := checkVersion(up.Version); err != nil {
			return Applied{}, fmt.Errorf("apply entry %d: %w", index, err)
		}
	}
	t.index, t.term = index, term
	if clear(t.effects); cap(t.effects) > effectsKept {
		t.effects = nil
	}
	if clear(t.events); cap(t.events) > effectsKept {
		t.events = nil
	}
	clear(t.timings)
	t.effects, t.timings, t.events, t.cost, t.ordinals, t.cycle = t.effects[:0], t.timings[:0], t.events[:0], Cost{}, 0, nil
	if decidedIn := termOf(cmd); decidedIn != 0 && decidedIn != term {
		return Applied{Reply: Reply{Code: Ignored, Index: index}}, nil
	}
	// The stamp only moves the clock; what follows is decided by the clock alone.
	t.clock = max(t.clock, cmd.header().Stamp)
	t.fireDue()
	t.pruneRevocations()
	reply := t.execute(cmd)
	if reply.Index == 0 {
		reply.Index = index
	}
	applied := Applied{Reply: reply, Effects: t.effects, Timings: t.timings, Events: t.events, Cycle: t.cycle}
	if a := cmd.header().For; a != nil {
		applied.Account = a.Name
	}
	return applied, nil
}

// Skip notes a committed entry that is no command. Index rises with every call of Skip and Apply.
func (t *Table) Skip(index, term uint64) error {
	if index <= t.index {
		return fmt.Errorf("skip entry %d: entry %d is applied", index, t.index)
	}
	t.index, t.term = index, term
	return nil
}

// effectsKept is more than any entry needs but the beginning of an incarnation, which ends every session.
const effectsKept = 8 * EntryRecordsMax

// termOf returns the term in which the leader decided a command of its own, 0 for a client's.
func termOf(cmd Command) uint64 {
	switch c := cmd.(type) {
	case *Expire:
		return max(c.Term, 1)
	case *Tick:
		return max(c.Term, 1)
	case *Upgrade:
		return max(c.Term, 1)
	case *EndBroken:
		return max(c.Term, 1)
	case *EndEmbargo:
		return max(c.Term, 1)
	}
	return 0
}

// execute applies cmd if it is valid at the current cluster version. Servers reject invalid
// commands before they reach the log, but the table cannot rely on that.
func (t *Table) execute(cmd Command) Reply {
	if a := cmd.header().For; Needs(cmd) > t.version || a != nil && a.Name == "" || cmd.validate(t.version) != nil {
		return Reply{Code: Invalid}
	}
	return cmd.apply(t)
}

// tick goes on with what is left over: grants first, then the records of the dead.
func (t *Table) tick() Reply {
	for t.clock >= t.embargo && t.left.len() > 0 && t.hasRoom(roomForGrants) {
		l := t.left.first().lock
		t.free(l)
		t.notLeft(l)
		t.promoteFreed()
	}
	t.collect()
	return Reply{Code: OK}
}

// Work tells the Keeper what cluster time has to do in this state.
func (t *Table) Work() session.Work {
	w := session.Work{Clock: t.clock, Left: t.sessions.Dead() != nil}
	if first := t.alarms.first(); first != nil {
		w.Pending, w.Next = true, first.at
		w.Left = w.Left || first.at <= t.clock
	}
	switch {
	case t.clock >= t.embargo:
		w.Left = w.Left || t.left.len() > 0
	case !w.Pending || t.embargo < w.Next:
		w.Pending, w.Next = true, t.embargo
	}
	return w
}

// hasRoom reports whether the entry has changed less than this many records, and not too many bytes, in as many steps as this allows.
func (t *Table) hasRoom(records int) bool {
	c := &t.cost
	if t.version > VersionFirst && (c.Records+t.unserved >= records || c.Steps >= stepsPerRecord*records) {
		return false
	}
	return c.Records < records && c.Bytes < roomForBytes
}

// ordinal returns a number above all before it, in this entry and in all earlier ones.
func (t *Table) ordinal() uint64 {
	t.ordinals++
	return t.index<<ordinalBits | t.ordinals
}

// ordinalBits is enough for what one entry may touch.
const ordinalBits = 12

func (t *Table) effect(e Effect) { t.effects = append(t.effects, e) }

// waited notes how long a wait took, held how long a hold did, until a time that is not before its begin.
func (t *Table) waited(name string, took time.Duration, code Code) {
	t.timings = append(t.timings, Timing{Name: name, Took: max(took, 0), Code: code})
}

func (t *Table) held(h *hold, until time.Duration, how How) {
	t.timings = append(t.timings, Timing{Name: h.lock.name, Took: max(until-h.since, 0), How: how})
}

// changed tells the watchers of every name of a hold.
func (t *Table) changed(h *hold) {
	for l := range h.locks {
		t.effect(Effect{Kind: Changed, Name: l.name, Token: t.newestHolder(l)})
	}
}

// newestHolder returns the token of the lock's newest valid hold, 0 if it has none.
func (t *Table) newestHolder(l *lock) uint64 {
	if l.shared == nil {
		if l.sole != nil && t.valid(l.sole) {
			return l.sole.token
		}
		return 0
	}
	h := l.shared.holders.last()
	for n := 0; h != nil && !t.valid(h) && (n < RecordsPerNameMax || t.version == VersionFirst); n++ {
		h = l.shared.holders.previous(h.token)
	}
	if h == nil || !t.valid(h) {
		return 0
	}
	return h.token
}
