package rafttest

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/relay"
)

// Node is a simulated peer in a World. It has a raft.Engine, a log, a state machine and its own
// clock. It drives the Engine in the same order as raft.Node. Each iteration handles pending inputs
// before timers, and the Then messages of a write are sent when the write completes.
type Node struct {
	world   *World
	id      raft.PeerID
	epoch   int // incremented on each start and exit
	engine  *raft.Engine
	machine Machine
	store   store
	clock   clock

	permanent permanentFaults

	router     *relay.Router // nil if relaying is disabled
	loop       eventLoop
	suspension suspension
	diskJob    diskJob
	applyJob   applyJob
	callbacks  map[*raft.Request]func(*raft.Request)

	softState raft.SoftState // updated by the checker after each iteration
	observed  observation

	// decommissioned reports that the log is corrupt or wiped, so the node never restarts.
	decommissioned bool
	expectFatal    bool  // a disk error was injected, so a fatal error is expected
	fatalErr       error // the fatal error that stopped the node
}

// clock is a node's monotonic clock. It has an arbitrary origin and drifts from World time.
type clock struct {
	origin time.Duration
	start  time.Duration // World time at which the clock read origin
	drift  int64         // in parts per million
}

func (c clock) read(now time.Duration) time.Duration {
	elapsed := int64(now - c.start)
	return c.origin + time.Duration(elapsed+elapsed*c.drift/1_000_000)
}

// worldTimeAt returns a World time at which the clock reads at least t.
func (c clock) worldTimeAt(now, t time.Duration) time.Duration {
	remaining := max(int64(t-c.read(now)), 0)
	return now + time.Duration(remaining-remaining*c.drift/(1_000_000+c.drift)) + 2
}

// addNode adds a node with an empty disk. The node is not started.
func (w *World) addNode(id raft.PeerID) *Node {
	n := &Node{world: w, id: id, callbacks: map[*raft.Request]func(*raft.Request){}}
	n.machine = w.opt.NewMachine(n)
	n.store = newStore(n)
	w.nodes[id] = n
	w.nodeList = append(w.nodeList, n)
	return n
}

// ID returns the node's ID.
func (n *Node) ID() raft.PeerID { return n.id }

// World returns the World that contains the node.
func (n *Node) World() *World { return n.world }

// Machine returns the node's state machine.
func (n *Node) Machine() Machine { return n.machine }

// Engine returns the node's Engine, or nil if the node is not running.
func (n *Node) Engine() *raft.Engine { return n.engine }

// Running reports whether the node's process is running. A paused node counts as running.
func (n *Node) Running() bool { return n.engine != nil }

// isLeader reports whether the node is in the leader role. It may be a stale leader.
func (n *Node) isLeader() bool { return n.engine != nil && n.softState.Role == raft.Leader }

// SoftState returns the node's current role, term, leader and configuration index.
func (n *Node) SoftState() raft.SoftState { return n.softState }

func (n *Node) String() string { return "node " + shortID(n.id) }

// Clock reads the node's monotonic clock.
func (n *Node) Clock() time.Duration { return n.clock.read(n.world.now) }

// WorldTimeAt returns a World time, no earlier than now, at which the node's clock reads at least
// t.
func (n *Node) WorldTimeAt(t time.Duration) time.Duration { return n.clock.worldTimeAt(n.world.now, t) }

// After schedules f to run in the node's process after d. If the process exits first, f is dropped.
// If the process is paused, f runs when it resumes.
func (n *Node) After(d time.Duration, label string, f func()) { n.after(max(d, 0), label, f) }

// setDrift sets the drift of the node's clock in parts per million. It should be called before
// start.
func (n *Node) setDrift(drift int64) { n.clock.drift = drift }

// bootstrap writes the initial configuration to the node's log.
func (n *Node) bootstrap(c raft.Config) error { return n.store.bootstrap(c) }

// bootstrapFromState creates the initial state with b and starts the log after it.
func (n *Node) bootstrapFromState(b Bootstrapper, config raft.Config) error {
	meta, err := b.Found(n, config) // Found stores the initial state
	if err != nil {
		return err
	}
	n.world.checker.setInitialState(n, meta)
	return n.store.bootstrapFromState(meta)
}

