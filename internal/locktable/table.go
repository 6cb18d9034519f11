package locktable

import (
	"fmt"
	"time"

	"github.com/lockd/lockd/session"
)

// Table is the replicated state machine for sessions and locks. See the package documentation for
// its usage.
type Table struct {
	index, term    uint64        // last applied entry
	clock          time.Duration // cluster time; never decreases
	lastToken      uint64        // last token issued
	version        uint64        // cluster version; never decreases
	incarnation    [16]byte
	embargoEnd     time.Duration // cluster time before which no locks are granted
	incarnationEnd session.End   // end record of the sessions of the previous incarnation
	// lastUnclaimedToken is the last token that was issued before cluster version 9.
	lastUnclaimedToken uint64

	sessions        *session.Table[holdings]
	sessionsByIndex orderedList[holdings] // the same sessions, ordered by index
	sessionHolds    orderedList[hold]     // the holds of all sessions, by token
	locks           map[string]*lock
	catalog         catalog // the same locks, ordered by name
	deadlines       deadlineHeap
	deferredLocks   orderedList[expandedState] // locks with deferred grants, by deferredKey
	tombstones      tombstones
	runs            runs
	ledgers         ledgers
	brokenHolds     map[uint64]*hold        // session holds that await an EndBroken, by token
	revocations     orderedList[revocation] // by entry index
	// takeovers maps the token of a lease that was taken over to the lease that replaced it.
	takeovers   map[uint64]*hold
	leaseIDs    leaseIDs
	children    childIndex
	accounts    map[string]*account
	keysByOwner map[keyOwner]int
	size        int // see Size
	holds       int // number of holds, including lock-delays
	waiters     int // number of queued waiters

	// The following fields are valid only while an entry is being applied.
	//
	// now is the time up to which deadlines count as passed. It equals clock, except while a
	// deadline is firing, when it is the time of that deadline.
	now            time.Duration
	freedLocks     []*lock // locks that lost a hold or waiter and must be scanned
	unscannedLocks int     // number of freed locks whose scan may still change a record
	cost           Cost
	reservedBytes  int // bytes that the command has yet to write; see UpdateKeys.payloadSize
	lastOrdinal    uint64
	effects        []Effect
	timings        []Timing
	events         []Event
	requestedLocks []*lock        // locks of the current Acquire; see findLocks
	fingerprint    uint32         // see requestFingerprint
	cycle          []DeadlockStep // the cycle if the reply is Deadlock
	decoder        decoder
	intern         func([]byte) string

	changes changeTracker
}

// Cost is the amount of work that an entry performed.
type Cost struct {
	Records int // number of record changes, including repeated changes of one record
	Bytes   int // approximate encoded size of those changes
	Steps   int // number of records examined, other than the command's own
}

// Cost returns the cost of the last applied entry.
func (t *Table) Cost() Cost { return t.cost }

// Budgets for the phases of an entry: firing deadlines, cleaning up the locks that the command
// names, and granting waiters. A phase starts another unit of work only while the entry has changed
// fewer records than the phase's budget, so each phase leaves capacity for the later ones.
//
// The margin between grantBudget and MaxEntryRecords is enough for the command itself and the
// largest unit of work. That unit is ending a hold with MaxNames names and adding a tombstone and a
// run record for each name.
const (
	deadlineBudget = MaxEntryRecords * 4 / 10
	cleanupBudget  = MaxEntryRecords * 5 / 10
	grantBudget    = MaxEntryRecords * 6 / 10
	byteBudget     = MaxEntryBytes - 4*MaxValueLen
)

// stepsPerRecord converts a budget of records into a budget of steps.
const stepsPerRecord = MaxEntrySteps / MaxEntryRecords

