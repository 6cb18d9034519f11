package wire

import (
	"strconv"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// EventKind identifies the type of a watch event.
type EventKind = locktypes.EventKind

// Progress is the kind of a [Changed] message that reports progress instead of an event.
const Progress = locktypes.Progress

// Watch subscribes to the events of one lock, or of all locks with a name prefix. A connection has
// at most one watch, which lasts until the connection closes. The node confirms the watch with a
// Reply, and then sends each event after the index of that Reply as a Changed message.
type Watch struct {
	ID           uint64       // request ID
	Trace        TraceContext // trace context of the caller
	Name         string       `wire:"512"` // lock name or prefix
	Prefix       bool         // true if name is a prefix; an empty prefix matches all locks
	InitialState bool         // true to receive the current state first
	Incarnation  ID           // cluster incarnation to which index and position refer
	Index        uint64       // index of the last event received; 0 for new events only
	Position     uint64       // position of the last event received
	// OmitWaiters is true if the client does not need the waiters and their events.
	OmitWaiters bool `optional:"true"`
}

// Type returns [TypeWatch].
func (*Watch) Type() Type { return TypeWatch }

// Changed reports an event on a watched lock. Index and position define a total order of events
// that is the same on every node. A hold or wait on several locks produces one message per lock.
type Changed struct {
	// Kind is the event kind. Kind 0 (progress) means that all events up to the index were sent. It
	// is sent every 3 s and at the end of a resync.
	Kind  EventKind
	Index uint64 // log index
	// Position is the position among the events with this index, starting at 1. It is 0 in messages
	// that describe the current state.
	Position  uint64
	Clock     time.Duration       // cluster time of the event; for kind 0, the current time
	Name      string              `wire:"512"` // lock name
	Session   Ref                 // public session ref; zero for a lease
	Owner     uint64              // owner within the session
	Mode      locktypes.Mode      // 1: exclusive, 2: shared, 3: slot
	StartedAt time.Duration       // cluster time at which the hold or wait started
	Token     uint64              // fencing token of the hold
	Seq       uint64              // seq of the Acquire, for a wait
	EndReason locktypes.EndReason // reason that the hold ended
	// Code is the reason that a wait failed: timed out, canceled, skipped, already held or session
	// unknown.
	Code  Code
	Value []byte `wire:"65536"` // latest value of the hold or wait
	// Metadata is the metadata of the hold or wait, or of its session if it has none.
	Metadata      []byte        `wire:"4096"`
	Slots         uint32        // new number of slots (kind 7)
	Operator      string        `wire:"256"`  // operator name, for a break
	Reason        string        `wire:"1024"` // reason for the break
	BreakDeadline time.Duration // cluster time by which the hold will end (kind 6)
	Omitted       uint64        // number of holders and waiters omitted from a resync

	// Account is the authenticated identity of the holder or waiter. It is empty without access
	// rules.
	Account string `wire:"64" optional:"true"`
	// OperatorAccount is the authenticated identity of the operator, for a break.
	OperatorAccount string `wire:"64" optional:"true"`
}

// Type returns [TypeChanged].
func (*Changed) Type() Type { return TypeChanged }

// Resync notifies a watcher that it must discard its state. The current state follows as Changed
// messages with position 0, interleaved with events for locks whose state was already sent. A
// Changed of kind 0 ends the resync.
type Resync struct {
	Reason ResyncReason // 1: requested, 2: behind, 3: restored
	Index  uint64       // log index of the state that follows
}

// Type returns [TypeResync].
func (*Resync) Type() Type { return TypeResync }

// ResyncReason is the reason for a [Resync].
type ResyncReason uint8

// Resync reasons.
const (
	ResyncRequested ResyncReason = 1 // the Watch requested the current state
	ResyncBehind    ResyncReason = 2 // the node no longer has the missed events
	ResyncRestored  ResyncReason = 3 // the cluster incarnation has changed
)

// String returns a description of the reason. The strings appear in the JSON output of watch events
// and must not change.
func (r ResyncReason) String() string {
	switch r {
	case ResyncRequested:
		return "asked for"
	case ResyncBehind:
		return "too far behind"
	case ResyncRestored:
		return "the cluster was restored"
	}
	return strconv.Itoa(int(r))
}
