package client

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	// unansweredMax is how many requests one connection may leave unanswered before it is given up.
	unansweredMax = 8192

	// breakPause bounds the pause after a connection broke, so that those of a node that died do not come to another all at once.
	breakPause = 10 * time.Millisecond

	// settle is how long a client waits, at most, until it moves to a node that it prefers; at least half of that. So the clients of a node do not
	// all come at once, and none moves while the leader changes again and again.
	settle = 20 * time.Second

	// restless bounds how often the wait doubles for a client that was no better off where it moved: up to ten minutes.
	restless = 5

	// slackMin and slackMax bound the time that a session gives to one thing when it needs a connection.
	slackMin = 50 * time.Millisecond
	slackMax = 3 * time.Second

	// steady is how long a connection has to stand so that the next pause begins small again.
	steady = 5 * time.Second
)

// connection is one of the two connections that the core may want. Its fields belong to the driver.
type connection struct {
	number  clientcore.ConnID
	cancel  context.CancelFunc
	link    *link // nil while it is down
	last    uint64
	pending map[uint64]clientcore.Message
	moveAt  time.Duration // when to connect to a better node, 0 to stay
	next    *link         // to that; takes the place of link between two requests
}

// nodesOfConnections are the nodes that the two are connected to, 0 for none, so that each goes to another one.
type nodesOfConnections [2]atomic.Uint64

// dial begins what the core wants: connections, one after the other, until hang.
func (d *driver) dial(s clientcore.ConnID) {
	ctx, cancel := context.WithCancel(d.s.ctx)
	sl := &connection{number: s, cancel: cancel}
	d.connections[s] = sl
	d.c.start(func(context.Context) { d.tend(ctx, sl) })
}

func (d *driver) hang(s clientcore.ConnID) {
	if sl := d.connections[s]; sl != nil {
		sl.cancel()
		d.connections[s] = nil
	}
}

// tend keeps a connection connected until ctx ends. It is the only goroutine that waits for the network on the connection's account, with the
// writer of the link.
func (d *driver) tend(ctx context.Context, sl *connection) {
	node := &d.nodes[sl.number]
	var l *link
	for attempt := 0; ctx.Err() == nil; attempt++ {
		var err error
		if l == nil {
			l, err = d.c.dir.connect(ctx, d.nodes[1-sl.number].Load(), d.slack(welcomeSlow))
		}
		if err != nil {
			d.turn(func(d *driver, now time.Duration) { d.troubled(now, err, refusedBy(err)) })
			pause(ctx, attempt, roundPause, min(d.slack(roundPauseMax), roundPauseMax))
			continue
		}
		node.Store(l.welcome.Node)
		began := time.Now()
		d.turn(func(d *driver, now time.Duration) { d.connected(now, sl, l) })
		err = l.run(ctx, func(m wire.Message) {
			if now, ok := d.enter(); ok {
				d.receive(now, sl, l, m)
				d.leave(now)
			}
		})
		node.Store(0)
		d.turn(func(d *driver, now time.Duration) { d.disconnected(now, sl, l) })
		endpoint := l.endpoint
		if l = d.successor(sl); l != nil {
			continue
		}
		if ctx.Err() != nil {
			return
		}
		d.c.dir.outcome(endpoint, err)
		d.c.log.LogAttrs(ctx, slog.LevelInfo, "a connection broke", slog.String("endpoint", endpoint), slog.Any("error", err))
		if time.Since(began) >= steady {
			attempt = 0
		}
		pause(ctx, attempt, breakPause, roundPauseMax)
	}
	if l != nil {
		l.close()
	}
}

// slack is how long a session that needs a connection can wait for one thing: a quarter of what is left of its validity, or what is given if
// there is none.
func (d *driver) slack(otherwise time.Duration) time.Duration {
	if until := d.s.confirmedUntil(); !until.IsZero() {
		return min(max(time.Until(until)/4, slackMin), slackMax)
	}
	return otherwise
}

// refusedBy returns the refusal of a round in which all refused for good, else nil.
func refusedBy(err error) *Error {
	round, ok := errors.AsType[*roundError](err)
	if !ok || !round.refused {
		return nil
	}
	e, _ := errors.AsType[*Error](err)
	return e
}

// connected takes a new connection, unless the connection is not wanted any more: then it ends by the connection's ctx.
func (d *driver) connected(now time.Duration, sl *connection, l *link) {
	if d.connections[sl.number] != sl {
		return
	}
	sl.link, sl.pending, sl.last, sl.moveAt = l, make(map[uint64]clientcore.Message), 0, 0
	d.lookAround(now, sl)
	d.core.Connected(now, sl.number)
	d.core.Receive(now, sl.number, clientcore.Leads{Itself: l.welcome.Leader == l.welcome.Node})
}

