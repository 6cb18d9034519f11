package server

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/history"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
)

// past is what this node remembers of the locks. It asks the table under its mutex, never the other way round.
type past struct {
	since atomic.Uint64 // the first term in which this node knew a leader; 0: none yet

	mu  sync.Mutex // guards log
	log history.Log
}

// begin tells that somebody leads in a term. What is in the log of earlier ones happened before the node started, nobody knows when.
func (p *past) begin(term raft.Term) { p.since.CompareAndSwap(0, uint64(term)) }

// applied remembers what an entry did.
func (p *past) applied(a replica.Applied) {
	if since := p.since.Load(); since == 0 || uint64(a.Term) < since {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.log.Count(a.Table, a.Events)
	if p.log.Needs(a.Events) {
		p.log.Apply(time.Now(), a.Table, a.Events)
	}
}

// forget begins anew, after entries that were not told.
func (p *past) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.log = history.Log{}
}

// ago returns how long ago it was this cluster time, 0 if that is not known. It is called with mu held.
func (p *past) ago(now time.Time, cluster time.Duration) time.Duration {
	if !p.log.Begun() {
		return 0
	}
	return max(now.Sub(p.log.TimeOf(cluster)), 0)
}

// holds answers who held a lock, and who holds it.
func (p *past) holds(t *locktable.Table, ask *wire.History) *wire.HistoryReply {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	r := &wire.HistoryReply{ID: ask.ID}
	r.Index, _ = t.Index()
	if !p.log.Begun() {
		return r
	}
	ended, from := p.log.Holds(ask.Name)
	r.Reach = p.ago(now, from)
	for _, h := range ended {
		r.Holds = append(r.Holds, wire.PastHold{
			Token: h.Token, Life: h.Session.Shown(), Mode: h.Mode, Began: p.ago(now, h.Since), Over: p.ago(now, h.Ended), Ended: h.How, Metadata: h.Metadata,
		})
	}
	room := budget(replyBytes - history.HoldsMost*(overhead+wire.MetadataMax))
	v, _ := t.Lock(ask.Name, wire.MostMax-history.HoldsMost)
	for _, h := range v.Holders {
		if h.Ended == locktable.NotEnded && room.spend(len(h.Metadata)) {
			r.Holds = append(r.Holds, wire.PastHold{Token: h.Token, Life: h.Session.Shown(), Mode: h.Mode, Began: p.ago(now, h.Since), Metadata: h.Metadata})
		}
	}
	return r
}

// top answers which locks cost the most waiting.
func (p *past) top(t *locktable.Table, ask *wire.Top) *wire.TopReply {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	r := &wire.TopReply{ID: ask.ID}
	r.Index, _ = t.Index()
	if !p.log.Begun() {
		return r
	}
	top, window := p.log.Top(now, most(ask.Most))
	r.Window = window
	room := budget(replyBytes)
	for _, w := range top {
		c := wire.Contention{Name: w.Name, Waited: w.Waited, Longest: w.Longest, Granted: uint64(w.Granted)}
		v, _ := t.Lock(w.Name, 1)
		c.Queue, c.Held = uint64(v.Queue), uint64(v.Held)
		if len(v.Waiters) > 0 {
			c.Longest = max(c.Longest, p.ago(now, v.Waiters[0].Since))
		}
		if len(v.Holders) > 0 && v.Holders[0].Ended == locktable.NotEnded {
			c.Since, c.Metadata = p.ago(now, v.Holders[0].Since), v.Holders[0].Metadata
		}
		if !room.spend(len(c.Name), len(c.Metadata)) {
			break
		}
		r.Locks = append(r.Locks, c)
	}
	return r
}

// Timeline returns the last hour in minutes, as this node has seen it: of a lock, or of all if it has no name. There are fewer minutes if it remembers no
// more. Last is how much of the last one is over.
func (s *Server) Timeline(name string) (minutes []history.Minute, last time.Duration) {
	const most = 100 // holders who count
	s.o.State.View(func(t *locktable.Table) {
		var holders []time.Duration
		if name != "" {
			v, _ := t.Lock(name, most)
			for _, h := range v.Holders {
				if h.Ended == locktable.NotEnded {
					holders = append(holders, h.Since)
				}
			}
		}
		s.past.mu.Lock()
		defer s.past.mu.Unlock()
		if s.past.log.Begun() {
			minutes, last = s.past.log.Timeline(time.Now(), name, holders)
		}
	})
	return minutes, last
}

// forecastMost is how many holders are looked at to tell how long a request waits.
const forecastMost = 100

// forecast tells how long the request that is asked about will wait. Of readers it is not told: they hold a lock together, and how many come nobody
// knows.
func (p *past) forecast(t *locktable.Table, ask *wire.Get) (f wire.Forecast) {
	ahead := t.Ahead(ask.Name, lifeOf(t, ask.Life))
	f.Ahead = uint64(ahead)
	v, _ := t.Lock(ask.Name, forecastMost)
	if ask.Mode == locktable.Shared || (v.Limit == 0) != (ask.Limit == 0) {
		return f
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.log.Begun() {
		return f
	}
	now := time.Now()
	var recent, held []time.Duration
	ended, _ := p.log.Holds(ask.Name)
	for _, h := range ended {
		if h.Mode == ask.Mode {
			recent = append(recent, h.Ended-h.Since)
		}
	}
	for _, h := range v.Holders {
		if h.Mode != ask.Mode || h.Ended != locktable.NotEnded {
			return f
		}
		for range max(len(h.Slots), 1) {
			held = append(held, p.ago(now, h.Since))
		}
	}
	for _, w := range v.Waiters[:min(len(v.Waiters), ahead)] {
		if w.Mode != ask.Mode {
			return f
		}
	}
	if slots := max(int(v.Limit), 1); len(recent) >= history.ExpectLeast && len(held) == slots {
		f.Wait, _ = history.Expect(recent, held, slots, ahead)
		f.Holds = uint64(len(recent))
	}
	return f
}
