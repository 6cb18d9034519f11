package sim

import (
	"errors"
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// job holds the parameters of a worker's request.
type job struct {
	names    []string
	mode     locktable.Mode
	limit    uint32
	owner    uint64
	delay    time.Duration
	token    uint64 // for SetValue and Nominate
	value    []byte
	election bool
	leaseTTL time.Duration // TTL of the lease; 0 for a session hold
	leaseID  session.ID
	// incarnation is the value of oracle.incarnations at the time of the grant.
	incarnation int
	priority    uint8
	parent      uint64
	minHold     time.Duration
	nominate    bool                  // selects Nominate instead of SetValue
	keys        []locktable.KeyUpdate // selects UpdateKeys instead of SetValue
}

// worker acquires and releases locks in a loop within a client process.
type worker struct {
	p          *clientProcess
	number     int
	iterations uint64
	job        job
	call       clientcore.CallID // 0 while idle, and once a lease is granted
	abandoned  bool              // the current call was canceled
	grants     int               // locks acquired since the faults ended
}

func newWorker(p *clientProcess, number int) *worker {
	wk := &worker{p: p, number: number}
	wk.scheduleAcquire()
	return wk
}

// after runs fn in the process after d, unless the process has terminated by then.
func (p *clientProcess) after(d time.Duration, fn func(now time.Duration)) {
	boot := p.boot
	p.env.runAfter(d, func() {
		if p.boot == boot {
			p.post(fn)
		}
	})
}

// scheduleAcquire schedules the next acquire after a random idle time.
func (wk *worker) scheduleAcquire() {
	wk.call = 0
	boot, iteration := wk.p.boot, wk.iterations
	wk.p.env.runAfter(wk.p.env.randomDuration(0, wk.p.env.opts.maxThinkTime), func() {
		if wk.p.boot == boot && wk.iterations == iteration && !wk.p.env.oracle.windingDown {
			wk.p.post(func(now time.Duration) { wk.acquire(now) })
		}
	})
}

// acquire requests a random lock.
func (wk *worker) acquire(now time.Duration) {
	env := wk.p.env
	if wk.p.exiting {
		return
	}
	wk.iterations++
	wk.abandoned = false
	if env.opts.checkRate > 0 && env.chance(env.opts.checkRate) {
		wk.p.checkTokens()
	}
	if env.useAdvancedFeature() {
		wk.p.breakHold()
	}
	if env.useGatewayFeature() {
		wk.p.putKeys(now)
	}
	wk.job = env.randomJob()
	if env.useAdvancedFeature() {
		wk.job.priority = uint8(env.rand.IntN(3))
		if len(wk.p.holds) > 0 {
			wk.job.parent = wk.p.holds[env.rand.IntN(len(wk.p.holds))].token
		}
		if wk.job.leaseTTL == 0 && env.rand.IntN(3) == 0 {
			wk.job.minHold = env.randomDuration(time.Millisecond, env.opts.ttl)
		}
	}
	wk.job.owner = uint64(wk.number)<<32 | wk.iterations
	op := clientcore.Op{Kind: clientcore.OpAcquire, Names: wk.job.names, Body: wk.job, Lease: wk.job.leaseTTL > 0}
	switch env.rand.IntN(4) {
	case 0:
		op.Kind = clientcore.OpTry
	case 1:
		op.Wait = env.randomDuration(time.Millisecond, 2*env.opts.ttl)
	}
	id, err := wk.p.core.Do(now, op)
	if err != nil {
		env.fail("client %d: %v", wk.p.id, err)
		return
	}
	wk.call = id
	wk.p.calls[id] = wk
	if env.chance(env.opts.abandonRate) {
		maxDelay := []time.Duration{10 * time.Millisecond, 300 * time.Millisecond, env.opts.ttl}[env.rand.IntN(3)]
		wk.p.after(env.randomDuration(0, maxDelay), func(now time.Duration) { wk.abandon(now, id) })
	}
}

// randomJob generates the parameters of an acquire request. A given name is always used either as a
// semaphore or as a read-write lock.
func (env *environment) randomJob() job {
	first := env.rand.IntN(env.opts.lockCount)
	j := job{names: []string{lockName(first)}, mode: locktable.Exclusive}
	switch {
	case first == 2:
		j.mode, j.limit = locktable.Slot, 2+uint32(env.rand.IntN(3)/2)
	case env.opts.lockCount > 1 && env.rand.IntN(5) == 0:
		j.names = []string{lockName(0), lockName(1)}
	}
	if j.mode == locktable.Exclusive && env.rand.IntN(4) == 0 {
		j.mode = locktable.Shared
	}
	if env.rand.IntN(4) == 0 {
		j.delay = env.randomDuration(0, time.Second)
	}
	switch {
	case env.opts.electionRate > 0 && env.chance(env.opts.electionRate):
		env.countEvent("campaign")
		return job{names: []string{"election"}, mode: locktable.Exclusive, value: []byte{byte(first)}, election: true}
	case env.opts.leaseRate > 0 && env.chance(env.opts.leaseRate):
		j.leaseTTL = env.randomDuration(locktable.MinLeaseTTL, env.opts.maxLeaseTTL())
		if env.useGatewayFeature() {
			env.countEvent("short lease")
			j.leaseTTL = env.randomShortTTL()
		}
		j.leaseID = env.randomID()
		if env.rand.IntN(2) == 0 {
			j.names = []string{"lease"}
			j.mode, j.limit = locktable.Exclusive, 0
		}
	}
	return j
}

func (env *environment) randomID() (id session.ID) {
	for i := range id {
		id[i] = byte(env.rand.Uint32())
	}
	return id
}

func lockName(i int) string { return fmt.Sprintf("lock/%d", i) }

// abandon cancels the call if it is still in progress, as if the caller's context had been
// canceled.
func (wk *worker) abandon(now time.Duration, id clientcore.CallID) {
	if wk.call != id || wk.p.exiting {
		return
	}
	wk.p.env.countEvent("call abandoned")
	wk.p.removeHold(id)
	wk.abandoned = true
	// The session may have been lost just now, in which case a Lost effect follows.
	if err := wk.p.core.Abandon(now, id); err != nil && !errors.Is(err, clientcore.ErrNotACall) {
		wk.p.env.fail("client %d: abandon call %d: %v", wk.p.id, id, err)
	}
}

// onAcquired schedules the release of a new hold. It sometimes also publishes a value or nominates
// a successor.
func (wk *worker) onAcquired(hold *localHold) {
	env := wk.p.env
	env.stats.Grants++
	hold.job.incarnation = env.oracle.incarnations
	if env.faultsEnded {
		wk.grants++
	}
	if env.rand.IntN(8) == 0 || hold.job.election {
		wk.p.after(0, func(now time.Duration) { wk.publish(now, hold) })
	}
	if hold.job.mode == locktable.Exclusive && env.useAdvancedFeature() {
		wk.p.after(0, func(now time.Duration) { wk.nominate(now, hold) })
	}
	maxHold := env.opts.maxHoldTime
	if env.useAdvancedFeature() {
		maxHold = 4 * env.opts.ttl // long enough for a break to end the hold
	}
	wk.p.after(env.randomDuration(0, maxHold), func(now time.Duration) { wk.release(now, hold.call) })
}

func (wk *worker) publish(now time.Duration, hold *localHold) {
	if wk.p.exiting {
		return
	}
	j := hold.job
	j.token = hold.token
	j.value = []byte{1}
	if _, err := wk.p.core.Do(now, clientcore.Op{Kind: clientcore.OpOther, Body: j}); err != nil {
		wk.p.env.fail("client %d: %v", wk.p.id, err)
	}
}

// nominate nominates the first waiter as the next holder.
func (wk *worker) nominate(now time.Duration, hold *localHold) {
	if wk.p.exiting {
		return
	}
	j := hold.job
	j.token, j.nominate = hold.token, true
	if _, err := wk.p.core.Do(now, clientcore.Op{Kind: clientcore.OpOther, Body: j}); err != nil {
		wk.p.env.fail("client %d: %v", wk.p.id, err)
	}
}

func (wk *worker) release(now time.Duration, call clientcore.CallID) {
	if wk.call != call {
		return
	}
	id, err := wk.p.core.Release(now, call)
	if err != nil {
		return // the hold was lost or abandoned; a Lost or Finished effect follows
	}
	wk.p.removeHold(call)
	delete(wk.p.calls, call)
	wk.call = id
	wk.p.calls[id] = wk
}

// onCallDone starts the next iteration if id is the worker's current call.
func (wk *worker) onCallDone(id clientcore.CallID) {
	if wk.call == id {
		wk.scheduleAcquire()
	}
}