// NewTable returns an empty table to which no entry has been applied.
func NewTable() *Table {
	t := &Table{
		version:     VersionFirst,
		sessions:    session.NewTable[holdings](),
		locks:       make(map[string]*lock),
		takeovers:   make(map[uint64]*hold),
		leaseIDs:    make(leaseIDs),
		children:    make(childIndex),
		accounts:    make(map[string]*account),
		keysByOwner: make(map[keyOwner]int),
		tombstones:  tombstones{byName: make(map[string]*tombstone)},
		runs:        runs{byName: make(map[string]*run)},
		ledgers:     ledgers{byName: make(map[string]*ledger)},
	}
	t.intern = t.internName
	return t
}

// internName converts name to a string. If the lock exists, it returns the lock's string to avoid
// an allocation.
func (t *Table) internName(name []byte) string {
	if l := t.locks[string(name)]; l != nil {
		return l.name
	}
	return string(name)
}

// Apply applies one committed entry. The index must increase with every call.
//
// Apply returns an error if data is malformed or requires a newer build. The node must then stop,
// because it can no longer compute the replicated state. All other failures, including invalid
// fields, are reported in the reply.
func (t *Table) Apply(index, term uint64, data []byte) (Applied, error) {
	if index <= t.index {
		return Applied{}, fmt.Errorf("apply entry %d: entry %d is already applied", index, t.index)
	}
	cmd, err := t.decoder.decode(data, t.intern)
	if err != nil {
		return Applied{}, fmt.Errorf("apply entry %d: %w", index, err)
	}
	if upgrade, ok := cmd.(*Upgrade); ok {
		if err := checkVersion(upgrade.Version); err != nil {
			return Applied{}, fmt.Errorf("apply entry %d: %w", index, err)
		}
	}
	t.index, t.term = index, term
	clear(t.effects)
	if cap(t.effects) > maxRetainedEffects {
		t.effects = nil
	}
	clear(t.events)
	if cap(t.events) > maxRetainedEffects {
		t.events = nil
	}
	clear(t.timings)
	t.effects = t.effects[:0]
	t.timings = t.timings[:0]
	t.events = t.events[:0]
	t.cost = Cost{}
	t.lastOrdinal = 0
	t.cycle = nil
	if leaderTerm := termOf(cmd); leaderTerm != 0 && leaderTerm != term {
		return Applied{Reply: Reply{Code: Ignored, Index: index}}, nil
	}
	// The timestamp may be behind the clock, so it is used only here. All other code must read
	// t.clock.
	t.clock = max(t.clock, cmd.header().Stamp)
	t.reservedBytes = 0
	switch c := cmd.(type) {
	case *UpdateKeys:
		t.reservedBytes = c.payloadSize()
	case *RaiseTokens:
		if t.accepts(c) {
			t.lastToken = max(t.lastToken, c.Seed)
		}
	}
	t.fireDeadlines()
	t.pruneRevocations()
	t.pruneRuns()
	reply := t.execute(cmd)
	if reply.Index == 0 {
		reply.Index = index
	}
	applied := Applied{Reply: reply, Effects: t.effects, Timings: t.timings, Events: t.events, Cycle: t.cycle}
	applied.AcquiresOrReleases = IsAcquisition(cmd) || isRelease(cmd)
	if a := cmd.header().For; a != nil {
		applied.Account = a.Name
	}
	return applied, nil
}

// Skip advances the table past a committed entry that contains no command. The index must increase
// with every call to Skip or Apply.
func (t *Table) Skip(index, term uint64) error {
	if index <= t.index {
		return fmt.Errorf("skip entry %d: entry %d is already applied", index, t.index)
	}
	t.index, t.term = index, term
	return nil
}

// maxRetainedEffects is the maximum capacity of an effect or event buffer that is reused. Only
// Incarnate, which ends every session, can exceed it.
const maxRetainedEffects = 8 * MaxEntryRecords

// termOf returns the term in which the leader created one of its own commands, or 0 for a client's
// command.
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

// accepts reports whether cmd is valid at the current cluster version. Servers reject invalid
// commands before they reach the log, but the table cannot rely on that.
func (t *Table) accepts(cmd Command) bool {
	a := cmd.header().For
	return RequiredVersion(cmd) <= t.version && (a == nil || a.Name != "") && validate(cmd, t.version) == nil
}

