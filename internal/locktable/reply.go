package locktable

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// Code is the outcome of a command. The numeric values are stored and must never change.
type Code uint8

// Reply codes.
const (
	// OK means that the command succeeded.
	OK Code = 1
	// Granted means that the hold was created. Token, Floor and Previous are set in the reply.
	Granted Code = 2
	// Reentered means that the reentrancy count of the owner's existing hold was incremented. Token
	// is the token of that hold.
	Reentered Code = 3
	// Queued means that the request is waiting. Its outcome is reported by a WaitEnded effect and
	// returned to retries.
	Queued Code = 4
	// Held means that the request did not allow waiting, and a holder or an earlier waiter blocked
	// it.
	Held Code = 5
	// TimedOut means that the wait time elapsed.
	TimedOut Code = 6
	// Cancelled means that the request was canceled before it was granted.
	Cancelled Code = 7
	// NotHeld means that the session has no hold with this token.
	NotHeld Code = 8
	// Gone means that the lease, or another target of the command, does not exist.
	Gone Code = 9
	// AlreadyHeld means that the owner already holds or waits for the lock, or that the lease ID is
	// in use.
	AlreadyHeld Code = 10
	// WrongKind means that the lock is in use as a different kind, or that SetSlots has given it
	// fewer slots than Acquire.Count. Below cluster version 9, it also means a different limit.
	WrongKind Code = 11
	// SessionUnknown means that the session does not exist or has ended.
	SessionUnknown Code = 12
	// Stale means that the client has already acknowledged the reply to this sequence number.
	Stale Code = 13
	// WindowFull means that the sequence number is more than session.MaxWindow above the
	// acknowledged one.
	WindowFull Code = 14
	// Invalid means that a field of the command is invalid.
	Invalid Code = 15
	// Embargo means that the cluster does not grant locks yet after a restore or recovery. From
	// cluster version 9 on, it replaces TimedOut during that period.
	Embargo Code = 16
	// TooManyHolds means that the session has reached MaxSessionHolds.
	TooManyHolds Code = 17
	// TooManyWaits means that the session has reached MaxSessionWaits.
	TooManyWaits Code = 18
	// TooManyWaiters means that the lock has reached MaxWaiters.
	TooManyWaiters Code = 19
	// TooManyRecords means that the session already has MaxRecordsPerName holds and waiters on this
	// lock. It occurs only below cluster version 9.
	TooManyRecords Code = 20
	// Ignored means that the command had no effect, usually because the leader created it in a
	// different term than that of its entry.
	Ignored Code = 21
	// Deadlock means that the command would cause a deadlock. Applied.Cycle describes it.
	Deadlock Code = 22
	// BeingBroken means that an operator is breaking the lease, which prevents the renewal or
	// takeover.
	BeingBroken Code = 23
	// SessionQuota means that the account has reached its session quota.
	SessionQuota Code = 24
	// HoldQuota means that the account has reached its hold quota, which includes waiters.
	HoldQuota Code = 25
	// WaitQuota means that the account has reached its wait quota.
	WaitQuota Code = 26
	// Skipped means that the period of a run has succeeded. It is also the reply to a request with
	// Options.NotStarted or Options.Completed.
	Skipped Code = 27
	// RunFailed means that the last run in the period has failed, and that the request has no attempt
	// left or cannot wait for one.
	RunFailed Code = 28
	// RunBlocked means that a run has given up because of other work, or the run of an earlier period.
	RunBlocked Code = 29
	// RunUnfinished means that a run with a schedule has given up during another run of its period.
	RunUnfinished Code = 30
	// PeriodOver means that the period of a run has ended without a success.
	PeriodOver Code = 31
	// ClockAhead means that the period of a run is too far in the future on the node's clock.
	ClockAhead Code = 32
	// JobTableFull means that the job of a run would exceed [locktypes.MaxJobs].
	JobTableFull Code = 33
	// NoPool means that the pool does not exist, or has been deleted.
	NoPool Code = 34
	// Move is the outcome of a member's request. The member must stop the work under the shard with
	// the reply's token, and then release it. The token 0 only asks for a new request.
	Move Code = 35
	// PoolFull means that the pool has [locktypes.MaxPoolMembers] members.
	PoolFull Code = 36
)

// EndReason is the reason that a hold or session ended.
type EndReason = locktypes.EndReason

// End reasons. Broken means that an operator broke the hold.
const (
	NotEnded   = locktypes.NotEnded
	Released   = locktypes.Released
	Closed     = locktypes.Closed
	Expired    = locktypes.Expired
	Broken     = locktypes.Broken
	HandedOver = locktypes.HandedOver
	Forgotten  = locktypes.Forgotten
)

// HoldEnd describes how an earlier hold of a lock ended.
type HoldEnd = locktypes.HoldEnd

