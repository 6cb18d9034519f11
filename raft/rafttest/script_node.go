package rafttest

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/raft"
)

// scriptNode is a node in a script. Its disk and durable state survive restarts.
type scriptNode struct {
	w          *scriptWorld
	id         raft.PeerID
	opt        raft.Options
	engineOpt  raft.EngineOptions
	startCount uint64
	skew       time.Duration // offset of the node's clock from scriptWorld.now

	// These flags select the kinds of jobs that complete without a script command.
	autoDisk, autoApply, autoStream, autoFetch bool

	disk    scriptDisk
	machine scriptMachine

	engine         *raft.Engine // nil while the node is down
	pendingWrites  []raft.Write // writes that have not reached the disk yet
	pendingApply   raft.ApplyJob
	pendingInstall raft.Installation
	snapshots      []raft.SnapshotRequest
	fetches        []raft.Fetch
	commit         raft.Index
	softState      raft.SoftState
}

func (n *scriptNode) now() time.Duration { return n.w.now + n.skew }

// deadline returns the node's next timer deadline in world time.
func (n *scriptNode) deadline() time.Duration {
	d := n.engine.Deadline()
	if d > n.now()+time.Hour {
		return d
	}
	return d - n.skew
}

// start starts the node from its disk and durable state.
func (n *scriptNode) start() error {
	n.machine.load()
	n.startCount++
	n.opt.FirstRound = n.startCount << scriptRoundBits
	e, err := raft.NewEngine(n.now(), n.opt, n.engineOpt, n.disk.load(), n.machine.durable.meta)
	if err != nil {
		return fmt.Errorf("node %v: %w", n.id, err)
	}
	n.engine = e
	n.commit = 0
	n.softState = raft.SoftState{}
	n.runUntilIdle()
	return nil
}

// stop kills the node and discards its volatile state.
func (n *scriptNode) stop() {
	n.engine = nil
	n.pendingWrites = nil
	n.pendingApply = raft.ApplyJob{}
	n.pendingInstall = nil
	n.snapshots = nil
	n.fetches = nil
}

func (n *scriptNode) wake() {
	n.engine.Wake(n.now())
	n.runUntilIdle()
}

// runUntilIdle runs the engine and completes automatic jobs until no work remains.
func (n *scriptNode) runUntilIdle() {
	for n.engine != nil {
		n.dispatch(n.engine.NextWork(n.now()))
		if n.engine == nil {
			return
		}
		n.printCommit()
		switch {
		case len(n.pendingWrites) > 0 && (n.autoDisk || allWritesEmpty(n.pendingWrites)):
			n.finishWrite(nil)
		case n.autoApply && n.pendingApply.Last > 0:
			n.finishApply()
		case n.autoApply && n.pendingInstall != nil:
			n.finishInstall()
		case n.autoFetch && len(n.fetches) > 0:
			n.finishFetch()
		default:
			return
		}
	}
}

// dispatch performs the work from one loop iteration, or stores it as pending jobs.
func (n *scriptNode) dispatch(work raft.Work) {
	if work.Standing != nil { // the soft state has changed
		n.printSoftState(*work.Standing)
	}
	n.w.send(work.Send)
	if len(work.Write) > 0 {
		n.pendingWrites = work.Write
		n.printWrites(work.Write)
	}
	if work.Apply.Last > 0 {
		n.pendingApply = work.Apply
	}
	if work.Install != nil {
		n.pendingInstall = work.Install
	}
	for _, staged := range work.Discard {
		if snap, ok := staged.(*scriptSnapshot); ok {
			n.w.printf("%v discards the snapshot at %v", n.id, snap.meta.Index)
		}
	}
	for _, req := range work.Snapshots {
		n.w.printf("%v is to send a snapshot to %v", n.id, req.To)
		n.snapshots = append(n.snapshots, req)
	}
	n.printResults(work.Done)
	if work.Fatal != nil {
		n.w.printf("%v FAILED: %v", n.id, work.Fatal)
		n.stop()
		return
	}
	n.fetches = append(n.fetches, work.Fetches...)
	if work.Compact > 0 {
		base := n.disk.compact(work.Compact)
		n.w.printf("%v compacts its log to %d", n.id, base.Index)
		n.engine.CompactDone(base, nil)
	}
}

