package rafttest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/lockd/lockd/raft"
)

// worldOptions configures a World.
type worldOptions struct {
	// Seed determines all random choices.
	Seed uint64
	// Core and Engine are the options for every node. The World sets each node's ID and random
	// seed.
	Core   raft.Options
	Engine raft.EngineOptions
	// NewMachine creates the state machine for a new node.
	NewMachine func(*Node) Machine
	// CommandID returns the unique ID of a command, if it has one. The World checks that each ID is
	// applied at only one index.
	CommandID func(data []byte) (id uint64, ok bool)
	// WAL makes each node use package wal on a Disk, with segments of SegmentBytes. Otherwise,
	// nodes use a memStorage.
	WAL          bool
	SegmentBytes int64
	// Times sets the latency of each node's local operations.
	Times Times
	// Network sets the behavior of the network in the absence of faults.
	Network NetworkOptions
	// CrashAt, if not nil, is called at each crash point, such as crashAfterWrite. It must return
	// true if it crashed the node.
	CrashAt func(n *Node, point string) bool
	// Beside, if not nil, is an external event source whose events are interleaved with the
	// World's.
	Beside Timeline
	// Relay enables forwarding of messages through other nodes with package relay.
	Relay bool
	// TraceEvents is the number of recent events that a failure reports. The default is 200.
	TraceEvents int
	// ApplyDelay is the argument of raft.Engine.SetApplyDelay for every node.
	ApplyDelay time.Duration
}

// Timeline is a source of events in World time. If events are due at the same time, the World's own
// events run first.
type Timeline interface {
	// Next returns the time of the next event, or false if there is none.
	Next() (at time.Duration, ok bool)
	// Advance is called when time advances, before any event at the new time runs.
	Advance(now time.Duration)
	// Step runs the next event. An error stops the World.
	Step() error
}

// These are the crash points for worldOptions.CrashAt. At each of them, the disk has changed, but
// the engine has not been notified yet.
const (
	crashAfterWrite   = "crash: after a write, before its messages"
	crashAfterApply   = "crash: after applying"
	crashAfterInstall = "crash: after installing a snapshot, before resetting the log"
	crashAfterCompact = "crash: after compacting"
	crashAfterReceive = "crash: after receiving a snapshot"
)

// Times holds the mean latencies of a node's local operations. Each actual latency is uniformly
// distributed between 0.5 and 1.5 times the mean.
type Times struct {
	Loop     time.Duration // delay before an input is processed; 0 means immediately
	Sync     time.Duration // one log write
	Apply    time.Duration // one apply batch
	Snapshot time.Duration // one snapshot transfer
}

// World simulates a Raft cluster in virtual time. It runs real cores and engines, and optionally
// the real WAL, on simulated clocks, disks and network links into which faults can be injected.
//
// Events run in time order on the caller's goroutine, so the same options always produce the same
// run. The World checks the safety invariants after every event and stops at the first violation. A
// World is not safe for concurrent use.
type World struct {
	opt    worldOptions
	rand   *rand.Rand
	now    time.Duration
	events eventHeap
	seq    uint64
	steps  int
	// sameTimeEvents counts the events that have run since time last advanced.
	sameTimeEvents int
	err            error

	net *Network
	// nodes holds all nodes, including decommissioned ones.
	nodes    map[raft.PeerID]*Node
	nodeList []*Node // the same nodes, in creation order
	checker  *checker
	trace    trace
	coverage Coverage
}

// newWorld returns a World with no nodes.
func newWorld(opt worldOptions) *World {
	if opt.TraceEvents == 0 {
		opt.TraceEvents = 200
	}
	w := &World{
		opt:      opt,
		rand:     rand.New(rand.NewPCG(opt.Seed, 1)),
		nodes:    map[raft.PeerID]*Node{},
		trace:    newTrace(opt.TraceEvents),
		coverage: Coverage{},
	}
	w.net = &Network{world: w, opt: opt.Network, links: map[link]*linkState{}}
	if w.opt.CommandID == nil {
		w.opt.CommandID = func([]byte) (uint64, bool) { return 0, false }
	}
	w.checker = newChecker(w)
	return w
}

// Now returns the virtual time since the World was created.
func (w *World) Now() time.Duration { return w.now }

// Rand returns the World's source of randomness.
func (w *World) Rand() *rand.Rand { return w.rand }

// Network returns the network between the nodes.
func (w *World) Network() *Network { return w.net }

// Leader returns the leader with the highest term, or nil if there is none.
func (w *World) Leader() *Node {
	var best *Node
	for _, n := range w.nodeList {
		if n.isLeader() && (best == nil || n.softState.Term > best.softState.Term) {
			best = n
		}
	}
	return best
}