// Reply is the result of one command. A retry gets the same reply, except for Ahead and Behind,
// which describe the queues at one moment and are not stored.
type Reply struct {
	Code Code
	// Index is the index of the entry at which the command took effect. For a retry, it is the
	// index of the first attempt. For Open, it is the index of the session.
	Index uint64
	// Token is the fencing token of the hold.
	Token uint64
	// Floor is the lowest token that a fenced resource should accept. From cluster version 5 on, it
	// is the highest floor among the names of the hold.
	Floor uint64
	// Deadline is the cluster time at which a lease expires. For Queued, it is the end of the
	// embargo, or 0 without one.
	Deadline time.Duration
	// Slot is the granted slot number, counted from 1. For several slots it is the lowest number,
	// and for several names it refers to the first name. It is 0 if the hold has no slot or was
	// granted before cluster version 3.
	Slot uint32
	// Ahead is the number of waiters ahead of a Queued request in the longest of its queues. For a
	// semaphore, it is the number of slots that those waiters request. If Code is Held, it is the
	// number of waiters for the first name.
	Ahead int
	// Behind is the number of waiters that remain after a grant, in the longest of the hold's
	// queues.
	Behind int
	// Previous describes how the lock's previous hold ended. It is set for a grant. For several
	// names it has the most severe end reason. For example, Expired takes precedence over Closed,
	// and Closed over Released.
	Previous HoldEnd
	// PreviousResult is the result of the work under the previous hold, without its message. For
	// several names it has the most severe outcome. It is zero below cluster version 7.
	PreviousResult Result
	// Item is the item that a pool has granted, without the name of the pool. It is empty in the reply
	// to a retry if the hold has ended.
	Item string
	// PoolCount is the value of PoolConfig.Count under which Item was granted.
	PoolCount uint32
}

// EffectKind identifies the type of an [Effect].
type EffectKind uint8

// Effect kinds.
const (
	// Opened reports that a session was opened. The leader passes it to the Keeper.
	Opened EffectKind = 1
	// Ended reports that a session ended. The Keeper and the client must be notified.
	Ended EffectKind = 2
	// WaitEnded reports the outcome of a queued request. See Timing.Code for the possible codes.
	WaitEnded EffectKind = 3
	// Revoked reports that a lease ended, or that a session hold was ended by a break. The holder
	// may still be connected and should be notified.
	Revoked EffectKind = 4
	// Changed reports that the holders of a lock or their values changed.
	Changed EffectKind = 5
	// Breaking reports that an operator is breaking a hold. The holder must be notified, and the
	// leader must end a session hold with EndBroken. See Table.Breaking.
	Breaking EffectKind = 6
	// Nominated reports that a waiter will get the lock when the holder releases it. The waiter
	// should be notified so that it can prepare.
	Nominated EffectKind = 7
	// SuccessorReady reports that the nominated waiter has prepared. The holder should be notified.
	SuccessorReady EffectKind = 8
)

// Effect is a consequence of an entry other than its reply. Effects are reported in the order in
// which they occurred.
type Effect struct {
	Kind EffectKind
	// Session is the session concerned. It is zero for Changed and for a lease.
	Session session.Ref
	// Seq is the sequence number of the queued request. It is set for WaitEnded and Nominated.
	Seq uint64
	// Name is the lock name. It is set for Nominated and SuccessorReady, and for Changed, Revoked
	// and Breaking, which are reported once per name.
	Name string
	// Token is the token of the hold for Revoked, Breaking and SuccessorReady. For Changed, it is
	// the token of the newest holder, or 0 if there is none.
	Token uint64
	// How is the end reason. It is set for Ended and Revoked.
	How EndReason
	// Reply is the outcome of the waiter. It is set for WaitEnded.
	Reply Reply
}

// Timing is the duration, in cluster time, of a wait or hold that ended. Exactly one of Code and
// How is set. An immediate grant is reported as a wait with zero duration.
//
// When a session ends, each of its holds is reported when its record is removed, with a duration
// that stops at the end of the session. The session's waiters are not reported.
type Timing struct {
	Name string // first name of the waiter or hold
	Took time.Duration
	Code Code      // outcome of a waiter: Granted, TimedOut, Embargo, Cancelled, AlreadyHeld, or that of a run
	How  EndReason // end reason of a hold
}

// Applied is the result of applying one entry. Its slices are valid until the next call to
// [Table.Apply].
type Applied struct {
	Reply   Reply
	Effects []Effect
	Timings []Timing
	Events  []Event
	Cycle   []DeadlockStep // the cycle if the reply is Deadlock
	Account string         // name of the command's account; empty if it has none

	// AcquiresOrReleases is true for an acquisition or a release, even if it had no effect.
	AcquiresOrReleases bool
}