func allWritesEmpty(ws []raft.Write) bool {
	return !slices.ContainsFunc(ws, func(w raft.Write) bool { return !w.Empty() })
}

// finishWrite completes the pending write. If err is not nil, the write fails with err.
func (n *scriptNode) finishWrite(err error) {
	ws := n.pendingWrites
	n.pendingWrites = nil
	if err == nil {
		if writeErr := n.disk.write(ws); writeErr != nil {
			n.w.reportViolation("%v: %v", n.id, writeErr)
		}
		var messages []raft.Message
		for _, w := range ws {
			messages = append(messages, w.Then...)
		}
		n.w.send(messages)
	}
	n.engine.WriteDone(n.now(), err)
}

func (n *scriptNode) finishApply() {
	job := n.pendingApply
	n.pendingApply = raft.ApplyJob{}
	entries := job.Entries
	if entries == nil {
		var err error
		if entries, err = n.disk.read(job.First, job.Last, job.MaxBytes); err != nil {
			n.w.reportViolation("%v: apply: %v", n.id, err)
			return
		}
	}
	results := n.machine.apply(entries, job.Config(entries[len(entries)-1].Index()))
	for _, e := range entries {
		n.w.checkApplied(n.id, e)
	}
	n.verbosef("%v applies %s", n.id, formatEntries(entries))
	n.engine.Durable(n.machine.durable.meta.Index)
	n.engine.ApplyDone(entries, results)
}

func (n *scriptNode) finishInstall() {
	staged := n.pendingInstall
	n.pendingInstall = nil
	err := staged.Commit()
	n.w.printf("%v takes over the snapshot at %d", n.id, n.machine.state.meta.Index)
	n.engine.InstallDone(err)
}

// finishFetch completes the oldest pending fetch, using the current contents of the disk.
func (n *scriptNode) finishFetch() {
	f := n.fetches[0]
	n.fetches = n.fetches[1:]
	entries, err := n.disk.read(f.Lo, f.Hi, f.MaxBytes)
	if err != nil {
		n.verbosef("%v cannot read for %v: %v", n.id, f.Peer, err)
	} else {
		n.verbosef("%v reads %d to %d for %v from the disk", n.id, f.Lo, f.Lo+raft.Index(len(entries))-1, f.Peer)
	}
	n.engine.FetchDone(n.now(), f, entries, err)
}

// stream sends a snapshot of the current state. The mode is "fail", "lost", "keep", or "" for a
// normal transfer.
func (n *scriptNode) stream(req raft.SnapshotRequest, mode string) {
	n.snapshots = slices.DeleteFunc(n.snapshots, func(p raft.SnapshotRequest) bool { return p == req })
	snap := &scriptSnapshot{scriptState: n.machine.state.clone()}
	snap.header = raft.SnapshotHeader{From: n.id, To: req.To, Term: req.Term, Session: req.Session, Mark: snap.meta}
	arrived := false
	for _, to := range n.w.nodes {
		if to.id == req.To && to.engine != nil && mode != "fail" && !n.w.cutLinks[scriptLink{n.id.Node, to.id.Node}] {
			to.receiveSnapshot(snap)
			arrived = true
		}
	}
	if mode == "keep" {
		n.w.savedSnapshot = snap
	}
	switch {
	case n.engine == nil:
		return
	case arrived && mode != "lost":
		n.engine.SnapshotDone(n.now(), req, snap.meta.Index, nil)
	default:
		n.engine.SnapshotDone(n.now(), req, 0, errors.New("the stream was cut"))
	}
	n.runUntilIdle()
}

// receiveSnapshot offers a completely received snapshot to the engine.
func (n *scriptNode) receiveSnapshot(snap *scriptSnapshot) {
	staged := *snap
	staged.target = &n.machine
	n.w.printf("%v has received a snapshot at %d from %v", n.id, snap.meta.Index, snap.header.From)
	n.engine.OfferSnapshot(n.now(), snap.header, &staged)
	n.runUntilIdle()
}

// checkApplied checks that all nodes apply the same entry at each index.
func (w *scriptWorld) checkApplied(id raft.PeerID, e raft.Entry) {
	entry := string(e.Bytes())
	if prev, ok := w.applied[e.Index()]; ok && prev != entry {
		w.reportViolation("%v applied a different entry at index %d than an earlier node", id, e.Index())
	}
	w.applied[e.Index()] = entry
}
