package raft

import (
	"io"
	"slices"
	"time"
)

// congestionCheckInterval is the minimum time between two calls to CongestionReporter.IsCongested.
const congestionCheckInterval = 100 * time.Millisecond

// blockers holds the start times of the work, other than log writes, that can stall a node.
type blockers struct {
	applyStartedAt time.Duration // valid while Engine.applyBusy is set
	congestedAt    time.Duration // valid while isCongested is set
	isCongested    bool
	diskReads      []time.Duration
}

// DiskReadStarted reports that a read of the log or of a snapshot started at the given time. The
// call is optional, and lets a leader yield if the read hangs.
func (e *Engine) DiskReadStarted(at time.Duration) {
	e.blockers.diskReads = append(e.blockers.diskReads, at)
}

// DiskReadDone reports the end of the read whose start time was passed to DiskReadStarted.
func (e *Engine) DiskReadDone(startedAt time.Duration) {
	if i := slices.Index(e.blockers.diskReads, startedAt); i >= 0 {
		e.blockers.diskReads = slices.Delete(e.blockers.diskReads, i, i+1)
	}
}

// setCongested passes the result of CongestionReporter.IsCongested.
func (e *Engine) setCongested(now time.Duration, isCongested bool) {
	if isCongested != e.blockers.isCongested {
		e.blockers.isCongested, e.blockers.congestedAt = isCongested, now
	}
}

// blockedSince returns the value for Core.blockedSince.
func (e *Engine) blockedSince() time.Duration {
	since := never
	if e.applyBusy {
		since = e.blockers.applyStartedAt
	}
	if e.blockers.isCongested {
		since = min(since, e.blockers.congestedAt)
	}
	for _, at := range e.blockers.diskReads {
		since = min(since, at)
	}
	return since
}

func (n *Node) checkCongestion(state *loopState, now time.Duration) {
	if now < state.congestionCheckAt {
		return
	}
	state.congestionCheckAt = now + congestionCheckInterval
	if machine, ok := n.opt.Machine.(CongestionReporter); ok {
		n.engine.setCongested(now, machine.IsCongested())
	}
}

// trackDiskRead reports the start of a read to the engine. The returned function reports its end.
func (n *Node) trackDiskRead() (done func()) {
	startedAt := n.now()
	n.post(func(e *Engine, _ time.Duration) { e.DiskReadStarted(startedAt) })
	return func() { n.post(func(e *Engine, _ time.Duration) { e.DiskReadDone(startedAt) }) }
}

// trackedReader tracks each read of a snapshot separately, because the time between reads depends
// on the network and on the receiver.
type trackedReader struct {
	node *Node
	src  io.Reader
}

// Read implements io.Reader.
func (r trackedReader) Read(p []byte) (int, error) {
	done := r.node.trackDiskRead()
	defer done()
	return r.src.Read(p)
}