func (d *driver) disconnected(now time.Duration, sl *connection, l *link) {
	if d.connections[sl.number] != sl || sl.link != l {
		return
	}
	sl.link, sl.pending = nil, nil
	d.core.Disconnected(now, sl.number)
}

// send puts a message of the core into the send queue of a connection. It is sent after the turn.
func (d *driver) send(now time.Duration, s clientcore.ConnID, msg clientcore.Message) {
	sl := d.connections[s]
	if sl == nil || sl.link == nil {
		return
	}
	sl.last++
	id := sl.last
	if r, ok := msg.(clientcore.Request); ok {
		d.sending(now, r)
	}
	err := sl.link.out.put(d.toWire(msg, id))
	d.dirty[s] = sl.link
	if err != nil {
		if format, ok := errors.AsType[*wire.FormatError](err); ok {
			d.unwritable(s, msg, format)
			return
		}
		sl.link.close() // its reader tells when it has ended
		return
	}
	if _, ok := msg.(clientcore.KeepAlive); !ok {
		sl.pending[id] = msg
	}
	if len(sl.pending) > unansweredMax {
		sl.link.close() // see above
	}
}

// sending notes when an acquisition was sent first in its life.
func (d *driver) sending(now time.Duration, r clientcore.Request) {
	if r.Op.Kind == clientcore.OpRelease || r.Op.Kind == clientcore.OpCancel {
		return
	}
	q := callOf(r)
	q.sent = true
	if q.life != d.life {
		q.life, q.seq, q.first, q.waited, q.copies = d.life, r.Seq, now+d.missed, false, 0
	}
	q.copies++
}

// unwritable refuses a request that the protocol has no form for.
func (d *driver) unwritable(s clientcore.ConnID, msg clientcore.Message, err *wire.FormatError) {
	e := &Error{Code: uint16(wire.Invalid), Known: true, Err: joined(ErrInvalid, err)}
	if told := replied(msg, clientcore.Refused, e, &wire.Reply{}, 0); told != nil {
		d.later = append(d.later, func(d *driver, now time.Duration) { d.core.Receive(now, s, told) })
	}
}

// receive takes a message from a connection.
func (d *driver) receive(now time.Duration, sl *connection, l *link, m wire.Message) {
	if d.connections[sl.number] != sl || sl.link != l {
		return
	}
	if l.reader.LegacyOutcome() {
		d.rejectIgnored(now, sl, m)
	}
	if n, ok := m.(*wire.Nodes); ok {
		d.c.dir.told(l, n)
		d.consider(now, sl, n)
		d.core.Receive(now, sl.number, clientcore.Leads{Itself: n.Leader == l.welcome.Node})
	} else if msg := d.fromWire(sl, m); msg != nil {
		if a, ok := msg.(clientcore.OpenAnswer); ok && a.Code == clientcore.Refused {
			d.refused = errorOf(clientcore.Refused, a.Body)
			d.s.over.Store(true) // before its callers hear of it
		}
		d.core.Receive(now, sl.number, msg)
	}
	if sl.moveAt > 0 && now >= sl.moveAt {
		sl.moveAt = 0
		d.c.start(func(ctx context.Context) { d.move(ctx, sl, l) })
	}
	if sl.next != nil && len(sl.pending) == 0 {
		l.close()
	}
}

// move connects to a better node, for the next moment in which nothing is asked for over l.
func (d *driver) move(ctx context.Context, sl *connection, l *link) {
	next := d.c.dir.toBetter(ctx, l.welcome.Node, d.nodes[1-sl.number].Load())
	wanted := false
	d.turn(func(d *driver, now time.Duration) {
		switch wanted = d.connections[sl.number] == sl && sl.link == l; {
		case !wanted:
		case next == nil:
			d.moves = 0
			d.lookAround(now, sl)
		default:
			d.moves++
			sl.next = next
		}
	})
	if !wanted && next != nil {
		next.close()
	}
}

// lookAround plans the next search for a learner, if the client prefers them: nobody tells it that one is back. It waits longer after each move in a
// row, as a learner may take clients and not reach the leader.
func (d *driver) lookAround(now time.Duration, sl *connection) {
	if d.c.cfg.Prefer == PreferLearners {
		sl.moveAt = now + soon()<<min(d.moves, restless)
	}
}