// start starts the node's process. If the log is corrupt, the error wraps wal.ErrCorrupt and the
// node can never start again.
func (n *Node) start() error {
	w := n.world
	state, err := n.store.open()
	if err != nil {
		w.trace.record(w.now, n, "fails to open its log", err.Error())
		return err
	}
	n.epoch++
	n.clock.origin = time.Duration(w.rand.Int64N(int64(time.Hour)))
	n.clock.start = w.now
	opt := w.opt.Core
	opt.ID = n.id
	opt.Seed = w.rand.Uint64()
	opt.FirstRound = w.rand.Uint64() >> 1
	meta := n.machine.Mark()
	w.trace.record(w.now, n, "starts", fmt.Sprintf("%+v, log %d to %d/%d, state %d", state.Hard, state.Base.Index+1,
		n.store.mem.last(), n.store.mem.lastPosition().Term, meta.Index))
	engineOpt := w.opt.Engine
	_, isEarlyApplier := n.machine.(raft.EarlyApplier)
	engineOpt.ApplyEarly = engineOpt.ApplyEarly && isEarlyApplier
	engine, err := raft.NewEngine(n.clock.read(w.now), opt, engineOpt, state, meta)
	if err != nil {
		w.Fail("%v failed to start: %v", n, err)
		return err
	}
	n.engine = engine
	engine.SetApplyDelay(w.opt.ApplyDelay)
	if w.opt.Relay {
		o := relay.Options{
			Self:      n.id,
			Seed:      w.rand.Uint64(),
			Fewest:    2,                  // minimum cluster size for relaying
			Group:     1 + w.rand.IntN(3), // maximum group size
			Heartbeat: opt.Heartbeat,
			Hold:      w.jitter(w.opt.Network.Delay), // time for which a relay collects replies
		}
		if w.chance(0.5) {
			o.Direct = func(id raft.PeerID) bool { return engine.Config().IsVoter(id) }
		}
		n.router = relay.NewRouter(o)
	}
	n.expectFatal, n.fatalErr = false, nil
	w.checker.checkStart(n, state, meta)
	if p, ok := n.machine.(Process); ok {
		p.Started()
	}
	n.scheduleIteration()
	return nil
}

// scheduleIteration runs or schedules an iteration of the event loop.
func (n *Node) scheduleIteration() {
	switch {
	case n.engine == nil || n.suspension.isActive || n.loop.isScheduled:
		return
	case n.world.opt.Times.Loop == 0 && !n.loop.isRunning:
		n.runIteration()
		return
	}
	n.loop.isScheduled = true
	n.after(n.world.jitter(n.world.opt.Times.Loop), "loop iteration", n.runIteration)
}

// runIteration performs one iteration of the event loop of raft.Node.
func (n *Node) runIteration() {
	w := n.world
	in := n.loop.begin()
	now := n.clock.read(w.now)
	if n.router != nil {
		in.messages = n.relay(now, in.messages)
	}
	if slices.ContainsFunc(in.messages, isSurvey) { // the result of a survey can start a longer transfer
		n.observed.transferDeadline = now + w.maxTransferTime()
	}
	n.engine.Receive(now, in.messages)
	for _, f := range in.calls {
		f(n.engine, now)
	}
	for _, r := range in.proposals {
		n.engine.Propose(now, r)
	}
	for _, r := range in.reads {
		n.engine.Read(now, r)
	}
	if now >= n.engine.Deadline() {
		n.engine.Wake(now)
	}
	work := n.engine.NextWork(now)
	if early, ok := n.machine.(raft.EarlyApplier); ok {
		early.LogSynced(n.engine.Synced())
	}
	prevState := n.softState
	w.checker.checkIteration(n)
	if p, ok := n.machine.(Process); ok && n.softState != prevState {
		p.Standing(n.softState) // report the new soft state
	}
	n.dispatch(work)
	n.loop.end()
	if n.engine != nil {
		n.armTimer()
	}
}

func isSurvey(m raft.Message) bool {
	_, ok := m.Body.(raft.Survey)
	return ok
}

// relay forwards messages for other nodes and returns the messages for this node.
func (n *Node) relay(now time.Duration, ms []raft.Message) []raft.Message {
	local, forward := n.router.Receive(now, ms)
	n.world.net.send(forward)
	if at, ok := n.router.Deadline(); ok {
		n.after(max(n.WorldTimeAt(at)-n.world.now, 0), "relay flush",
			func() { n.world.net.send(n.router.Wake(n.Clock())) })
	}
	return local
}

// armTimer sets the timer to the engine's next deadline.
func (n *Node) armTimer() {
	const never = time.Duration(1) << 60
	w := n.world
	deadline := n.engine.Deadline()
	if deadline > never {
		return
	}
	at := n.clock.worldTimeAt(w.now, deadline)
	if !n.loop.setTimer(w.now, at) {
		return
	}
	n.after(at-w.now, "timer", func() {
		if n.loop.fireTimer(at) {
			n.scheduleIteration()
		}
	})
}

// after implements After. The event is bound to the current epoch of the node.
func (n *Node) after(d time.Duration, label string, f func()) {
	n.world.schedule(event{at: n.world.now + d, node: n, epoch: n.epoch, label: label, run: func() {
		n.suspension.runOrDefer(f)
	}})
}

// call queues f for the next loop iteration.
func (n *Node) call(label string, f func(*raft.Engine, time.Duration)) {
	n.world.trace.record(n.world.now, n, label, nil)
	n.loop.inbox.calls = append(n.loop.inbox.calls, f)
	n.scheduleIteration()
}

