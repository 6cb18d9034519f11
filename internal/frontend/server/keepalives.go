package server

import (
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

// Bounds of what is kept about KeepAlives. Beyond them they are forgotten, and come again.
const (
	pendingMost = 1 << 16        // sessions with one that is not sent to the leader
	repeatsMost = 20             // of one session in that time; whoever sends more is slowed down
	openMost    = 1 << 17        // sent and not answered
	batchesMost = 4096           // of those
	batchLife   = session.TTLMax // an answer that comes later renews nothing
	partedMost  = wire.DigestMax // sessions whose connection has closed
	holdingMost = 1 << 17        // answers that wait for an entry to be applied
)

// keepAlives collects the KeepAlives of clients, sends them to the leader together, and passes on its answers. The first one after a while
// goes out at once, those of up to 100 ms together after it. On the leader it is the same, so that a quorum round serves many
// there too.
type keepAlives struct {
	server *Server
	timer  *time.Timer   // flushes what is pending
	watch  *time.Timer   // looks for KeepAlives that no round confirms
	wake   chan struct{} // has room for one: held has something

	handing sync.Mutex // keeps in order what is handed on; taken before mu, and before the locks of those it is handed to

	mu      sync.Mutex // guards the fields below
	pending map[wire.Life]newestKeepAlive
	since   time.Time      // when the first of pending arrived
	parted  []session.Life // whose connection has closed
	flushed time.Time
	armed   bool // the timer is set

	last        uint64 // batch
	confirmed   uint64 // the last batch that a round has confirmed
	batches     map[uint64]*batch
	order       []uint64  // of batches, those that are over among them
	open        int       // KeepAlives in batches
	unconfirmed time.Time // when the first KeepAlive arrived that no round has confirmed; zero if all are

	held    []held
	holding int // answers in held
	stopped bool
}

// newestKeepAlive is the newest KeepAlive of a session.
type newestKeepAlive struct {
	number  uint64
	from    *client
	repeats int // since one was sent to the leader
}

// batch is what went to the leader together: KeepAlives of this node's clients, or those that another node sent.
type batch struct {
	to          *link // nil: this node led
	first, sent time.Time
	keepAlives  map[wire.Life]newestKeepAlive

	from   *peer // another node's
	number uint64
	left   int // of them
}

func (k *keepAlives) init(s *Server) {
	k.server, k.wake = s, make(chan struct{}, 1)
	k.pending, k.batches = make(map[wire.Life]newestKeepAlive), make(map[uint64]*batch)
	k.timer, k.watch = time.AfterFunc(time.Hour, k.flush), time.AfterFunc(time.Hour, k.look)
	k.timer.Stop()
	k.watch.Stop()
}

func (k *keepAlives) stop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stopped = true
	k.timer.Stop()
	k.watch.Stop()
}

// take takes in a KeepAlive of a client. Of each session the one with the highest number counts. It reports false if there is no room.
func (k *keepAlives) take(c *client, ka *wire.KeepAlive) bool {
	now := time.Now()
	k.mu.Lock()
	known, again := k.pending[ka.Life]
	if again {
		known.repeats++
		k.pending[ka.Life] = known
	}
	if known.repeats > repeatsMost {
		defer time.Sleep(time.Millisecond) // when mu is free; nothing is read from this client meanwhile
	}
	full := !again && len(k.pending) >= pendingMost
	if k.stopped || again && known.number >= ka.Number || full {
		k.mu.Unlock()
		return !full
	}
	if len(k.parted) > 0 {
		k.parted = slices.DeleteFunc(k.parted, func(l session.Life) bool { return l == ka.Life })
	}
	if len(k.pending) == 0 {
		k.since = now
	}
	k.pending[ka.Life] = newestKeepAlive{number: ka.Number, from: c, repeats: known.repeats}
	if k.unconfirmed.IsZero() {
		k.unconfirmed = now
		k.watch.Reset(quorumWait)
	}
	due := k.due(now)
	k.mu.Unlock()
	if due {
		k.flush()
	}
	return true
}

// part reports sessions whose connection has closed, after the KeepAlives that came over it.
func (k *keepAlives) part(lives []session.Life) {
	k.mu.Lock()
	k.parted = append(k.parted, lives[:min(len(lives), partedMost-len(k.parted))]...)
	due := len(k.parted) > 0 && !k.stopped && k.due(time.Now())
	k.mu.Unlock()
	if due {
		k.flush()
	}
}

// due reports whether what is pending is to be sent now; if not, the timer sends it. The caller holds mu.
//
// Nodes with the same time of day send at the same moments, so that one quorum round of the leader serves the clients of all.
func (k *keepAlives) due(now time.Time) bool {
	wait := digestEvery - now.Sub(k.flushed)
	if wait > 0 && !k.armed {
		wait = min(wait, digestEvery-time.Duration(now.UnixNano())%digestEvery)
		k.armed = true
		k.timer.Reset(wait)
	}
	return wait <= 0
}