func soon() time.Duration { return settle/2 + rand.N(settle/2) }

// successor returns the link that takes the place of one that is over, nil if there is none.
func (d *driver) successor(sl *connection) *link {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := sl.next
	sl.next = nil
	return next
}

// consider plans a move to the leader if a node tells that another one leads: every command goes by way of the leader, and this
// connection was made when nobody knew it.
func (d *driver) consider(now time.Duration, sl *connection, n *wire.Nodes) {
	if sl.link.leader == n.Leader || d.c.cfg.Prefer == PreferLearners {
		return
	}
	sl.link.leader, sl.moveAt = n.Leader, 0
	if alone := d.connections[1-sl.number] == nil; alone && len(d.c.dir.better(sl.link.welcome.Node)) > 0 {
		sl.moveAt = now + soon()
	}
}

// fromWire returns what a message tells the core, nil if nothing.
func (d *driver) fromWire(sl *connection, m wire.Message) clientcore.Message {
	switch m := m.(type) {
	case *wire.KeepAliveAnswer:
		return clientcore.KeepAliveAnswer{Life: m.Life, Number: m.Number, Code: keepAliveVerdicts[m.Verdict], Cluster: m.Clock, Cycle: m.Cycle}
	case *wire.Reply:
		asked := sl.pending[m.ID]
		delete(sl.pending, m.ID)
		code, body := verdict(&m.Outcome, sl.link.endpoint)
		d.noteQueued(asked, &m.Outcome)
		return replied(asked, code, body, m, 0)
	case *wire.Failure:
		asked := sl.pending[m.ID]
		delete(sl.pending, m.ID)
		code, err := judge(asked, m, sl.link.endpoint)
		answeredBy(asked, err)
		code = d.ofOneCopy(asked, code, err)
		if _, ok := asked.(clientcore.OpenRequest); ok {
			d.trouble = err // for who gives up before there is a session
			if err.full() {
				d.later = append(d.later, func(d *driver, now time.Duration) { d.troubled(now, err, err) })
			}
		}
		return replied(asked, code, err, &wire.Reply{}, m.Wait)
	case *wire.WaitOver:
		code, body := verdict(&m.Outcome, sl.link.endpoint)
		return clientcore.Answer{
			Life: m.Life, Seq: m.Seq, Code: code, Token: m.Outcome.Token, Cluster: m.Clock, Body: body,
		}
	case *wire.Revoked:
		d.c.leases.revoked(m)
		return clientcore.Revoked{Life: m.Life, Token: m.Token, Pending: m.Pending, Grace: m.Grace, Cluster: m.Clock, Body: m}
	case *wire.Nominated:
		d.nominated(m)
	case *wire.SuccessorReady:
		d.successorReady(m)
	case *wire.SessionEnded:
		return clientcore.Answer{Life: m.Life, Code: clientcore.SessionUnknown, Cluster: m.Clock}
	case *wire.NoQuorum:
		return clientcore.NoQuorum{}
	}
	return nil
}

// ofOneCopy returns what a failure means to the core. It speaks for one copy of its request: another one may take effect, and then
// somebody has to know. So such an acquisition is cancelled, and its caller told at once; one that is known to wait goes on.
func (d *driver) ofOneCopy(asked clientcore.Message, code clientcore.Code, e *Error) clientcore.Code {
	r, ok := asked.(clientcore.Request)
	if !ok || r.Op.Kind == clientcore.OpRelease || r.Op.Kind == clientcore.OpCancel || publicID(r.Life) != d.life.id {
		return code
	}
	q := callOf(r)
	if e.Known {
		q.copies--
	}
	switch waits := q.waited && e.full(); {
	case code != clientcore.Refused || q.copies == 0:
		return code
	case waits:
		return clientcore.Retry
	}
	e.Known = false
	if r.Op.Kind == clientcore.OpOther {
		return code // it leaves nothing behind
	}
	d.later = append(d.later, func(d *driver, now time.Duration) {
		q.fail(e)
		d.abandon(now, q)
	})
	return clientcore.Retry
}

// noteQueued tells the caller of an acquisition that it waits.
func (d *driver) noteQueued(asked clientcore.Message, out *wire.Outcome) {
	r, ok := asked.(clientcore.Request)
	if !ok || out.Code != wire.Queued {
		return
	}
	q := callOf(r)
	q.waited, q.last = true, nil
	select {
	case q.queued <- out.Ahead:
	default:
	}
}
