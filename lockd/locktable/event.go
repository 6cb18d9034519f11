package locktable

import (
	"time"

	"github.com/lockd/lockd/session"
)

// EventKind says what happened to a lock.
type EventKind uint8

// The events.
const (
	HoldBegan  EventKind = 1 // it was granted
	HoldEnded  EventKind = 2 // How tells how. Its lock-delay may keep the lock taken
	WaitBegan  EventKind = 3 // a request stands in the queue
	WaitFailed EventKind = 4 // a request left the queue. Code: TimedOut, Cancelled, AlreadyHeld or SessionUnknown
	ValueSet   EventKind = 5 // the holder has replaced its value
	BreakBegan EventKind = 6 // an operator breaks the hold, which has its grace to end
	SlotsSet   EventKind = 7 // the number of slots has changed
)

// Event is what happened to one lock, for whoever watches it. A hold or a wait of several names has one for each of them. What it refers to
// never changes afterwards.
type Event struct {
	Kind     EventKind
	Name     string
	At       time.Duration // cluster time
	Session  session.Life  // zero for a lease
	Owner    uint64
	Mode     Mode
	Since    time.Duration // cluster time at which the hold or the wait began
	Waited   time.Duration // HoldBegan: how long its request stood in the queue
	Token    uint64        // of a hold
	Seq      uint64        // of a wait: that of its Acquire
	How      How           // HoldEnded
	Code     Code          // WaitFailed
	Value    []byte
	Metadata []byte     // its own, or else its session's
	Slots    uint32     // SlotsSet
	Broken   *BreakMark // who breaks the hold, or has; nil: nobody
}

// tellHold tells those who watch of what happened to a hold.
func (t *Table) tellHold(kind EventKind, h *hold, how How, at time.Duration) {
	x := h.more()
	e := Event{
		Kind: kind, At: at, Owner: h.owner, Mode: h.mode, Since: h.since, Token: h.token, How: how, Value: x.value, Metadata: x.metadata,
		Broken: h.steered().broken,
	}
	if h.client != nil {
		e.Session, e.Metadata = h.client.Life(), metadataOf(x.metadata, h.client)
	}
	for l := range h.locks {
		e.Name = l.name
		t.events = append(t.events, e)
	}
}

func (t *Table) tellSlots(l *lock) {
	t.events = append(t.events, Event{Kind: SlotsSet, Name: l.name, At: t.now, Mode: Slot, Slots: l.limit})
}

// tellWait tells them of what happened to a request that waits, or did.
func (t *Table) tellWait(kind EventKind, w *wait, code Code) {
	e := Event{
		Kind: kind, At: t.now, Session: w.client.Life(), Owner: w.owner, Mode: w.mode, Since: w.since, Seq: w.seq, Code: code, Value: w.value,
		Metadata: metadataOf(w.meta, w.client),
	}
	for _, l := range w.locks {
		e.Name = l.name
		t.events = append(t.events, e)
	}
}
