package wire

import "strconv"

// Code is the result of a request. Codes below 100 are outcomes of applying a command from the log.
// Codes from 100 up are failures reported by the node that handles the request. The numeric values
// must never change.
type Code uint16

// Outcome codes. The comments are copied into the protocol specification.
const (
	OK             Code = 1  // the command succeeded
	Granted        Code = 2  // lock granted; token, floor, waiters_behind and previous_hold are set
	Reentered      Code = 3  // the owner re-entered its hold; token identifies that hold
	Queued         Code = 4  // queued; WaitOver and later retries return the final outcome
	Held           Code = 5  // a non-blocking request conflicts with a holder or waiter
	TimedOut       Code = 6  // the wait timeout expired
	Cancelled      Code = 7  // the request was canceled before it was granted
	NotHeld        Code = 8  // the session has no hold with this token
	Gone           Code = 9  // the lease does not exist
	AlreadyHeld    Code = 10 // duplicate request by the same owner, or duplicate lease ID
	WrongKind      Code = 11 // the lock exists with a different kind, or with too few fixed slots
	SessionUnknown Code = 12 // the session does not exist or has ended
	StaleSeq       Code = 13 // the result of this seq was already acknowledged
	WindowFull     Code = 14 // seq exceeds acked by more than the request window
	Invalid        Code = 15 // a field is invalid; sent in a Failure that names the field
	// Embargo means that the cluster was restored and grants no locks yet, and the request cannot
	// wait that long.
	Embargo        Code = 16
	TooManyHolds   Code = 17 // the session has the maximum number of holds
	TooManyWaits   Code = 18 // the session has the maximum number of waits
	TooManyWaiters Code = 19 // the lock has the maximum number of waiters
	TooManyPerLock Code = 20 // the session has too many holds and waits on this lock
	Deadlock       Code = 22 // the request would wait for itself; see cycle
	// BeingBroken means that an operator is breaking the lease, so it cannot be taken over, or
	// renewed past its grace period.
	BeingBroken Code = 23
	Skipped     Code = 27 // the job's period has succeeded, or the request only reported a result

	RunFailed     Code = 28 // the job has failed in this period, and this request cannot retry it
	RunBlocked    Code = 29 // other work, or the run of another period, holds the job's lock
	RunUnfinished Code = 30 // this period's run is still in progress
	PeriodOver    Code = 31 // the period has ended without a success, or the host's clock is behind
	ClockAhead    Code = 32 // the period has not begun on the node's clock
	JobTableFull  Code = 33 // the job table has no room for another job

	NoPool   Code = 34 // the pool does not exist, or has been deleted
	Move     Code = 35 // the member must stop the work under the shard with this token, and release it
	PoolFull Code = 36 // the pool has the maximum number of members
)

// Failure codes. The comments are copied into the protocol specification.
const (
	Malformed       Code = 100 // the body does not match the schema of its type
	Unsupported     Code = 101 // the type is unknown, or not allowed for this role
	TooLarge        Code = 102 // the request or its response exceeds a size limit
	VersionMismatch Code = 103 // the two sides have no protocol version in common
	WrongCluster    Code = 104 // the node belongs to a different cluster or incarnation
	Unauthenticated Code = 105 // the credential is missing or invalid
	Forbidden       Code = 106 // the identity lacks the required permission
	Overloaded      Code = 107 // too many requests are pending
	DiskFull        Code = 108 // requests that add state are rejected; releases and reads work
	NoLeader        Code = 109 // the leader is unreachable
	Interrupted     Code = 110 // the request was forwarded, but the response was lost
	ShuttingDown    Code = 111 // the node is shutting down
	OutOfSync       Code = 112 // protocol violation, or the connection missed events
	TooSlow         Code = 113 // the peer did not send or read in time
	StateFull       Code = 114 // memory budget reached; only releases, renewals and reads work
)

// RetryPolicy specifies how a client reacts to a [Code].
type RetryPolicy uint8

