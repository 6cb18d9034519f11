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

// orderOf returns the command that a message is, as the lock table knows it; nil if it is none.
func orderOf(m wire.Message) (o order, cmd locktable.Command) {
	switch m := m.(type) {
	case *wire.Open:
		return order{id: m.ID, trace: m.Trace, topic: topic{session: m.Session}, grows: true},
			&locktable.Open{ID: m.Session, TTL: m.TTL, Grace: m.Grace, Metadata: m.Metadata}
	case *wire.Close:
		return order{id: m.ID, trace: m.Trace, topic: topic{session: m.Life.ID}, index: m.Life.Index}, &locktable.Close{Session: m.Life}
	case *wire.Acquire:
		o = ofSession(m.ID, m.Trace, &m.Request, "")
		o.grows = true
		if len(m.Names) > 0 {
			o.name = m.Names[0]
		}
		return o, &locktable.Acquire{
			Request: requestOf(&m.Request), Names: m.Names, Mode: m.Mode, Limit: m.Limit, Wait: m.Wait, Owner: m.Owner,
			Reentrant: m.Reentrant, Delay: m.Delay, LeaseID: m.Lease, LeaseTTL: m.LeaseTTL, Value: m.Value, Metadata: m.Metadata,
			Priority: m.Priority, Count: m.Count, Parent: m.Parent, MinHold: m.MinHold,
		}
	case *wire.Release:
		o = ofSession(m.ID, m.Trace, &m.Request, m.Name)
		o.token = m.Token
		return o, &locktable.Release{Request: requestOf(&m.Request), Name: m.Name, Token: m.Token}
	case *wire.Cancel:
		return ofSession(m.ID, m.Trace, &m.Request, m.Name), &locktable.Cancel{Request: requestOf(&m.Request), Target: m.Target, Name: m.Name}
	case *wire.SetValue:
		o = ofSession(m.ID, m.Trace, &m.Request, m.Name)
		o.grows, o.token = true, m.Token
		return o, &locktable.SetValue{Request: requestOf(&m.Request), Name: m.Name, Token: m.Token, LeaseID: m.Lease, Value: m.Value}
	}
	return leaseOrderOf(m)
}

func leaseOrderOf(m wire.Message) (o order, cmd locktable.Command) {
	switch m := m.(type) {
	case *wire.RenewLease:
		return order{id: m.ID, trace: m.Trace, topic: topic{token: m.Token}, name: m.Name, token: m.Token},
			&locktable.RenewLease{Name: m.Name, ID: m.Lease, Token: m.Token, TTL: m.TTL}
	case *wire.ReleaseLease:
		return order{id: m.ID, trace: m.Trace, topic: topic{token: m.Token}, name: m.Name, token: m.Token},
			&locktable.ReleaseLease{Name: m.Name, ID: m.Lease, Token: m.Token}
	case *wire.TakeLease:
		return order{id: m.ID, trace: m.Trace, name: m.Name, token: m.Token, grows: true},
			&locktable.TakeLease{Name: m.Name, ID: m.Lease, Token: m.Token, NewID: m.NewLease, TTL: m.TTL, Metadata: m.Metadata}
	}
	return steeringOrderOf(m)
}

func steeringOrderOf(m wire.Message) (o order, cmd locktable.Command) {
	switch m := m.(type) {
	case *wire.Break:
		return order{id: m.ID, trace: m.Trace, name: m.Name, token: m.Token, reason: m.Reason},
			&locktable.Break{Name: m.Name, Token: m.Token, By: m.By, Reason: m.Reason, Grace: m.Grace, Now: m.Now}
	case *wire.SetSlots:
		return order{id: m.ID, trace: m.Trace, name: m.Name, grows: m.Limit > 0}, &locktable.SetSlots{Name: m.Name, Limit: m.Limit}
	case *wire.Nominate:
		o = ofSession(m.ID, m.Trace, &m.Request, m.Name)
		o.token = m.Token
		return o, &locktable.Nominate{
			Request: requestOf(&m.Request), Name: m.Name, Token: m.Token, Successor: m.Successor, Waiter: m.Waiter,
		}
	case *wire.Ready:
		return ofSession(m.ID, m.Trace, &m.Request, ""), &locktable.Ready{Request: requestOf(&m.Request), Target: m.Target}
	}
	return order{}, nil
}

func ofSession(id uint64, trace wire.TraceContext, r *wire.Request, name string) order {
	return order{id: id, trace: trace, topic: topic{session: r.Life.ID}, index: r.Life.Index, name: name}
}

func requestOf(r *wire.Request) locktable.Request {
	return locktable.Request{Session: r.Life, Seq: r.Seq, Acked: r.Acked, Seen: r.Seen}
}

// forwardable reports whether another node may send the command, and whether it may make the state grow. What the leader decides
// on its own account comes from nobody.
func forwardable(cmd locktable.Command) (grows, ok bool) {
	switch c := cmd.(type) {
	case *locktable.SetSlots:
		return c.Limit > 0, true
	case *locktable.Open, *locktable.Acquire, *locktable.SetValue, *locktable.TakeLease:
		return true, true
	case *locktable.Close, *locktable.Release, *locktable.Cancel, *locktable.RenewLease, *locktable.ReleaseLease, *locktable.Break,
		*locktable.Nominate, *locktable.Ready:
		return false, true
	}
	return false, false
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
