package sim

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
)

// clientProcess simulates an application that uses lockd. It consists of the production client
// state machine, its connections, and workers that acquire locks.
type clientProcess struct {
	env *environment
	id  int
	// boot is the number of times that this client has been restarted.
	boot        int
	alive       bool
	exiting     bool // the process is closing its session
	clock       clock
	pausedUntil time.Duration // virtual time at which the current pause ends
	inbox       []func(now time.Duration)
	nextWake    time.Duration

	core        *clientcore.Core
	slotEnabled [2]bool
	conns       [2]*conn

	workers []*worker
	calls   map[clientcore.CallID]*worker
	holds   []*localHold
	// keepAliveSent records the virtual send time of each keepalive, by session and number.
	keepAliveSent    map[clientcore.Ref]map[uint64]time.Duration
	sessionlessCalls map[uint64]*sessionlessCall // calls in flight, by attempt number
	lastAttempt      uint64
	leases           []*lease // leases and keys
	keyCalls         map[clientcore.CallID]*keyCall
}

// localHold is the holder's view of a hold.
type localHold struct {
	call  clientcore.CallID
	ref   clientcore.Ref
	job   job
	token uint64
	// breakDeadline is the time on the client's clock at which a break ends the hold, or 0 if the
	// hold is not being broken.
	breakDeadline time.Duration
}

func newClientProcess(env *environment, id int) *clientProcess {
	p := &clientProcess{env: env, id: id, nextWake: never}
	p.clock = clock{base: env.randomDuration(0, time.Hour), drift: env.randomDrift()}
	p.start()
	return p
}

// start starts or restarts the process with a new session.
func (p *clientProcess) start() {
	cfg := clientcore.Config{TTL: p.env.opts.ttl}
	binary.BigEndian.PutUint64(cfg.ID[:], p.env.rand.Uint64())
	cfg.ID[8], cfg.ID[9] = byte(p.id), byte(p.boot)
	if p.env.chance(p.env.opts.graceRate) {
		cfg.Grace = max(clientcore.MinTTL, p.env.opts.ttl/2)
	}
	core, err := clientcore.New(cfg)
	if err != nil {
		p.env.fail("%v", err)
		return
	}
	p.core = core
	p.alive = true
	p.exiting = false
	p.pausedUntil = 0
	p.nextWake = never
	p.slotEnabled = [2]bool{}
	p.conns = [2]*conn{}
	p.inbox = nil
	p.calls = map[clientcore.CallID]*worker{}
	p.holds = nil
	p.keepAliveSent = map[clientcore.Ref]map[uint64]time.Duration{}
	p.sessionlessCalls, p.leases = map[uint64]*sessionlessCall{}, nil
	p.keyCalls = map[clientcore.CallID]*keyCall{}
	p.workers = nil
	for i := range p.env.opts.workers {
		p.workers = append(p.workers, newWorker(p, i))
	}
	p.post(func(now time.Duration) { p.core.Wake(now) })
}

// kill terminates the process without closing its session. Its connections break.
func (p *clientProcess) kill() {
	p.env.tracef("client %d terminates", p.id)
	p.alive = false
	if p.clock.stopped {
		p.clock.start(p.env.now)
	}
	p.boot++
	p.holds, p.leases = nil, nil
	for _, c := range p.conns {
		if c != nil {
			c.sever()
		}
	}
}

// exit starts a graceful shutdown. The process closes its session and terminates when the close is
// confirmed.
func (p *clientProcess) exit() {
	if !p.alive || p.exiting {
		return
	}
	p.env.countEvent("client exit")
	p.exiting = true
	p.post(func(now time.Duration) { p.core.Close(now) })
}

// finishExit terminates a process whose session has been closed and schedules its restart.
func (p *clientProcess) finishExit() {
	p.kill()
	p.env.runAfter(p.env.randomDuration(0, p.env.opts.ttl), func() {
		if !p.alive && !p.env.oracle.windingDown {
			p.start()
		}
	})
}

// post runs fn in the process with the process's clock reading. If the process is paused, fn runs
// when it resumes.
func (p *clientProcess) post(fn func(now time.Duration)) {
	if !p.alive {
		return
	}
	if p.pausedUntil > p.env.now || len(p.inbox) > 0 {
		p.inbox = append(p.inbox, fn)
		return
	}
	fn(p.clock.readAt(p.env.now))
	p.processOutput()
}

// pause stops the process for d. If suspend is true, its clock stops too, as when the host is
// suspended.
func (p *clientProcess) pause(d time.Duration, suspend bool) {
	if !p.alive || p.pausedUntil > p.env.now {
		return
	}
	p.pausedUntil = p.env.now + d
	if suspend {
		p.clock.stop(p.env.now)
	}
	p.env.tracef("client %d pauses for %v, suspended: %t", p.id, d, suspend)
	boot := p.boot
	p.env.runAfter(d, func() {
		if p.boot != boot || !p.alive {
			return
		}
		var suspendedTime time.Duration
		if p.clock.stopped {
			suspendedTime = p.clock.start(p.env.now)
		}
		waiting := p.inbox
		p.inbox = nil
		if suspendedTime > 0 {
			p.post(func(now time.Duration) { p.core.Suspended(now, suspendedTime) })
		}
		for _, fn := range waiting {
			p.post(fn)
		}
		p.post(func(now time.Duration) { p.core.Wake(now) })
	})
}

