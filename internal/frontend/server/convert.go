package server

import (
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// order is what the node has to know of a client's command.
type order struct {
	id     uint64            // of the request
	trace  wire.TraceContext // of the client
	topic  topic             // whose events the connection is to be told from here on
	index  uint64            // of the life; zero if it is not known yet
	name   string            // the first lock that it names
	token  uint64            // of the hold that it is about
	reason string            // why, for people
	audit  *Audited          // audit record without the outcome; nil if auditing is off
	grows  bool              // it may make the state grow: the others go on when the disk is nearly full
}

func ofSession(id uint64, trace wire.TraceContext, r *wire.Request, name string) order {
	return order{id: id, trace: trace, topic: topic{session: r.Life.ID}, index: r.Life.Index, name: name}
}

func requestOf(r *wire.Request) locktable.Request {
	return locktable.Request{Session: r.Life, Seq: r.Seq, Acked: r.Acked, Seen: r.Seen}
}

// outcomeOf returns what the log decided. The numbers of codes are the same on both sides.
func outcomeOf(r locktable.Reply) wire.Outcome {
	return wire.Outcome{
		Code: wire.Code(r.Code), Token: r.Token, Floor: r.Floor, Deadline: r.Deadline,
		Ahead: uint64(max(r.Ahead, 0)), Behind: uint64(max(r.Behind, 0)), Previous: r.Previous, Slot: r.Slot,
	}
}

// cycleOf returns how a request would wait for its own owner, as far as it fits a message.
func cycleOf(steps []locktable.Waits) (cycle []wire.Waits) {
	const most = 64
	for _, s := range steps[:min(len(steps), most)] {
		cycle = append(cycle, wire.Waits{Life: s.Session.Shown(), Owner: s.Owner, Name: s.Name, Metadata: s.Metadata})
	}
	return cycle
}

func holderOf(h locktable.Holder) wire.Holder {
	const slotsMost = 1024
	shown := wire.Holder{
		Token: h.Token, Life: h.Session.Shown(), Owner: h.Owner, Mode: h.Mode, Since: h.Since,
		Levels: uint64(max(h.Levels, 0)), Names: h.Names, Lease: h.Lease, Until: h.Until, Ended: h.Ended,
		Value: h.Value, Metadata: h.Metadata,
	}
	for _, n := range h.Slots[:min(len(h.Slots), slotsMost)] {
		shown.Slots = append(shown.Slots, n+1)
	}
	if b := h.Broken; b != nil {
		shown.BrokenBy, shown.Reason, shown.Ends = b.By, b.Reason, b.At+b.Grace
	}
	return shown
}

func waiterOf(w locktable.Waiter) wire.Waiter {
	return wire.Waiter{
		Life: w.Session.Shown(), Seq: w.Seq, Owner: w.Owner, Mode: w.Mode, Since: w.Since, Until: w.Until,
		Names: w.Names, Value: w.Value, Metadata: w.Metadata, Priority: w.Priority, Count: uint32(w.Count),
	}
}

func summaryOf(v locktable.View) wire.Summary {
	return wire.Summary{
		Name: v.Name, Limit: v.Limit, Held: uint64(max(v.Held, 0)), Queue: uint64(max(v.Queue, 0)), Newest: v.Newest,
	}
}

func sessionOf(t session.Terms, metadata []byte) wire.Session {
	return wire.Session{Life: t.Life.Shown(), TTL: t.TTL, Grace: t.Grace, Metadata: metadata}
}

// limitsOf returns what clients are told of the limits.
func limitsOf(l *Limits) wire.Limits {
	return wire.Limits{
		Frame: wire.FrameMax, InFlight: uint64(l.InFlight), Name: locktable.NameMax, Names: locktable.NamesMax,
		Value: locktable.ValueMax, Metadata: session.MetadataMax, Window: session.WindowMax, TTLMin: session.TTLMin,
		TTLMax: session.TTLMax, LeaseMin: locktable.LeaseMin, LeaseMax: locktable.LeaseMax, WaitMax: locktable.WaitMax,
		DelayMax: locktable.DelayMax,
	}
}
