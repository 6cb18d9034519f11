package sim

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
)

// environment holds everything in a run except the nodes: virtual time, the event queue, the random
// source, the client processes and the oracle.
type environment struct {
	opts        clientOptions
	rand        *rand.Rand
	endpoints   []*endpoint
	processes   []*clientProcess
	oracle      *oracle
	stats       Stats
	faultsEnded bool  // fault injection has ended
	err         error // first failure
	// onHoldsLost, if not nil, is called when a client loses a session that holds locks.
	onHoldsLost func(*clientProcess)

	now   time.Duration // virtual time; nodes and clients read their own clocks instead
	queue eventQueue
	seq   uint64
	trace trace
	// eventsAtNow is the number of events that have run since virtual time last advanced.
	eventsAtNow int
}

// newEnvironment returns an environment without endpoints or client processes.
func newEnvironment(o clientOptions, r *rand.Rand) *environment {
	env := &environment{opts: o, rand: r, stats: Stats{Faults: map[string]int{}}}
	env.oracle = newOracle(env)
	return env
}

// startClients creates the client processes. The endpoints must already exist.
func (env *environment) startClients() {
	for i := range env.opts.clients {
		env.processes = append(env.processes, newClientProcess(env, i))
	}
}

// maxEventsPerInstant is the maximum number of events that may run without advancing virtual time.
// A run that exceeds it is considered livelocked.
const maxEventsPerInstant = 100_000

// event is a function that is scheduled at a virtual time. Events with the same time run in the
// order in which they were scheduled.
type event struct {
	at  time.Duration
	seq uint64
	fn  func()
}

func (e event) before(other event) bool {
	return e.at < other.at || (e.at == other.at && e.seq < other.seq)
}

// eventQueue is a binary min-heap of events.
type eventQueue []event

func (q *eventQueue) push(e event) {
	*q = append(*q, e)
	h := *q
	for i := len(h) - 1; i > 0 && h[i].before(h[(i-1)/2]); i = (i - 1) / 2 {
		h[i], h[(i-1)/2] = h[(i-1)/2], h[i]
	}
}

func (q *eventQueue) pop() event {
	h := *q
	first, last := h[0], len(h)-1
	h[0], h[last] = h[last], event{}
	h = h[:last]
	*q = h
	for i := 0; 2*i+1 < last; {
		child := 2*i + 1
		if child+1 < last && h[child+1].before(h[child]) {
			child++
		}
		if !h[child].before(h[i]) {
			break
		}
		h[i], h[child] = h[child], h[i]
		i = child
	}
	return first
}

// runAfter schedules fn to run after d.
func (env *environment) runAfter(d time.Duration, fn func()) { env.runAt(env.now+d, fn) }

// runAt schedules fn to run at the given virtual time.
func (env *environment) runAt(at time.Duration, fn func()) {
	env.seq++
	env.queue.push(event{at: max(at, env.now), seq: env.seq, fn: fn})
}

// nextEventTime returns the time of the next event. It reports false if the queue is empty.
func (env *environment) nextEventTime() (at time.Duration, ok bool) {
	if len(env.queue) == 0 {
		return 0, false
	}
	return env.queue[0].at, true
}

// advance moves virtual time forward to now without running any events.
func (env *environment) advance(now time.Duration) {
	if now > env.now {
		env.now, env.eventsAtNow = now, 0
	}
}

// step runs the next event.
func (env *environment) step() {
	e := env.queue.pop()
	env.advance(e.at)
	env.eventsAtNow++
	if env.eventsAtNow > maxEventsPerInstant {
		env.fail("livelock: %d events without advancing virtual time", env.eventsAtNow)
		return
	}
	e.fn()
}

// run runs events up to the given time. It stops early if a check fails.
func (env *environment) run(until time.Duration) {
	for env.err == nil && len(env.queue) > 0 && env.queue[0].at <= until {
		env.step()
	}
	env.now = max(env.now, until)
}

// repeat calls fn at random intervals with the given mean until the faults end. It does nothing if
// mean is zero.
func (env *environment) repeat(mean time.Duration, fn func()) {
	if mean == 0 {
		return
	}
	env.runAfter(env.randomDuration(0, 2*mean), func() {
		if !env.faultsEnded {
			fn()
			env.repeat(mean, fn)
		}
	})
}

// fail records a failure. Only the first failure is kept.
func (env *environment) fail(format string, args ...any) {
	if env.err == nil {
		env.err = fmt.Errorf("at %v: %s", env.now, fmt.Sprintf(format, args...))
	}
}

// countEvent counts one occurrence of a fault or rare code path.
func (env *environment) countEvent(kind string) { env.stats.Faults[kind]++ }

// chance returns true with probability permille/1000.
func (env *environment) chance(permille int) bool { return env.rand.IntN(1000) < permille }

// randomDuration returns a random duration in the closed interval [lo, hi].
func (env *environment) randomDuration(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(env.rand.Int64N(int64(hi-lo)+1))
}

// randomDrift returns a random clock drift in parts per million.
func (env *environment) randomDrift() int {
	return env.rand.IntN(2*env.opts.maxDrift+1) - env.opts.maxDrift
}

// tracef adds a line to the trace.
func (env *environment) tracef(format string, args ...any) {
	env.trace.add(env.now, env.opts.trace, format, args...)
}

// hash returns the hash of the trace. Equal hashes indicate identical runs.
func (env *environment) hash() uint64 { return env.trace.hash }

// tail returns the last lines of the trace.
func (env *environment) tail() string { return env.trace.tail() }

// trace holds an FNV-1a hash of all trace lines and a ring buffer of the most recent ones.
type trace struct {
	hash        uint64
	recentLines []string
	next        int
}

// traceLines is the number of trace lines in a failure report.
const traceLines = 60

func (t *trace) add(now time.Duration, logLine func(string), format string, args ...any) {
	line := fmt.Sprintf("%12v  ", now) + fmt.Sprintf(format, args...)
	if t.hash == 0 {
		t.hash = 14695981039346656037
	}
	for i := range len(line) {
		t.hash = (t.hash ^ uint64(line[i])) * 1099511628211
	}
	if logLine != nil {
		logLine(line)
	}
	if len(t.recentLines) < traceLines {
		t.recentLines = append(t.recentLines, line)
		return
	}
	t.recentLines[t.next] = line
	t.next = (t.next + 1) % traceLines
}

func (t *trace) tail() string {
	return strings.Join(append(t.recentLines[t.next:len(t.recentLines):len(t.recentLines)], t.recentLines[:t.next]...),
		"\n")
}