// receive handles a message that arrives on c.
func (p *clientProcess) receive(c *conn, msg any) {
	p.post(func(now time.Duration) {
		if p.conns[c.slot] != c {
			return
		}
		switch msg := msg.(type) {
		case *sessionlessResponse:
			p.handleSessionlessResponse(msg)
		case clientcore.Message:
			p.core.Receive(now, c.slot, msg)
		}
	})
}

// onDisconnect handles the loss of c and reconnects.
func (p *clientProcess) onDisconnect(c *conn) {
	p.post(func(now time.Duration) {
		if p.conns[c.slot] != c {
			return
		}
		p.conns[c.slot] = nil
		p.core.Disconnected(now, c.slot)
		p.dial(c.slot)
	})
}

// dial connects one of the client's two connection slots to a random node, retrying until it
// succeeds. The two slots never connect to the same node.
func (p *clientProcess) dial(slot clientcore.ConnID) {
	env, boot := p.env, p.boot
	env.runAfter(env.randomDuration(time.Millisecond, 50*time.Millisecond), func() {
		if p.boot != boot || !p.slotEnabled[slot] || p.conns[slot] != nil {
			return
		}
		n := env.endpoints[env.rand.IntN(len(env.endpoints))]
		if other := p.conns[1-slot]; !n.isAccepting() || (other != nil && other.server == n) {
			p.dial(slot)
			return
		}
		p.post(func(now time.Duration) {
			if !n.isAccepting() || !p.slotEnabled[slot] || p.conns[slot] != nil {
				p.dial(slot)
				return
			}
			p.connect(now, slot, n)
		})
	})
}

// connect establishes a connection to n in the given slot.
func (p *clientProcess) connect(now time.Duration, slot clientcore.ConnID, n *endpoint) {
	c := &conn{env: p.env, process: p, slot: slot, server: n}
	n.accept(c)
	p.env.tracef("client %d connects slot %d to %v", p.id, slot, n)
	p.conns[slot] = c
	if slot == 1 {
		p.env.countEvent("second connection")
	}
	p.core.Connected(now, slot)
	p.core.Receive(now, slot, n.leaderStatus())
}

// replace asks a random third node, and moves the connection in slot to it if it has a leader.
func (p *clientProcess) replace(slot clientcore.ConnID) {
	env, old := p.env, p.conns[slot]
	move := func(now time.Duration) {
		others := slices.DeleteFunc(slices.Clone(env.endpoints), func(n *endpoint) bool {
			leadsToNode := func(c *conn) bool { return c != nil && c.server == n }
			return !n.isAccepting() || slices.ContainsFunc(p.conns[:], leadsToNode)
		})
		if old == nil || p.conns[slot] != old || len(others) == 0 {
			return
		}
		if n := others[env.rand.IntN(len(others))]; !n.leaderStatus().NoLeader {
			env.countEvent("third node")
			old.sever()
			p.core.Disconnected(now, slot)
			p.connect(now, slot, n)
		}
	}
	env.runAfter(env.randomDuration(time.Millisecond, 50*time.Millisecond), func() { p.post(move) })
}

// processOutput executes the effects that the client core has produced, checks the validity of the
// session, and schedules the next wake-up.
func (p *clientProcess) processOutput() {
	for out := p.core.Output(); len(out) > 0; out = p.core.Output() {
		for _, e := range slices.Clone(out) {
			p.handleEffect(e)
		}
	}
	p.checkSession()
	if at, ok := p.core.Deadline(); ok {
		p.scheduleWake(p.clock.timeOf(at))
	}
}

func (p *clientProcess) scheduleWake(at time.Duration) {
	at = max(at, p.env.now)
	if at >= p.nextWake {
		return
	}
	p.nextWake = at
	boot := p.boot
	p.env.runAt(at, func() {
		if p.boot != boot || p.nextWake != at {
			return
		}
		p.nextWake = never
		p.post(func(now time.Duration) { p.core.Wake(now) })
	})
}

