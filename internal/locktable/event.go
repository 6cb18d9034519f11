package locktable

import (
	"time"

	"github.com/lockd/lockd/session"
)

// EventKind identifies the type of an [Event].
type EventKind uint8

// Event kinds.
const (
	// HoldStarted reports a grant.
	HoldStarted EventKind = 1
	// HoldEnded reports the end of a hold. The lock may remain unavailable during the hold's
	// lock-delay.
	HoldEnded EventKind = 2
	// WaitStarted reports that a request was queued.
	WaitStarted EventKind = 3
	// WaitFailed reports that a request left the queue without a grant. Event.Code is TimedOut,
	// Cancelled, Skipped, AlreadyHeld, NoPool or SessionUnknown. A request that leaves the queue of a
	// pool because it gets an item has this event too, with the code Granted.
	WaitFailed EventKind = 4
	// ValueSet reports that the holder replaced the value of its hold.
	ValueSet EventKind = 5
	// BreakStarted reports that an operator is breaking the hold and that its grace period has
	// started.
	BreakStarted EventKind = 6
	// SlotsSet reports a change in the number of slots.
	SlotsSet EventKind = 7
)

// Event describes a change to one lock, for delivery to watchers. A hold or waiter with several
// names produces one event per name. The data that an Event references is never modified.
type Event struct {
	Kind     EventKind
	Name     string
	At       time.Duration // cluster time of the event
	Session  session.Ref   // zero for a lease
	Owner    uint64
	Mode     Mode
	Since    time.Duration // cluster time at which the hold or wait started
	Waited   time.Duration // time spent in the queue; the table sets it for HoldStarted
	Token    uint64        // token of the hold; 0 for a waiter
	Seq      uint64        // sequence number of the queued Acquire; 0 for a hold
	How      EndReason     // end reason; set for HoldEnded
	Code     Code          // outcome of the waiter; set for WaitFailed
	Value    []byte
	Metadata []byte     // metadata of the request, or of its session if it has none
	Slots    uint32     // new number of slots; set for SlotsSet
	Broken   *BreakMark // break of the hold, even if it ended for another reason; nil if there is none
	Account  string     // authenticated identity of the holder or waiter; empty if it has none
	Retained bool       // the hold remained only for its minimum hold time or a delayed release
	Standby  bool       // the waiter has Options.RetryFailed
	WorkEnd  *WorkEnd   // details of the end, for HoldEnded; nil if there are none
}

// IsFailedWait reports whether the event is that of a request that got no grant.
func (e *Event) IsFailedWait() bool { return e.Kind == WaitFailed && e.Code != Granted }

// emitHoldEvent emits an event for each lock of a hold.
func (o *entryOutput) emitHoldEvent(kind EventKind, h *hold, reason EndReason, at time.Duration, workEnd *WorkEnd) {
	x := h.extras()
	e := Event{
		Kind:     kind,
		At:       at,
		Owner:    h.owner,
		Mode:     h.mode,
		Since:    h.since,
		Token:    h.token,
		How:      reason,
		Value:    x.value,
		Metadata: x.metadata,
		Broken:   h.details().breakMark,
		Account:  h.accountName(),
		Retained: h.isRetained(),
		WorkEnd:  workEnd,
	}
	if h.session != nil {
		e.Session, e.Metadata = h.session.Ref(), effectiveMetadata(x.metadata, h.session)
	}
	for l := range h.locks {
		e.Name = l.name
		o.events = append(o.events, e)
	}
}

func (o *entryOutput) emitSlotsEvent(l *lock, at time.Duration) {
	o.events = append(o.events, Event{Kind: SlotsSet, Name: l.name, At: at, Mode: Slot, Slots: l.limit})
}

// emitWaitEvent emits an event for each lock of a waiter.
func (o *entryOutput) emitWaitEvent(kind EventKind, w *waiter, code Code, at time.Duration) {
	if w.extras().member != 0 {
		return
	}
	e := Event{
		Kind:     kind,
		At:       at,
		Session:  w.session.Ref(),
		Owner:    w.owner,
		Mode:     w.mode,
		Since:    w.since,
		Seq:      w.seq,
		Code:     code,
		Value:    w.value,
		Metadata: effectiveMetadata(w.metadata, w.session),
		Account:  w.session.Held.account.name(),
		Standby:  w.isStandby(),
	}
	for _, l := range w.locks {
		e.Name = l.name
		o.events = append(o.events, e)
	}
}

// setWaited sets Event.Waited in the last n events.
func (o *entryOutput) setWaited(n int, waited time.Duration) {
	for i := range n {
		o.events[len(o.events)-1-i].Waited = waited
	}
}

// setBroken sets Event.Broken in the events from offset first onward.
func (o *entryOutput) setBroken(first int, mark *BreakMark) {
	for i := first; i < len(o.events); i++ {
		o.events[i].Broken = mark
	}
}