// committed returns the highest position that any node has committed.
func (w *World) committed() raft.Position { return w.checker.commit }

// After schedules f to run after d. The label identifies the event in the World's hash.
func (w *World) After(d time.Duration, label string, f func()) {
	w.schedule(event{at: w.now + max(d, 0), label: label, run: f})
}

func (w *World) schedule(e event) {
	w.seq++
	e.seq = w.seq
	w.events.push(e)
}

// run runs all events that are due at or before deadline, and returns the first violation.
func (w *World) run(deadline time.Duration) error {
	for w.err == nil {
		if at, ok := w.nextExternal(); ok && at <= deadline {
			w.stepExternal(at)
			continue
		}
		if len(w.events) == 0 || w.events[0].at > deadline {
			break
		}
		e := w.events.pop()
		w.advance(e.at)
		if e.node != nil && e.node.epoch != e.epoch {
			continue
		}
		w.steps++
		w.trace.mix(uint64(w.now), hashString(e.label))
		e.run()
	}
	if w.err == nil {
		w.setTime(max(w.now, deadline))
	}
	return w.err
}

// nextExternal returns the time of the next event of the external event source, if it precedes the
// World's next event.
func (w *World) nextExternal() (at time.Duration, ok bool) {
	if w.opt.Beside == nil { // Beside is the external event source
		return 0, false
	}
	at, ok = w.opt.Beside.Next()
	return at, ok && (len(w.events) == 0 || at < w.events[0].at)
}

func (w *World) stepExternal(at time.Duration) {
	w.advance(at)
	w.steps++
	if err := w.opt.Beside.Step(); err != nil && w.err == nil {
		w.Fail("%v", err)
	}
}

// setTime sets the current time and notifies the external event source.
func (w *World) setTime(to time.Duration) {
	w.now = to
	if w.opt.Beside != nil {
		w.opt.Beside.Advance(to)
	}
}

// advance moves to the time of the next event. It reports a livelock if too many events run without
// time advancing.
func (w *World) advance(to time.Duration) {
	const maxSameTimeEvents = 100_000
	if to > w.now {
		w.setTime(to)
		w.sameTimeEvents = 0
		return
	}
	w.sameTimeEvents++
	if w.sameTimeEvents > maxSameTimeEvents {
		w.Fail("livelock: time did not advance for %d events", maxSameTimeEvents)
	}
}

// Fail records a violation and stops the World. Only the first violation is kept.
func (w *World) Fail(format string, args ...any) {
	if w.err == nil {
		w.err = fmt.Errorf("%w: at %v: %s", ErrViolation, w.now, fmt.Sprintf(format, args...))
		w.trace.record(w.now, nil, "VIOLATION", w.err.Error())
	}
}

// ErrViolation is wrapped by the error of a World in which an invariant was violated.
var ErrViolation = errors.New("rafttest: violation")

// recentEvents returns the most recent events as lines of text, oldest first.
func (w *World) recentEvents() []string { return w.trace.lines() }

// jitter returns a uniformly random duration between 0.5d and 1.5d.
func (w *World) jitter(d time.Duration) time.Duration {
	if d <= 0 {
		return 0
	}
	return d/2 + time.Duration(w.rand.Int64N(int64(d)+1))
}

// expDelay returns an exponentially distributed duration with mean d.
func (w *World) expDelay(d time.Duration) time.Duration {
	return time.Duration(w.rand.ExpFloat64() * float64(d))
}

// chance returns true with probability p.
func (w *World) chance(p float64) bool { return p > 0 && w.rand.Float64() < p }

// event is a scheduled action. If node is set, the event is dropped once that node's epoch has
// changed.
type event struct {
	at    time.Duration
	seq   uint64
	node  *Node
	epoch int
	label string
	run   func()
}

// eventHeap is a min-heap of events, ordered by time and then by insertion order.
type eventHeap []event

func (h eventHeap) less(i, j int) bool {
	return h[i].at < h[j].at || (h[i].at == h[j].at && h[i].seq < h[j].seq)
}

func (h *eventHeap) push(e event) {
	*h = append(*h, e)
	s := *h
	for i := len(s) - 1; i > 0; {
		parent := (i - 1) / 2
		if !s.less(i, parent) {
			break
		}
		s[i], s[parent] = s[parent], s[i]
		i = parent
	}
}

func (h *eventHeap) pop() event {
	s := *h
	top, n := s[0], len(s)-1
	s[0] = s[n]
	s[n] = event{}
	s = s[:n]
	*h = s
	for i := 0; ; {
		child := 2*i + 1
		if child >= n {
			break
		}
		if child+1 < n && s.less(child+1, child) {
			child++
		}
		if !s.less(child, i) {
			break
		}
		s[i], s[child] = s[child], s[i]
		i = child
	}
	return top
}