func (p *clientProcess) handleEffect(e clientcore.Effect) {
	env := p.env
	switch e := e.(type) {
	case clientcore.Send:
		p.send(e.Conn, e.Message)
	case *clientcore.SendRequest:
		p.send(e.Conn, e.Request)
	case clientcore.Dial:
		p.slotEnabled[e.Conn] = true
		p.dial(e.Conn)
	case clientcore.HangUp:
		p.slotEnabled[e.Conn] = false
		if c := p.conns[e.Conn]; c != nil {
			p.conns[e.Conn] = nil
			c.sever()
		}
	case clientcore.Replace:
		p.replace(e.Conn)
	case clientcore.Opened:
		env.tracef("client %d opened session %x@%d", p.id, e.Ref.ID[8:], e.Ref.Index)
	case clientcore.Lost:
		env.tracef("client %d lost session %x@%d: %v", p.id, e.Ref.ID[8:], e.Ref.Index, e.Cause)
		env.countEvent("session lost")
		if env.faultsEnded && env.now > env.oracle.settledAt {
			env.fail("client %d lost session %x@%d after the faults ended: %v",
				p.id, e.Ref.ID[8:], e.Ref.Index, e.Cause)
		}
		if len(e.Holds) > 0 && env.onHoldsLost != nil {
			env.onHoldsLost(p)
		}
		for _, id := range e.Holds {
			p.removeHold(id)
			p.finishCall(id)
		}
	case clientcore.Acquired:
		p.onAcquired(e)
	case clientcore.Finished:
		p.finishKeyCall(e)
		p.finishCall(e.Call)
	case clientcore.Breaking, clientcore.Ended:
		p.handleBreak(e)
	case clientcore.Jeopardy:
		env.countEvent("jeopardy")
	case clientcore.Closed:
		if !p.exiting {
			env.fail("client %d: core closed unexpectedly: %v", p.id, e.Reason)
			return
		}
		p.finishExit()
	case clientcore.Safe:
	}
}

// send sends msg on the connection in the given slot. To simulate a stall between reading the clock
// and sending, the process sometimes pauses before a keepalive.
func (p *clientProcess) send(slot clientcore.ConnID, msg clientcore.Message) {
	c := p.conns[slot]
	if c == nil {
		return
	}
	if msg, ok := msg.(clientcore.KeepAlive); ok {
		if p.keepAliveSent[msg.Ref] == nil {
			p.keepAliveSent[msg.Ref] = map[uint64]time.Duration{}
		}
		p.keepAliveSent[msg.Ref][msg.Number] = p.env.now
		if !p.env.faultsEnded && p.env.opts.pauseInterval > 0 && p.env.chance(2) {
			p.env.countEvent("client pause")
			p.pause(p.env.randomDuration(0, 2*p.env.opts.ttl), false)
		}
	}
	p.transmit(c, msg)
}

// transmit sends msg on c as soon as the process is not paused.
func (p *clientProcess) transmit(c *conn, msg any) {
	boot := p.boot
	p.env.runAt(max(p.pausedUntil, p.env.now), func() {
		if p.boot == boot && !c.failed {
			c.sendToServer(msg)
		}
	})
}

// bootTime returns the time on the process's boot clock. Like CLOCK_BOOTTIME, that clock keeps
// running during a suspend.
func (p *clientProcess) bootTime() time.Duration {
	c := clock{base: p.clock.base, drift: p.clock.drift}
	return c.readAt(p.env.now)
}

// isSessionValid reports whether the client would consider its session valid if it read its clocks
// now.
func (p *clientProcess) isSessionValid() bool {
	until, ok := p.core.ValidUntil()
	now := p.clock.readAt(p.env.now)
	if p.clock.stopped { // CLOCK_BOOTTIME keeps running
		now += p.env.now - p.clock.stoppedAt
	}
	return p.alive && ok && now < until
}

// isHoldValid reports whether the client would consider hold valid if it read its clocks now.
func (p *clientProcess) isHoldValid(hold *localHold) bool {
	now := p.clock.readAt(p.env.now)
	if p.clock.stopped {
		now += p.env.now - p.clock.stoppedAt
	}
	return p.isSessionValid() && (hold.breakDeadline == 0 || now < hold.breakDeadline)
}

func (p *clientProcess) onAcquired(e clientcore.Acquired) {
	wk := p.calls[e.Call]
	if wk == nil {
		p.env.fail("client %d: grant for unknown call %d", p.id, e.Call)
		return
	}
	if wk.job.leaseTTL > 0 {
		wk.onLeaseGranted(e)
		return
	}
	ref, _ := p.core.Ref()
	hold := &localHold{call: e.Call, ref: ref, job: wk.job, token: e.Token}
	p.holds = append(p.holds, hold)
	p.env.tracef("client %d holds %v with token %d", p.id, hold.job.names, hold.token)
	wk.onAcquired(hold)
}

func (p *clientProcess) removeHold(id clientcore.CallID) {
	p.holds = slices.DeleteFunc(p.holds, func(hold *localHold) bool { return hold.call == id })
}

// finishCall notifies the worker that started the call that it has completed.
func (p *clientProcess) finishCall(id clientcore.CallID) {
	wk := p.calls[id]
	if wk == nil {
		return
	}
	delete(p.calls, id)
	wk.onCallDone(id)
}
