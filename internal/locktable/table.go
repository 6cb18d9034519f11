package locktable

import (
	"fmt"
	"time"

	"github.com/lockd/lockd/session"
)

// Table is the replicated state machine for sessions and locks. See the package documentation for
// its usage.
type Table struct {
	entry   entryPosition
	clock   time.Duration // cluster time; never decreases
	version uint64        // cluster version; never decreases
	issuer  issuer

	sessions   sessionTable
	locks      lockIndex
	holds      holdIndex
	deadlines  deadlineHeap
	scans      scanQueue
	tombstones tombstones
	runs       runs
	ledgers    ledgers
	pools      poolIndex
	accounts   map[string]*account

	// The following fields are valid only while an entry is being applied.
	//
	// now is the time up to which deadlines count as passed. It equals clock, except while a
	// deadline is firing, when it is the time of that deadline.
	now            time.Duration
	budget         entryBudget
	out            entryOutput
	requestedLocks []*lock // locks of the current Acquire; see findLocks
	fingerprint    uint32  // see requestFingerprint
	decoder        decoder

	changes changeTracker
}

// NewTable returns an empty table to which no entry has been applied.
func NewTable() *Table {
	t := &Table{
		version:    VersionFirst,
		sessions:   sessionTable{Table: session.NewTable[holdings]()},
		locks:      lockIndex{byName: make(map[string]*lock)},
		holds:      newHoldIndex(),
		accounts:   make(map[string]*account),
		tombstones: tombstones{byName: make(map[string]*tombstone)},
		runs:       runs{byName: make(map[string]*run)},
		ledgers:    ledgers{byName: make(map[string]*ledger)},
		pools:      newPoolIndex(),
	}
	t.decoder.reader.intern = t.locks.intern
	return t
}

// Apply applies one committed entry. The index must increase with every call.
//
// Apply returns an error if data is malformed or requires a newer build. The node must then stop,
// because it can no longer compute the replicated state. All other failures, including invalid
// fields, are reported in the reply.
func (t *Table) Apply(index, term uint64, data []byte) (Applied, error) {
	if index <= t.entry.index {
		return Applied{}, fmt.Errorf("apply entry %d: entry %d is already applied", index, t.entry.index)
	}
	cmd, err := t.decoder.decode(data)
	if err != nil {
		return Applied{}, fmt.Errorf("apply entry %d: %w", index, err)
	}
	if upgrade, ok := cmd.(*Upgrade); ok {
		if err := checkVersion(upgrade.Version); err != nil {
			return Applied{}, fmt.Errorf("apply entry %d: %w", index, err)
		}
	}
	t.entry.advance(index, term)
	t.out.reset()
	t.budget = entryBudget{}
	if leaderTerm := termOf(cmd); leaderTerm != 0 && leaderTerm != term {
		return Applied{Reply: Reply{Code: Ignored, Index: index}}, nil
	}
	// The timestamp may be behind the clock, so it is used only here. All other code must read
	// t.clock.
	t.clock = max(t.clock, cmd.header().Stamp)
	switch c := cmd.(type) {
	case *UpdateKeys:
		t.budget.reservedBytes = c.payloadSize()
	case *RaiseTokens:
		if t.accepts(c) {
			t.issuer.raiseTokens(c.Seed)
		}
	}
	t.fireDeadlines()
	t.pruneRevocations()
	t.pruneRuns()
	reply := t.execute(cmd)
	t.servePools()
	if reply.Index == 0 {
		reply.Index = index
	}
	applied := t.out.applied(reply)
	applied.AcquiresOrReleases = IsAcquisition(cmd) || isRelease(cmd)
	if a := cmd.header().For; a != nil {
		applied.Account = a.Name
	}
	return applied, nil
}

// Skip advances the table past a committed entry that contains no command. The index must increase
// with every call to Skip or Apply.
func (t *Table) Skip(index, term uint64) error {
	if index <= t.entry.index {
		return fmt.Errorf("skip entry %d: entry %d is already applied", index, t.entry.index)
	}
	t.entry.advance(index, term)
	return nil
}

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
	for !t.inEmbargo() && t.scans.deferred.len() > 0 && t.hasBudget(grantBudget) {
		l := t.scans.deferred.first().lock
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
	first := t.deadlines.first()
	if timer := t.pools.timers.first(); timer != nil && !t.inEmbargo() && (first == nil || timer.at < first.at) {
		first = timer
	}
	if first != nil && first.at != Forever {
		w.Pending, w.Next = true, first.at
		w.Left = w.Left || first.at <= t.clock
	}
	switch {
	case !t.inEmbargo():
		w.Left = w.Left || t.scans.deferred.len() > 0
	case !w.Pending || t.issuer.embargoEnd < w.Next:
		w.Pending, w.Next = true, t.issuer.embargoEnd
	}
	return w
}

// notifyChanged adds a Changed effect for each lock of a hold.
func (t *Table) notifyChanged(h *hold) {
	for l := range h.locks {
		t.out.addEffect(Effect{Kind: Changed, Name: l.name, Token: t.newestHolder(l)})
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