// Propose submits a proposal and calls done with the result. If the node exits first, done is never
// called. A successful result is checked against the applied entries.
func (n *Node) Propose(p raft.Proposal, done func(*raft.Request)) {
	r := &raft.Request{Proposal: p}
	n.callbacks[r] = func(r *raft.Request) {
		if r.Err == nil {
			n.world.checker.checkProposalResult(n, r, p.Data)
		}
		done(r)
	}
	n.loop.inbox.proposals = append(n.loop.inbox.proposals, r)
	n.scheduleIteration()
}

// Read submits a linearizable read and calls done once the state machine has caught up. If the node
// exits first, done is never called. A successful result is checked against the entries that were
// committed when Read was called.
func (n *Node) Read(done func(*raft.Request)) {
	r := &raft.Request{}
	minIndex := n.world.checker.minReadIndex()
	n.callbacks[r] = func(r *raft.Request) {
		if r.Err == nil {
			n.world.checker.checkReadResult(n, minIndex, r)
		}
		done(r)
	}
	n.loop.inbox.reads = append(n.loop.inbox.reads, r)
	n.scheduleIteration()
}

// reconfigure submits a configuration change and calls done with the result.
func (n *Node) reconfigure(base raft.Index, next raft.Config, done func(*raft.Request)) {
	r := &raft.Request{}
	n.callbacks[r] = done
	n.call("reconfigure", func(e *raft.Engine, now time.Duration) { e.Reconfigure(now, base, next, r) })
}

// maxTransferTime returns the time limit of a leadership transfer on slow disks.
func (w *World) maxTransferTime() time.Duration {
	timeout := w.opt.Core.ElectionTimeout
	return timeout + 4*cmp.Or(w.opt.Core.DiskStall, 2*timeout)
}

// Transfer starts a leadership transfer to the given peer.
func (n *Node) Transfer(to raft.PeerID) {
	n.call("transfer", func(e *raft.Engine, now time.Duration) {
		if e.Transfer(now, to) == nil {
			n.observed.transferDeadline = now + n.world.maxTransferTime()
			n.world.coverage.hit(coverTransferred)
		}
	})
}

// suspect sends the node a hint that peer has failed.
func (n *Node) suspect(peer raft.PeerID) {
	n.call("suspect", func(e *raft.Engine, now time.Duration) { e.Suspect(now, peer, raft.CauseConnectionLost) })
}

// StallDisk makes log writes wait until d has passed or the process exits.
func (n *Node) StallDisk(d time.Duration) { n.store.stalledUntil = n.world.now + d }

// pause suspends the process like SIGSTOP. Its clock keeps running, and its inputs are queued.
func (n *Node) pause() {
	n.suspension.begin(n.world.now)
	n.world.trace.record(n.world.now, n, "pauses", nil)
}

// resume resumes a paused process.
func (n *Node) resume() {
	if !n.suspension.isActive {
		return
	}
	pausedFor, deferred := n.suspension.end(n.world.now)
	n.world.trace.record(n.world.now, n, "resumes", nil)
	if p, ok := n.machine.(Process); ok {
		p.Resumed(pausedFor)
	}
	for _, f := range deferred {
		n.after(time.Duration(n.world.rand.IntN(200))*time.Microsecond, "resume", f)
	}
	n.loop.stopTimer()
	n.scheduleIteration()
}

// crash kills the process. If powerCut is true, unsynced data may be lost. Jobs that were in
// progress may or may not take effect.
func (n *Node) crash(powerCut bool) {
	if n.engine == nil {
		return
	}
	w := n.world
	w.trace.record(w.now, n, "crashes", fmt.Sprintf("power cut %v", powerCut))
	n.applyJob.crash(n)
	n.store.crash(n.diskJob, powerCut)
	n.machine.Crash()
	n.exit()
}

// exit discards all volatile state of the process.
func (n *Node) exit() {
	n.epoch++
	if p, ok := n.machine.(Process); ok {
		p.Ended()
	}
	if n.router != nil {
		n.world.coverage[coverRelayed] += int(n.router.Stats().Relayed)
		n.world.coverage[coverRelayMissed] += int(n.router.Stats().Missed)
	}
	n.engine = nil
	n.router = nil
	n.loop, n.suspension = eventLoop{}, suspension{}
	n.diskJob, n.applyJob = diskJob{}, applyJob{}
	n.store.failSync, n.store.stalledUntil = false, 0
	clear(n.callbacks)
	n.observed.resetVolatile()
	n.softState = raft.SoftState{}
}

// fail stops the node after a fatal error. This is a violation unless a disk error was injected.
func (n *Node) fail(err error) {
	w := n.world
	w.trace.record(w.now, n, "stops", err.Error())
	if !n.expectFatal {
		w.Fail("%v stopped with an unexpected error: %v", n, err)
	}
	n.fatalErr = err
	w.coverage.hit(coverFatalStop)
	n.crash(w.chance(0.5))
}

var errInjected = errors.New("rafttest: injected disk error")
