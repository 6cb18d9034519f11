package locktypes

import "strconv"

// EventKind identifies the type of a watch event.
type EventKind uint8

// Event kinds.
const (
	Progress     EventKind = 0 // all events up to this revision were delivered
	HoldStarted  EventKind = 1 // the lock was granted
	HoldEnded    EventKind = 2 // a hold ended
	WaitStarted  EventKind = 3 // a request joined the queue
	WaitFailed   EventKind = 4 // a request left the queue without a grant
	ValueSet     EventKind = 5 // the holder replaced its value
	BreakStarted EventKind = 6 // an operator set a deadline for a hold to end
	SlotsSet     EventKind = 7 // an operator set the number of slots
	// Resync means that earlier events are invalid. It is never sent as a kind; clients create this
	// event when they receive a Resync message.
	Resync EventKind = 255
)

// String returns the name of the event kind. An unknown kind, such as one from a newer server, is
// formatted as "event-N".
func (k EventKind) String() string {
	switch k {
	case Progress:
		return "current"
	case HoldStarted:
		return "granted"
	case HoldEnded:
		return "ended"
	case WaitStarted:
		return "waiting"
	case WaitFailed:
		return "gave-up"
	case ValueSet:
		return "value"
	case BreakStarted:
		return "breaking"
	case SlotsSet:
		return "slots"
	case Resync:
		return "resync"
	}
	return "event-" + strconv.Itoa(int(k))
}
