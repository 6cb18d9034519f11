package sim

import (
	"time"

	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// server is what a node's process has around its raft and its state: the part that leads, and the part that faces clients and other
// nodes. All but what follows an applied entry at once happens in one loop, which takes what arrived in its order.
type server struct {
	*service
	*state
	place int // counts from zero
	boot  int
	up    bool

	inbox    []any
	draining bool // the loop will look into the inbox

	standing raft.Standing
	core     *leader.Core
	watch    *watch
	applies  raft.Position
	skipped  time.Duration // of its stops, what a leader must not count
	turned   time.Duration // when the leader's last turn was, true time
	planned  time.Duration // of its next one
	unserved []*command    // that wait for the leader's own first entry

	front
}

// pace is how long the leader's turns are apart that are taken for KeepAlives and rounds.
const pace = 10 * time.Millisecond

func newServer(m *state) *server {
	n := &server{service: m.s, state: m, place: int(m.node.ID().Node - 1), planned: never}
	n.front = newFront(n)
	return n
}

func (n *server) started() {
	n.boots++
	n.boot = n.boots
	n.up, n.planned, n.skipped = true, never, 0
	n.standing = raft.Standing{}
	n.applies = raft.Position{Index: n.replica.Mark().Index, Term: n.replica.Mark().Term}
	n.tracef("node %d starts at %d", n.place, n.applies.Index)
	n.crowd()
	n.sweep()
}

// ended forgets what only the process knew. Its connections end with it.
func (n *server) ended() {
	n.tracef("node %d ends", n.place)
	n.up, n.draining, n.inbox, n.unserved = false, false, nil, nil
	n.core, n.watch = nil, nil
	for _, c := range n.clients {
		c.sever()
	}
	n.front = newFront(n)
}

func (n *server) resumed(after time.Duration) {
	n.skipped += max(0, after-session.StallMax)
}

// awake is how long the node has been awake, as far as a leader may count it.
func (n *server) awake() time.Duration { return n.now - n.skipped }

// receive puts something into the inbox. A process that is stopped looks into it when it goes on.
func (n *server) receive(msg any) {
	if !n.up {
		return
	}
	n.inbox = append(n.inbox, msg)
	if n.draining {
		return
	}
	n.draining = true
	n.node.After(n.between(0, 100*time.Microsecond), "server", n.drain)
}

// drain takes what has arrived.
func (n *server) drain() {
	n.draining = false
	for len(n.inbox) > 0 && n.err == nil && n.up {
		msg := n.inbox[0]
		n.inbox = n.inbox[1:]
		n.handle(msg)
	}
}

func (n *server) handle(msg any) {
	switch m := msg.(type) {
	case raft.Standing:
		n.stands(m)
	case fromClient:
		n.fromClient(m)
	case forward:
		n.forwarded(m)
	case outcome:
		n.outcomes(m)
	case digest:
		n.digested(m)
	case digestAnswer:
		n.answered(m)
	case parted:
		n.disconnected(m)
	case roundOver:
		n.roundOver(m)
	case func():
		m()
	}
}

// stands follows raft: a leadership begins, or is over.
func (n *server) stands(s raft.Standing) {
	n.standing = s
	leads := s.Role == raft.Leader
	if n.core != nil && (!leads || n.core.Term() != s.Term) {
		n.tracef("node %d leads term %d no more", n.place, n.core.Term())
		n.core.End()
		n.core, n.watch = nil, nil
	}
	if leads && n.core == nil {
		n.tracef("node %d leads term %d", n.place, s.Term)
		n.core = leader.NewCore(s.Term, n.node.Clock())
		n.watch = n.judge.watch(n.place)
		n.hit("leadership")
		n.turnAt(n.now)
	}
	n.reroute()
	n.beatNow()
}

// applied follows an entry: the leader first, then whom it concerns.
func (n *server) applied(a replica.Applied) {
	n.applies = raft.Position{Index: a.Index, Term: a.Term}
	if n.core != nil {
		n.core.Applied(n.node.Clock(), a)
		switch {
		case n.core.Serving():
			for _, e := range a.Effects {
				if e.Kind == locktable.Opened {
					n.watch.began(e.Session, n.awake())
				}
			}
		case a.Term == n.core.Term():
			n.turnAt(n.now)
		}
	}
	n.tell(a)
	n.release()
}

// installed tells that a snapshot has replaced the state.
func (n *server) installed() {
	n.hit("state installed")
	n.replica.View(func(t *locktable.Table) {
		index, term := t.Index()
		n.applies = raft.Position{Index: raft.Index(index), Term: raft.Term(term)}
		n.judge.compare(n.place, t)
	})
	n.hangUp()
	n.release()
}

// turnAt makes the leader take a turn at a true time, or earlier.
func (n *server) turnAt(at time.Duration) {
	at = max(at, n.now)
	if at >= n.planned {
		return
	}
	n.planned = at
	n.node.After(at-n.now, "turn of the leader", func() {
		if n.planned == at {
			n.planned = never
			n.turn()
		}
	})
}

// soon makes it take a turn when the pace allows.
func (n *server) soon() { n.turnAt(n.turned + pace) }

// turn is a turn of the leader's loop.
func (n *server) turn() {
	r := n.core
	if r == nil {
		return
	}
	n.turned = n.now
	var d leader.Decision
	var old bool
	now := n.node.Clock()
	n.replica.View(func(t *locktable.Table) {
		old = t.Version() < locktable.VersionMax
		d = r.Decide(now, n.applies, t)
		if d.Began {
			for terms := range t.Lives() {
				n.watch.began(terms.Life, n.awake())
			}
		}
	})
	if d.Began {
		n.tracef("node %d serves term %d at %d", n.place, r.Term(), n.applies.Index)
		n.serve()
	}
	if d.Late > 0 {
		n.hit("late turn")
	}
	if d.Round != 0 {
		n.beginRound(r, d.Round)
	}
	n.decided(d.Clock, d.Answers)
	for _, life := range d.Expire {
		n.watch.expiring(life, n.awake())
	}
	if d.Expiring {
		n.expire(r)
	}
	if len(d.Deserted) > 0 {
		n.hit("deserted waiter")
		n.own(r, &locktable.Expire{Term: uint64(r.Term()), Lives: d.Deserted, Waiters: true}, func(error) {})
	}
	n.endBroken(d.Broken)
	if d.Tick {
		n.hit("tick")
		n.own(r, &locktable.Tick{Term: uint64(r.Term())}, func(err error) {
			r.TickOver()
			if err == nil {
				n.turnAt(n.now)
			}
		})
	}
	if old && n.chance(5) {
		n.hit("upgrade")
		n.own(r, &locktable.Upgrade{Term: uint64(r.Term()), Version: 1 + uint64(n.rand.IntN(locktable.VersionMax))}, func(error) {})
	}
	if d.Unfit {
		n.hit("unfit leader")
		n.node.Transfer(raft.PeerID{})
	}
	n.turnAt(n.offset + n.node.When(now+d.Wait))
}

// roundOver is the end of a quorum round.
type roundOver struct {
	core   *leader.Core
	number uint64
	index  raft.Index
	err    error
}

func (n *server) beginRound(r *leader.Core, number uint64) {
	n.stats.Rounds++
	for place := range n.sim.Places() {
		if n.service.up(place) && n.serverAt(place).core != nil && n.serverAt(place).core.Term() > r.Term() {
			n.hit("round of a stale leader")
		}
	}
	n.node.Read(func(q *raft.Request) {
		n.receive(roundOver{r, number, q.At.Index, q.Err})
	})
}

// roundOver counts a round whose answer cannot be that of another leader.
func (n *server) roundOver(m roundOver) {
	if s := n.node.Standing(); m.err == nil && (s.Role != raft.Leader || s.Term != m.core.Term()) {
		n.hit("round of another leadership")
		m.err = errDeposed
	}
	m.core.RoundOver(m.number, m.index, m.err)
	if m.err == nil && n.core == m.core {
		n.soon()
	}
}

// expire ends the sessions that are due, entry by entry.
func (n *server) expire(r *leader.Core) {
	lives := r.Due()
	if len(lives) == 0 {
		return
	}
	n.own(r, &locktable.Expire{Term: uint64(r.Term()), Lives: lives}, func(err error) {
		if err != nil {
			n.hit("expire refused")
		}
		r.Settle(lives)
		n.expire(r)
	})
}

// own proposes a command of the leader's own, in the term in which it was decided. Between the decision and the log lies a while.
func (n *server) own(r *leader.Core, cmd locktable.Command, then func(error)) {
	data := locktable.Encode(cmd)
	n.node.After(n.between(0, n.drawn.decideMost), "own proposal", func() {
		locktable.SetStamp(data, r.Stamp(n.node.Clock()))
		n.node.Propose(raft.Proposal{Term: r.Term(), Own: true, Data: data}, func(q *raft.Request) {
			err := q.Err
			n.receive(func() {
				if n.core == r {
					then(err)
				}
			})
		})
	})
}
