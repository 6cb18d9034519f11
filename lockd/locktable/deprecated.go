package locktable

import (
	"iter"

	"github.com/lockd/lockd/session"
)

// This file keeps the names of release 0.2.0 that have been replaced.

// Ending is the former name of [HoldEnd].
//
// Deprecated: Use HoldEnd instead.
type Ending = HoldEnd

// How is the former name of [EndReason].
//
// Deprecated: Use EndReason instead.
type How = EndReason

// Waits is the former name of [DeadlockStep].
//
// Deprecated: Use DeadlockStep instead.
type Waits = DeadlockStep

// Why is the former name of [Explanation].
//
// Deprecated: Use Explanation instead.
type Why = Explanation

// AccountMax is the former name of [MaxAccountLen].
//
// Deprecated: Use MaxAccountLen instead.
const AccountMax = MaxAccountLen

// BreakBegan is the former name of [BreakStarted].
//
// Deprecated: Use BreakStarted instead.
const BreakBegan = BreakStarted

// ByMax is the former name of [MaxOperatorLen].
//
// Deprecated: Use MaxOperatorLen instead.
const ByMax = MaxOperatorLen

// CountMax is the former name of [MaxRequestSlots].
//
// Deprecated: Use MaxRequestSlots instead.
const CountMax = MaxRequestSlots

// DelayMax is the former name of [MaxLockDelay].
//
// Deprecated: Use MaxLockDelay instead.
const DelayMax = MaxLockDelay

// DelayedByLoss is the former name of [LockDelay].
//
// Deprecated: Use LockDelay instead.
const DelayedByLoss = LockDelay

// EmbargoMin is the former name of [MinEmbargo].
//
// Deprecated: Use MinEmbargo instead.
const EmbargoMin = MinEmbargo

// EntryBytesMax is the former name of [MaxEntryBytes].
//
// Deprecated: Use MaxEntryBytes instead.
const EntryBytesMax = MaxEntryBytes

// EntryRecordsMax is the former name of [MaxEntryRecords].
//
// Deprecated: Use MaxEntryRecords instead.
const EntryRecordsMax = MaxEntryRecords

// EntryStepsMax is the former name of [MaxEntrySteps].
//
// Deprecated: Use MaxEntrySteps instead.
const EntryStepsMax = MaxEntrySteps

// ExpireMax is the former name of [MaxExpireSessions].
//
// Deprecated: Use MaxExpireSessions instead.
const ExpireMax = MaxExpireSessions

// GraceMax is the former name of [MaxBreakGrace].
//
// Deprecated: Use MaxBreakGrace instead.
const GraceMax = MaxBreakGrace

// HandedOn is the former name of [HandedOver].
//
// Deprecated: Use HandedOver instead.
const HandedOn = HandedOver

// HoldBegan is the former name of [HoldStarted].
//
// Deprecated: Use HoldStarted instead.
const HoldBegan = HoldStarted

// HoldsMax is the former name of [MaxSessionHolds].
//
// Deprecated: Use MaxSessionHolds instead.
const HoldsMax = MaxSessionHolds

// LeaseMax is the former name of [MaxLeaseTTL].
//
// Deprecated: Use MaxLeaseTTL instead.
const LeaseMax = MaxLeaseTTL

// LeaseMin is the former name of [MinLeaseTTL].
//
// Deprecated: Use MinLeaseTTL instead.
const LeaseMin = MinLeaseTTL

// NameMax is the former name of [MaxNameLen].
//
// Deprecated: Use MaxNameLen instead.
const NameMax = MaxNameLen

// NamesMax is the former name of [MaxNames].
//
// Deprecated: Use MaxNames instead.
const NamesMax = MaxNames

// NoGrants is the former name of [Embargoed].
//
// Deprecated: Use Embargoed instead.
const NoGrants = Embargoed

// OtherKind is the former name of [KindMismatch].
//
// Deprecated: Use KindMismatch instead.
const OtherKind = KindMismatch

// OthersFirst is the former name of [WaitersAhead].
//
// Deprecated: Use WaitersAhead instead.
const OthersFirst = WaitersAhead