// Retry policies.
const (
	Final          RetryPolicy = 1 // the result is final, and a retry would not change it
	RetryLater     RetryPolicy = 2 // retry with the same seq after Failure.RetryAfter
	RetryElsewhere RetryPolicy = 3 // retry with the same seq on another node
	Pending        RetryPolicy = 4 // the final outcome arrives later
)

// codes holds the name and retry policy of each code. The names are metric labels and must not
// change, so some differ from the names of the constants.
var codes = map[Code]struct {
	name   string
	policy RetryPolicy
}{
	OK:             {"ok", Final},
	Granted:        {"granted", Final},
	Reentered:      {"reentered", Final},
	Queued:         {"queued", Pending},
	Held:           {"held", Final},
	TimedOut:       {"timed out", Final},
	Cancelled:      {"cancelled", Final},
	NotHeld:        {"not held", Final},
	Gone:           {"gone", Final},
	AlreadyHeld:    {"already held", Final},
	WrongKind:      {"wrong kind", Final},
	SessionUnknown: {"session unknown", Final},
	StaleSeq:       {"stale", Final},
	WindowFull:     {"window full", Final},
	Invalid:        {"invalid", Final},
	Embargo:        {"embargo", Final},
	TooManyHolds:   {"too many holds", Final},
	TooManyWaits:   {"too many waits", Final},
	TooManyWaiters: {"too many waiters", Final},
	TooManyPerLock: {"too many of the session here", Final},
	Deadlock:       {"deadlock", Final},
	BeingBroken:    {"being broken", Final},
	Skipped:        {"skipped", Final},
	RunFailed:      {"run failed", Final},
	RunBlocked:     {"run blocked", Final},
	RunUnfinished:  {"run unfinished", Final},
	PeriodOver:     {"period over", Final},
	ClockAhead:     {"clock ahead", Final},
	JobTableFull:   {"job table full", Final},
	NoPool:         {"no pool", Final},
	Move:           {"move", Final},
	PoolFull:       {"pool full", Final},

	Malformed:       {"malformed", Final},
	Unsupported:     {"unsupported", Final},
	TooLarge:        {"too large", Final},
	VersionMismatch: {"version mismatch", Final},
	WrongCluster:    {"wrong cluster", Final},
	Unauthenticated: {"unauthenticated", Final},
	Forbidden:       {"forbidden", Final},
	Overloaded:      {"overloaded", RetryLater},
	DiskFull:        {"disk full", RetryLater},
	NoLeader:        {"no leader", RetryElsewhere},
	Interrupted:     {"interrupted", RetryElsewhere},
	ShuttingDown:    {"shutting down", RetryElsewhere},
	OutOfSync:       {"out of step", RetryElsewhere},
	TooSlow:         {"too slow", RetryElsewhere},
	StateFull:       {"state full", Final},
}

// RetryPolicy returns the retry policy for c. Unknown codes are final.
func (c Code) RetryPolicy() RetryPolicy {
	if info, ok := codes[c]; ok {
		return info.policy
	}
	return Final
}

// IsFailure reports whether c is a failure reported by a node, as opposed to an outcome from the
// log.
func (c Code) IsFailure() bool { return c >= Malformed }

// EndsStandby reports whether c ends the request for a run of a job without a grant. Such a request
// waits by design, so its wait is not contention.
func (c Code) EndsStandby() bool { return Skipped <= c && c <= JobTableFull }

// String returns the name of the code.
func (c Code) String() string {
	if info, ok := codes[c]; ok {
		return info.name
	}
	return "code " + strconv.Itoa(int(c))
}

var policyNames = map[RetryPolicy]string{
	Final:          "final",
	RetryLater:     "retry later",
	RetryElsewhere: "retry on another node",
	Pending:        "wait for the outcome",
}

// String returns a description of the policy.
func (p RetryPolicy) String() string { return policyNames[p] }
