package rafttest

import (
	"bytes"
	"io"
	"time"

	"github.com/lockd/lockd/raft"
)

// NetworkOptions configures the baseline behavior of a Network.
type NetworkOptions struct {
	Loss      float64       // probability that a message is lost
	Duplicate float64       // probability that a message is delivered twice
	Delay     time.Duration // minimum delay
	// Jitter is the mean of an exponentially distributed extra delay, which can reorder messages.
	Jitter  time.Duration
	InOrder bool // prevents reordering within a link
}

// Network carries messages and snapshots between nodes. Links are directed and are identified by
// NodeID, so a new incarnation of a node uses the same links.
type Network struct {
	world *World
	opt   NetworkOptions
	links map[link]*linkState
}

type link struct{ from, to raft.NodeID }

type linkState struct {
	cut         bool
	isPermanent bool          // only heal changes the link
	extraDelay  time.Duration // added by Network.slow
	lastArrival time.Duration // latest scheduled arrival time
}

func (nw *Network) link(from, to raft.NodeID) *linkState {
	l := nw.links[link{from, to}]
	if l == nil {
		l = &linkState{}
		nw.links[link{from, to}] = l
	}
	return l
}

// setOptions replaces the network's options.
func (nw *Network) setOptions(opt NetworkOptions) { nw.opt = opt }

// cut cuts or restores the link from one node to another. The reverse direction is unaffected.
func (nw *Network) cut(from, to raft.NodeID, cut bool) {
	if l := nw.link(from, to); !l.isPermanent {
		l.cut = cut
	}
}

// Reaches reports whether the link from one node to another is intact.
func (nw *Network) Reaches(from, to raft.NodeID) bool { return !nw.link(from, to).cut }

// slow sets an extra delay on the link from one node to another.
func (nw *Network) slow(from, to raft.NodeID, d time.Duration) {
	if l := nw.link(from, to); !l.isPermanent {
		l.extraDelay = d
	}
}

// heal restores all links and removes their extra delays.
func (nw *Network) heal() {
	for _, l := range nw.links {
		l.cut = false
		l.isPermanent = false
		l.extraDelay = 0
	}
}

// delay returns a random transmission delay for l.
func (nw *Network) delay(l *linkState) time.Duration {
	d := nw.opt.Delay + l.extraDelay
	if nw.opt.Jitter > 0 {
		d += nw.world.expDelay(nw.opt.Jitter)
	}
	return d
}

// send schedules the delivery of messages, subject to cut links, loss and duplication.
func (nw *Network) send(ms []raft.Message) {
	w := nw.world
	for _, m := range ms {
		l := nw.link(m.From.Node, m.To.Node)
		if l.cut {
			w.coverage.hit(coverCut)
			continue
		}
		if w.chance(nw.opt.Loss) {
			w.coverage.hit(coverLoss)
			continue
		}
		nw.transmit(l, m)
		if w.chance(nw.opt.Duplicate) {
			w.coverage.hit(coverDuplicate)
			nw.transmit(l, m)
		}
	}
}

func (nw *Network) transmit(l *linkState, m raft.Message) {
	at := nw.world.now + nw.delay(l)
	switch {
	case at >= l.lastArrival:
		l.lastArrival = at
	case nw.opt.InOrder:
		at = l.lastArrival
	default:
		nw.world.coverage.hit(coverReorder)
	}
	nw.world.schedule(event{at: at, label: "message", run: func() { nw.deliver(m) }})
}

func (nw *Network) deliver(m raft.Message) {
	w := nw.world
	n := w.nodes[m.To]
	if n == nil || n.engine == nil {
		return
	}
	w.trace.mixMessage(m)
	w.trace.record(w.now, n, "receives", m)
	n.loop.inbox.messages = append(n.loop.inbox.messages, m)
	n.scheduleIteration()
}

// stream transfers a snapshot and calls done when the result reaches the sender.
func (nw *Network) stream(header raft.SnapshotHeader, data []byte, done func(error)) {
	w := nw.world
	l := nw.link(header.From.Node, header.To.Node)
	w.After(nw.delay(l)+w.jitter(w.opt.Times.Snapshot), "snapshot", func() {
		err := nw.receive(l, header, data)
		reverse := nw.link(header.To.Node, header.From.Node)
		if reverse.cut && err == nil {
			err = errStreamBroken // the snapshot arrived, but the response is lost
		}
		w.After(nw.delay(reverse), "snapshot response", func() { done(err) })
	})
}

func (nw *Network) receive(l *linkState, header raft.SnapshotHeader, data []byte) error {
	w := nw.world
	n := w.nodes[header.To]
	if l.cut || n == nil || n.engine == nil || n.suspension.isActive || n.permanent.writesHang ||
		w.chance(2*nw.opt.Loss) {
		w.coverage.hit(coverSnapshotFailed)
		return errStreamBroken
	}
	staged, err := n.machine.Restore(header.Mark, bytes.NewReader(data))
	if err != nil {
		return err
	}
	w.trace.record(w.now, n, "receives a snapshot", header.Mark.Position)
	if n.maybeCrash(crashAfterReceive) {
		return errStreamBroken
	}
	n.call("offer", func(e *raft.Engine, now time.Duration) { e.OfferSnapshot(now, header, staged) })
	return nil
}

var errStreamBroken = io.ErrUnexpectedEOF
