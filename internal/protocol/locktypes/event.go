package locktypes

import "strconv"

// EventKind says what happened to a lock, for those who watch it.
type EventKind uint8

// The events. What an older client does not know it shows as a number.
const (
	AllTold    EventKind = 0   // nothing: everything up to here was told
	HoldBegan  EventKind = 1   // it was granted
	HoldEnded  EventKind = 2   // a hold has ended
	WaitBegan  EventKind = 3   // a request waits
	WaitFailed EventKind = 4   // a request left the queue without a grant
	ValueSet   EventKind = 5   // the holder has replaced its value
	BreakBegan EventKind = 6   // an operator breaks the hold, which has until then to end
	SlotsSet   EventKind = 7   // an operator has set the number of slots
	Resync     EventKind = 255 // what was told before is void. Clients make it of the message Resync
)

// String returns the event in a word.
func (k EventKind) String() string {
	switch k {
	case AllTold:
		return "current"
	case HoldBegan:
		return "granted"
	case HoldEnded:
		return "ended"
	case WaitBegan:
		return "waiting"
	case WaitFailed:
		return "gave-up"
	case ValueSet:
		return "value"
	case BreakBegan:
		return "breaking"
	case SlotsSet:
		return "slots"
	case Resync:
		return "resync"
	}
	return "event-" + strconv.Itoa(int(k))
}
