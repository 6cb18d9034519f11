package sim

import (
	"errors"
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// job is what a worker asks for.
type job struct {
	names    []string
	mode     locktable.Mode
	limit    uint32
	owner    uint64
	delay    time.Duration
	token    uint64 // of SetValue
	value    []byte
	election bool
	lease    time.Duration // the TTL, if it asks for one
	leaseID  session.ID
	cluster  int // that has granted it
	priority uint8
	parent   uint64
	minHold  time.Duration
	nominate bool // it is no SetValue, but names the next holder
}

// worker is a part of a program that takes locks and gives them back, one after another.
type worker struct {
	p      *program
	number int
	turns  uint64
	job    job
	call   clientcore.CallID // 0 while it thinks, or has a lease
	given  bool              // it has given the call up
	rounds int               // locks it held since the faults ended
}

func newWorker(p *program, number int) *worker {
	wk := &worker{p: p, number: number}
	wk.think()
	return wk
}

// later does something after a while, if the program is the same then.
func (p *program) later(d time.Duration, do func(now time.Duration)) {
	boot := p.boot
	p.w.after(d, func() {
		if p.boot == boot {
			p.input(do)
		}
	})
}

// think waits before the next lock.
func (wk *worker) think() {
	wk.call = 0
	boot, turn := wk.p.boot, wk.turns
	wk.p.w.after(wk.p.w.between(0, wk.p.w.opts.think), func() {
		if wk.p.boot == boot && wk.turns == turn && !wk.p.w.judge.resting {
			wk.p.input(func(now time.Duration) { wk.ask(now) })
		}
	})
}

// ask asks for a lock.
func (wk *worker) ask(now time.Duration) {
	w := wk.p.w
	if wk.p.leaving {
		return
	}
	wk.turns++
	wk.given = false
	if w.opts.checks > 0 && w.chance(w.opts.checks) {
		wk.p.checkTokens()
	}
	if w.steers() {
		wk.p.breakHold()
	}
	wk.job = w.drawJob()
	if w.steers() {
		wk.job.priority = uint8(w.rand.IntN(3))
		if len(wk.p.holds) > 0 {
			wk.job.parent = wk.p.holds[w.rand.IntN(len(wk.p.holds))].token
		}
		if wk.job.lease == 0 && w.rand.IntN(3) == 0 {
			wk.job.minHold = w.between(time.Millisecond, w.opts.ttl)
		}
	}
	wk.job.owner = uint64(wk.number)<<32 | wk.turns
	op := clientcore.Op{Kind: clientcore.OpAcquire, Body: wk.job, Lease: wk.job.lease > 0}
	switch w.rand.IntN(4) {
	case 0:
		op.Kind = clientcore.OpTry
	case 1:
		op.Wait = w.between(time.Millisecond, 2*w.opts.ttl)
	}
	id, err := wk.p.core.Do(now, op)
	if err != nil {
		w.fail("program %d: %v", wk.p.id, err)
		return
	}
	wk.call = id
	wk.p.calls[id] = wk
	if w.chance(w.opts.abandon) {
		soon := []time.Duration{10 * time.Millisecond, 300 * time.Millisecond, w.opts.ttl}[w.rand.IntN(3)]
		wk.p.later(w.between(0, soon), func(now time.Duration) { wk.abandon(now, id) })
	}
}

// drawJob draws what to ask for. A name is always used with the same kind of lock.
func (w *world) drawJob() job {
	first := w.rand.IntN(w.opts.names)
	j := job{names: []string{name(first)}, mode: locktable.Exclusive}
	switch {
	case first == 2:
		j.mode, j.limit = locktable.Slot, 2
	case w.opts.names > 1 && w.rand.IntN(5) == 0:
		j.names = []string{name(0), name(1)}
	}
	if j.mode == locktable.Exclusive && w.rand.IntN(4) == 0 {
		j.mode = locktable.Shared
	}
	if w.rand.IntN(4) == 0 {
		j.delay = w.between(0, time.Second)
	}
	switch {
	case w.opts.elections > 0 && w.chance(w.opts.elections):
		w.hit("campaign")
		return job{names: []string{"election"}, mode: locktable.Exclusive, value: []byte{byte(first)}, election: true}
	case w.opts.leases > 0 && w.chance(w.opts.leases):
		j.lease = w.between(locktable.LeaseMin, w.opts.leaseMost())
		j.leaseID = w.drawID()
		if w.rand.IntN(2) == 0 {
			j.names = []string{"lease"}
			j.mode, j.limit = locktable.Exclusive, 0
		}
	}
	return j
}

func (w *world) drawID() (id session.ID) {
	for i := range id {
		id[i] = byte(w.rand.Uint32())
	}
	return id
}

func name(i int) string { return fmt.Sprintf("lock/%d", i) }

// abandon gives the call up, if it is not over: the context of the caller ended.
func (wk *worker) abandon(now time.Duration, id clientcore.CallID) {
	if wk.call != id || wk.p.leaving {
		return
	}
	wk.p.w.hit("abandoned")
	wk.p.forget(id)
	wk.given = true
	// It may be lost in this very moment: Lost tells.
	if err := wk.p.core.Abandon(now, id); err != nil && !errors.Is(err, clientcore.ErrNotACall) {
		wk.p.w.fail("program %d gives up call %d: %v", wk.p.id, id, err)
	}
}

// acquired holds the lock for a while, and now and then publishes a value.
func (wk *worker) acquired(b *belief) {
	w := wk.p.w
	w.stats.Grants++
	b.job.cluster = w.judge.clusters
	if w.healed {
		wk.rounds++
	}
	if w.rand.IntN(8) == 0 || b.job.election {
		wk.p.later(0, func(now time.Duration) { wk.publish(now, b) })
	}
	if b.job.mode == locktable.Exclusive && w.steers() {
		wk.p.later(0, func(now time.Duration) { wk.nominate(now, b) })
	}
	hold := w.opts.hold
	if w.steers() {
		hold = 4 * w.opts.ttl // so that its end is left to who breaks it
	}
	wk.p.later(w.between(0, hold), func(now time.Duration) { wk.release(now, b.call) })
}

func (wk *worker) publish(now time.Duration, b *belief) {
	if wk.p.leaving {
		return
	}
	j := b.job
	j.token = b.token
	j.value = []byte{1}
	if _, err := wk.p.core.Do(now, clientcore.Op{Kind: clientcore.OpOther, Body: j}); err != nil {
		wk.p.w.fail("program %d: %v", wk.p.id, err)
	}
}

// nominate names whoever is first in the queue to be the next holder.
func (wk *worker) nominate(now time.Duration, b *belief) {
	if wk.p.leaving {
		return
	}
	j := b.job
	j.token, j.nominate = b.token, true
	if _, err := wk.p.core.Do(now, clientcore.Op{Kind: clientcore.OpOther, Body: j}); err != nil {
		wk.p.w.fail("program %d: %v", wk.p.id, err)
	}
}

func (wk *worker) release(now time.Duration, call clientcore.CallID) {
	if wk.call != call {
		return
	}
	id, err := wk.p.core.Release(now, call)
	if err != nil {
		return // it was lost or given up: Lost or Finished tells
	}
	wk.p.forget(call)
	delete(wk.p.calls, call)
	wk.call = id
	wk.p.calls[id] = wk
}

// over goes on with the next lock.
func (wk *worker) over(id clientcore.CallID) {
	if wk.call == id {
		wk.think()
	}
}