// Past is the former name of [StaleToken].
//
// Deprecated: Use StaleToken instead.
const Past = StaleToken

// PriorityMax is the former name of [MaxPriority].
//
// Deprecated: Use MaxPriority instead.
const PriorityMax = MaxPriority

// ReasonMax is the former name of [MaxReasonLen].
//
// Deprecated: Use MaxReasonLen instead.
const ReasonMax = MaxReasonLen

// RecordsPerNameMax is the former name of [MaxRecordsPerName].
//
// Deprecated: Use MaxRecordsPerName instead.
const RecordsPerNameMax = MaxRecordsPerName

// SeedMax is the former name of [MaxSeed].
//
// Deprecated: Use MaxSeed instead.
const SeedMax = MaxSeed

// SeenMax is the former name of [MaxAckedWaiters].
//
// Deprecated: Use MaxAckedWaiters instead.
const SeenMax = MaxAckedWaiters

// SlotsMax is the former name of [MaxSlots].
//
// Deprecated: Use MaxSlots instead.
const SlotsMax = MaxSlots

// TooManyHere is the former name of [TooManyRecords].
//
// Deprecated: Use TooManyRecords instead.
const TooManyHere = TooManyRecords

// ValueMax is the former name of [MaxValueLen].
//
// Deprecated: Use MaxValueLen instead.
const ValueMax = MaxValueLen

// VersionMax is the former name of [MaxVersion].
//
// Deprecated: Use MaxVersion instead.
const VersionMax = MaxVersion

// VersionSteering is the former name of [VersionBreak].
//
// Deprecated: Use VersionBreak instead.
const VersionSteering = VersionBreak

// WaitBegan is the former name of [WaitStarted].
//
// Deprecated: Use WaitStarted instead.
const WaitBegan = WaitStarted

// WaitMax is the former name of [MaxWait].
//
// Deprecated: Use MaxWait instead.
const WaitMax = MaxWait

// WaitOver is the former name of [WaitEnded].
//
// Deprecated: Use WaitEnded instead.
const WaitOver = WaitEnded

// WaitersMax is the former name of [MaxWaiters].
//
// Deprecated: Use MaxWaiters instead.
const WaitersMax = MaxWaiters

// WaitsMax is the former name of [MaxSessionWaits].
//
// Deprecated: Use MaxSessionWaits instead.
const WaitsMax = MaxSessionWaits

// ErrDamaged is the former name of [ErrCorrupt].
//
// Deprecated: Use ErrCorrupt instead.
var ErrDamaged = ErrCorrupt

// LifeAt is the former name of [Table.SessionAt].
//
// Deprecated: Use SessionAt instead.
func (t *Table) LifeAt(index uint64) (ref session.Ref, ok bool) {
	return t.SessionAt(index)
}

// LifeOf is the former name of [Table.SessionByID].
//
// Deprecated: Use SessionByID instead.
func (t *Table) LifeOf(id session.ID) (ref session.Ref, ok bool) {
	return t.SessionByID(id)
}

// Lives is the former name of [Table.LiveSessions].
//
// Deprecated: Use LiveSessions instead.
func (t *Table) Lives() iter.Seq[session.Params] {
	return t.LiveSessions()
}

// LivesAfter is the former name of [Table.LiveSessionsAfter].
//
// Deprecated: Use LiveSessionsAfter instead.
func (t *Table) LivesAfter(index uint64) iter.Seq[session.Params] {
	return t.LiveSessionsAfter(index)
}

// Needs is the former name of [RequiredVersion].
//
// Deprecated: Use RequiredVersion instead.
func Needs(cmd Command) uint64 {
	return RequiredVersion(cmd)
}

// Repeats is the former name of [Table.IsDuplicate].
//
// Deprecated: Use IsDuplicate instead.
func (t *Table) Repeats(cmd Command) bool {
	return t.IsDuplicate(cmd)
}

// Why is the former name of [Table.Explain].
//
// Deprecated: Use Explain instead.
func (t *Table) Why(a *Acquire) Explanation {
	return t.Explain(a)
}