// execute applies cmd if it is valid.
func (t *Table) execute(cmd Command) Reply {
	if !t.accepts(cmd) {
		return Reply{Code: Invalid}
	}
	return cmd.apply(t)
}

// tick continues deferred work. It grants waiters first and then removes the records of ended
// sessions.
func (t *Table) tick() Reply {
	for t.clock >= t.embargoEnd && t.deferredLocks.len() > 0 && t.hasBudget(grantBudget) {
		l := t.deferredLocks.first().lock
		t.markForScan(l)
		t.clearDeferred(l)
		t.processFreed()
	}
	t.collectEnded()
	return Reply{Code: OK}
}

// Work returns the table's deferred work and next deadline, from which the leader's
// [session.Keeper] schedules ticks.
func (t *Table) Work() session.Work {
	// Left means that work is due now. Pending means that a deadline is scheduled at Next.
	// A deadline at Forever never fires, so it needs no ticks.
	w := session.Work{Clock: t.clock, Left: t.sessions.OldestEnded() != nil}
	if first := t.deadlines.first(); first != nil && first.at != Forever {
		w.Pending, w.Next = true, first.at
		w.Left = w.Left || first.at <= t.clock
	}
	switch {
	case t.clock >= t.embargoEnd:
		w.Left = w.Left || t.deferredLocks.len() > 0
	case !w.Pending || t.embargoEnd < w.Next:
		w.Pending, w.Next = true, t.embargoEnd
	}
	return w
}

// hasBudget reports whether the entry may do more work. It must have changed fewer than the given
// number of records, taken fewer than the corresponding number of steps, and written fewer than
// byteBudget bytes. Cluster version 1 does not limit steps or reserve records for freed locks.
func (t *Table) hasBudget(records int) bool {
	c := &t.cost
	if t.limitsSteps() && (c.Records+t.unscannedLocks >= records || c.Steps >= stepsPerRecord*records) {
		return false
	}
	return c.Records < records && c.Bytes+t.reservedBytes < byteBudget
}

// nextOrdinal returns a number that is greater than all previous results, in this entry and in
// earlier ones.
func (t *Table) nextOrdinal() uint64 {
	t.lastOrdinal++
	return t.index<<ordinalBits | t.lastOrdinal
}

// ordinalBits is wide enough to number all records that one entry can change.
const ordinalBits = 12

func (t *Table) addEffect(e Effect) { t.effects = append(t.effects, e) }

// recordWaitTime reports a waiter's time in the queue in the entry's timings.
func (t *Table) recordWaitTime(name string, duration time.Duration, code Code) {
	t.timings = append(t.timings, Timing{Name: name, Took: max(duration, 0), Code: code})
}

// recordHoldTime reports the duration of a hold that ended at the cluster time endTime.
func (t *Table) recordHoldTime(h *hold, endTime time.Duration, reason EndReason) {
	t.timings = append(t.timings, Timing{Name: h.lock.name, Took: max(endTime-h.since, 0), How: reason})
}

// notifyChanged adds a Changed effect for each lock of a hold.
func (t *Table) notifyChanged(h *hold) {
	for l := range h.locks {
		t.addEffect(Effect{Kind: Changed, Name: l.name, Token: t.newestHolder(l)})
	}
}

// maxInvalidHolders is the maximum number of invalid holds that newestHolder skips.
const maxInvalidHolders = 64

// newestHolder returns the token of the lock's newest valid hold, or 0 if there is none.
func (t *Table) newestHolder(l *lock) uint64 {
	if l.expanded == nil {
		if l.soleHold != nil && t.isValid(l.soleHold) {
			return l.soleHold.token
		}
		return 0
	}
	h := l.expanded.holders.last()
	for n := 0; h != nil && !t.isValid(h) && (n < maxInvalidHolders || t.skipsObsoleteRecords()); n++ {
		h = l.expanded.holders.before(h.token)
	}
	if h == nil || !t.isValid(h) {
		return 0
	}
	return h.token
}
