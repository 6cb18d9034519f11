package locktable

import "strconv"

var codeNames = [...]string{
	OK:             "ok",
	Granted:        "granted",
	Reentered:      "reentered",
	Queued:         "queued",
	Held:           "held",
	TimedOut:       "timed out",
	Cancelled:      "cancelled",
	NotHeld:        "not held",
	Gone:           "gone",
	AlreadyHeld:    "already held",
	WrongKind:      "wrong kind",
	SessionUnknown: "session unknown",
	Stale:          "stale",
	WindowFull:     "window full",
	Invalid:        "invalid",
	Embargo:        "embargo",
	TooManyHolds:   "too many holds",
	TooManyWaits:   "too many waits",
	TooManyWaiters: "too many waiters",
	TooManyRecords: "too many of the session here",
	Ignored:        "ignored",
	Deadlock:       "deadlock",
	BeingBroken:    "being broken",
	SessionQuota:   "session quota reached",
	HoldQuota:      "hold quota reached",
	WaitQuota:      "wait quota reached",
	Skipped:        "skipped",
	RunFailed:      "run failed",
	RunBlocked:     "run blocked",
	RunUnfinished:  "run unfinished",
	PeriodOver:     "period over",
	ClockAhead:     "clock ahead",
	JobTableFull:   "job table full",
	NoPool:         "no pool",
	Move:           "move",
	PoolFull:       "pool full",
}

// String returns a short description of the code.
func (c Code) String() string { return nameAt(codeNames[:], int(c)) }

func nameAt(names []string, i int) string {
	if i < len(names) && names[i] != "" {
		return names[i]
	}
	return strconv.Itoa(i)
}
