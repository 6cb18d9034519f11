package server

import (
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

// commandInfo holds the fields of a command request that the server needs outside the lock table.
type commandInfo struct {
	id    uint64            // request ID
	trace wire.TraceContext // parent span of the command
	// topic is the topic to which the connection is subscribed before the command is sent.
	topic        topic
	sessionIndex uint64        // log index that opened the session; 0 if it is not known yet
	seq          uint64        // sequence number of a session command
	name         string        // first lock name in the request
	token        uint64        // token of the hold that the request refers to
	reason       string        // operator's reason for a Break
	options      []wire.Option // option list of the request
	audit        *AuditRecord  // audit record without the outcome; nil if auditing is off
	growsState   bool          // the command can grow the state, so a full node rejects it
	// done replaces the response if the client has disconnected. It must not block.
	done func(wire.Code)
}

func sessionCommandInfo(id uint64, trace wire.TraceContext, r *wire.Request, name string) commandInfo {
	return commandInfo{
		id: id, trace: trace, topic: topic{session: r.Session.ID}, sessionIndex: r.Session.Index,
		seq: r.Seq, name: name,
	}
}

func toTableRequest(r *wire.Request) locktable.Request {
	return locktable.Request{Session: r.Session, Seq: r.Seq, Acked: r.Acked, Seen: r.AckedWaits}
}

// toWireOutcome converts a lock table reply. Both packages use the same numeric codes.
func toWireOutcome(r locktable.Reply) wire.Outcome {
	return wire.Outcome{
		Code: wire.Code(r.Code), Token: r.Token, Floor: r.Floor, Deadline: r.Deadline,
		WaitersAhead: uint64(max(r.Ahead, 0)), WaitersBehind: uint64(max(r.Behind, 0)),
		PreviousHold: r.Previous, PreviousResult: r.PreviousResult, Slot: r.Slot,
	}
}

// toWireCycle converts a deadlock cycle, truncating it to the limit of the protocol.
func toWireCycle(steps []locktable.DeadlockStep) (cycle []wire.DeadlockStep) {
	const maxSteps = 64
	for _, s := range steps[:min(len(steps), maxSteps)] {
		cycle = append(cycle,
			wire.DeadlockStep{Session: s.Session.PublicRef(), Owner: s.Owner, Name: s.Name, Metadata: s.Metadata})
	}
	return cycle
}

func toWireHolder(h locktable.Holder) wire.Holder {
	const maxSlots = 1024
	holder := wire.Holder{
		Token: h.Token, Session: h.Session.PublicRef(), Owner: h.Owner, Mode: h.Mode, GrantedAt: h.Since,
		Levels: uint64(max(h.Levels, 0)), Names: h.Names, Lease: h.Lease, ExpiresAt: h.Until, EndReason: h.Ended,
		Value: h.Value, Metadata: h.Metadata, Account: h.Account,
	}
	if e := h.WorkEnd; e != nil {
		holder.Result, holder.Worked = e.Result, max(e.At-h.Since, 1)
	}
	for _, n := range h.Slots[:min(len(h.Slots), maxSlots)] {
		holder.Slots = append(holder.Slots, n+1)
	}
	if b := h.Broken; b != nil {
		holder.BrokenBy = b.By
		holder.Reason = b.Reason
		holder.BreakDeadline = b.At + b.Grace
		holder.OperatorAccount = b.Account
	}
	return holder
}

func toWireWaiter(w locktable.Waiter) wire.Waiter {
	return wire.Waiter{
		Session: w.Session.PublicRef(), Seq: w.Seq, Owner: w.Owner, Mode: w.Mode, QueuedAt: w.Since, Deadline: w.Until,
		Names: w.Names, Value: w.Value, Metadata: w.Metadata, Priority: w.Priority, SlotCount: uint32(w.Count),
		Account: w.Account,
	}
}

// toWireLimits returns the limits that the server advertises to clients.
func toWireLimits(l *Limits) wire.Limits {
	return wire.Limits{
		Frame:       wire.MaxFrameSize,
		InFlight:    uint64(l.InFlight),
		Name:        locktable.MaxNameLen,
		Names:       locktable.MaxNames,
		Value:       locktable.MaxValueLen,
		Metadata:    session.MaxMetadata,
		Window:      session.MaxWindow,
		MinTTL:      session.MinTTL,
		MaxTTL:      session.MaxTTL,
		MinLeaseTTL: locktable.MinShortLeaseTTL,
		MaxLeaseTTL: locktable.MaxLeaseTTL,
		MaxWait:     locktable.MaxWait,
		MaxDelay:    locktable.MaxLockDelay,
	}
}