// resume sends what could not be sent before, now that there may be a way.
func (k *keepAlives) resume() {
	k.mu.Lock()
	due := len(k.pending)+len(k.parted) > 0 && !k.stopped && k.due(time.Now())
	k.mu.Unlock()
	if due {
		k.flush()
	}
}

// flush sends what is pending to the leader. While there is no way to one it stays.
func (k *keepAlives) flush() {
	k.handing.Lock()
	defer k.handing.Unlock()
	self, to := k.server.routes.way()
	k.mu.Lock()
	k.armed = false
	if k.stopped || !self && to == nil {
		k.mu.Unlock()
		return
	}
	digests, parted := k.cut(time.Now(), to)
	k.mu.Unlock()
	for _, m := range digests {
		if k.server.o.Events.KeepAlives != nil {
			k.server.o.Events.KeepAlives(len(m.KeepAlives))
		}
		if self {
			k.server.o.LocalLeader.KeepAlive(keepAlivesOf(m.KeepAlives, m.Batch, k.server.self()))
		} else {
			k.hand(to, m)
		}
	}
	switch {
	case len(parted) == 0:
	case self:
		k.server.o.LocalLeader.Disconnected(k.server.self(), parted)
	default:
		k.hand(to, &wire.Disconnected{Lives: parted})
	}
}

func (k *keepAlives) hand(to *link, m wire.Message) {
	if err := to.Send(m, true); err != nil {
		k.server.o.Logger.Error("KeepAlives do not fit a message", "error", err)
	}
	if m.Type() == wire.TypeDigest {
		to.mu.Lock()
		to.expect()
		to.mu.Unlock()
	}
}

// keepAlivesOf returns KeepAlives as the Keeper takes them in, from the batch of this node's number, which a node has passed on.
func keepAlivesOf(list []wire.KeepAlive, batch, node uint64) []session.KeepAlive {
	kas := make([]session.KeepAlive, len(list))
	for i := range list {
		kas[i] = session.KeepAlive{Life: list[i].Life, Number: list[i].Number, From: batch, Node: node}
	}
	return kas
}

// cut takes out what is pending, in batches no larger than a Digest; the caller holds mu. No KeepAlive has an age: this node's clock may have
// leapt while it waited, and a leader of an older build takes the age off the session's time.
func (k *keepAlives) cut(now time.Time, to *link) (digests []*wire.Digest, parted []session.Life) {
	if len(k.pending)+len(k.parted) == 0 {
		return nil, nil
	}
	parted, k.parted, k.flushed = k.parted, nil, now
	var m *wire.Digest
	var open *batch
	for life, newest := range k.pending {
		if m == nil || len(m.KeepAlives) == wire.DigestMax {
			size := min(len(k.pending), wire.DigestMax)
			open = &batch{to: to, first: k.since, sent: now, keepAlives: make(map[wire.Life]newestKeepAlive, size)}
			m = &wire.Digest{Batch: k.add(open), KeepAlives: make([]wire.KeepAlive, 0, size)}
			digests = append(digests, m)
		}
		open.keepAlives[life] = newest
		k.open++
		m.KeepAlives = append(m.KeepAlives, wire.KeepAlive{Life: life, Number: newest.number})
	}
	clear(k.pending)
	return digests, parted
}

// add numbers a batch and keeps it, as long as there is room for its answers; the caller holds mu.
func (k *keepAlives) add(added *batch) (number uint64) {
	for len(k.order) > 0 {
		old := k.batches[k.order[0]]
		if old != nil && len(k.order) < batchesMost && k.open < openMost && added.sent.Sub(old.sent) < batchLife {
			break
		}
		if old != nil {
			k.open -= len(old.keepAlives) + old.left
			delete(k.batches, k.order[0])
		}
		k.order = k.order[1:]
	}
	k.last++
	k.batches[k.last] = added
	k.order = append(k.order, k.last)
	return k.last
}

// relay takes in the KeepAlives of another node, if this one leads.
func (k *keepAlives) relay(p *peer, m *wire.Digest) {
	if self, _ := k.server.routes.way(); !self || len(m.KeepAlives) == 0 {
		return // they come again
	}
	k.mu.Lock()
	number := k.add(&batch{from: p, sent: time.Now(), number: m.Batch, left: len(m.KeepAlives)})
	k.open += len(m.KeepAlives)
	k.mu.Unlock()
	k.server.o.LocalLeader.KeepAlive(keepAlivesOf(m.KeepAlives, number, p.node))
}
