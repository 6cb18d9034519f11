package rafttest

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/lockd/lockd/raft"
)

// diskJob is the disk worker's current job.
type diskJob struct {
	writes      []raft.Write
	skipStorage bool
	compactTo   raft.Index
}

// applyJob is the apply worker's current job.
type applyJob struct {
	job     raft.ApplyJob
	install raft.Installation
}

// dispatch starts the work from one loop iteration, in the same order as raft.Node.
func (n *Node) dispatch(work raft.Work) {
	w := n.world
	n.send(work.Send)
	switch {
	case len(work.Write) > 0:
		n.diskJob = diskJob{writes: work.Write, skipStorage: work.Idle}
		delay := w.jitter(w.opt.Times.Sync + n.permanent.syncDelay)
		if work.Idle { // nothing to persist
			delay = 0
		}
		n.afterUnlessHung(&n.permanent.writesHang, delay, "written", n.finishWrite)
	case work.Compact > 0:
		n.diskJob = diskJob{compactTo: work.Compact}
		n.afterUnlessHung(&n.permanent.writesHang, w.jitter(w.opt.Times.Sync), "compacted", n.finishCompact)
	}
	switch {
	case work.Apply.Last > 0:
		n.applyJob = applyJob{job: work.Apply}
		hangs := &n.permanent.machineHangs
		if work.Apply.Entries == nil && n.permanent.readsHang {
			hangs = &n.permanent.readsHang
		}
		n.afterUnlessHung(hangs, w.jitter(w.opt.Times.Apply), "applied", n.finishApply)
	case work.Install != nil:
		n.applyJob = applyJob{install: work.Install}
		n.afterUnlessHung(&n.permanent.machineHangs, w.jitter(w.opt.Times.Apply), "installed", n.finishInstall)
	}
	for _, f := range work.Fetches {
		n.readDisk(w.jitter(w.opt.Times.Sync), "fetched", func() { n.fetch(f) })
	}
	for _, req := range work.Snapshots {
		n.readDisk(w.jitter(w.opt.Times.Apply), "snapshot taken", func() { n.sendSnapshot(req) })
	}
	for _, staged := range work.Discard {
		staged.Discard()
	}
	n.completeRequests(work.Done)
	if work.Standing != nil && n.router != nil { // the soft state has changed
		n.router.SetPeers(n.engine.Config().Peers())
	}
	if work.Fatal != nil {
		n.fail(work.Fatal)
	}
}

// readDisk calls f at the end of a disk read for a peer, which normally takes the time d.
func (n *Node) readDisk(d time.Duration, label string, f func()) {
	startedAt := n.Clock()
	n.engine.DiskReadStarted(startedAt)
	n.afterUnlessHung(&n.permanent.readsHang, d, label, func() {
		n.engine.DiskReadDone(startedAt)
		f()
	})
}

func (n *Node) send(ms []raft.Message) {
	for _, m := range ms {
		n.world.checker.checkSend(n, m)
	}
	if n.router != nil {
		ms = n.router.Send(n.Clock(), ms)
	}
	n.world.net.send(ms)
}

func (n *Node) completeRequests(done []*raft.Request) {
	for _, r := range done {
		f := n.callbacks[r]
		delete(n.callbacks, r)
		if f != nil {
			f(r)
		}
	}
}

// finishWrite completes the disk worker's write.
func (n *Node) finishWrite() {
	if remaining := n.store.stalledUntil - n.world.now; remaining > 0 {
		// Poll, because the stall may end early.
		n.after(min(remaining, 20*time.Millisecond), "written", n.finishWrite)
		return
	}
	job := n.diskJob
	n.diskJob = diskJob{}
	var err error
	if !job.skipStorage {
		err = n.store.write(job.writes)
	}
	n.world.trace.record(n.world.now, n, "finishes write", writeSummary{job.writes, err})
	if err == nil && !job.skipStorage && n.maybeCrash(crashAfterWrite) {
		return
	}
	if err == nil {
		for _, w := range job.writes {
			n.send(w.Then)
		}
	}
	n.loop.inbox.calls = append(n.loop.inbox.calls, func(e *raft.Engine, now time.Duration) { e.WriteDone(now, err) })
	n.scheduleIteration()
}

func (n *Node) finishCompact() {
	job := n.diskJob
	n.diskJob = diskJob{}
	base, err := n.store.compact(job.compactTo)
	n.world.coverage.hit(coverCompacted)
	if n.maybeCrash(crashAfterCompact) {
		return
	}
	n.call("finishes compaction", func(e *raft.Engine, _ time.Duration) { e.CompactDone(base, err) })
}

// finishApply completes the apply worker's batch.
func (n *Node) finishApply() {
	batch, err := n.loadBatch(n.applyJob.job)
	n.applyJob = applyJob{}
	if err != nil {
		n.fail(err)
		return
	}
	n.world.checker.checkApply(n, batch)
	n.machine.Apply(batch)
	n.world.checker.checkStateHash(n)
	if n.maybeCrash(crashAfterApply) {
		return
	}
	durable := n.machine.Mark().Index
	n.loop.inbox.calls = append(n.loop.inbox.calls, func(e *raft.Engine, _ time.Duration) {
		e.Durable(durable)
		e.ApplyDone(batch.Entries, batch.Results)
	})
	n.scheduleIteration()
}

func (n *Node) loadBatch(job raft.ApplyJob) (raft.Batch, error) {
	entries := job.Entries
	if entries == nil {
		var err error
		n.world.coverage.hit(coverAppliedFromDisk)
		if entries, err = n.store.read(job.First, job.Last, job.MaxBytes); err != nil {
			return raft.Batch{}, fmt.Errorf("read log: %w", err)
		}
	}
	last := entries[len(entries)-1].Index()
	return raft.Batch{Entries: entries, Results: make([]any, len(entries)), Config: job.Config(last)}, nil
}

func (n *Node) finishInstall() {
	staged := n.applyJob.install
	n.applyJob = applyJob{}
	err := staged.Commit()
	n.world.checker.checkRestoredState(n)
	n.world.coverage.hit(coverInstalled)
	if n.maybeCrash(crashAfterInstall) {
		return
	}
	n.call("finishes snapshot install", func(e *raft.Engine, _ time.Duration) { e.InstallDone(err) })
}

// maybeCrash calls worldOptions.CrashAt for a crash point and reports whether the node crashed.
func (n *Node) maybeCrash(point string) bool {
	f := n.world.opt.CrashAt
	if f == nil || !f(n, point) {
		return false
	}
	n.world.coverage.hit(point)
	return true
}

// crash simulates a crash during the job. The job takes effect with probability 1/2.
func (a applyJob) crash(n *Node) {
	switch {
	case !n.world.chance(0.5):
	case a.install != nil:
		_ = a.install.Commit() // a crashing node never sees the result
	case a.job.Last > 0:
		if batch, err := n.loadBatch(a.job); err == nil {
			n.world.checker.checkApply(n, batch)
			n.machine.Apply(batch)
			n.world.checker.checkStateHash(n)
		}
	}
}

func (n *Node) fetch(f raft.Fetch) {
	entries, err := n.store.read(f.Lo, f.Hi, f.MaxBytes)
	n.world.coverage.hit(coverFetched)
	n.call("finishes fetch", func(e *raft.Engine, now time.Duration) { e.FetchDone(now, f, entries, err) })
}

func (n *Node) sendSnapshot(req raft.SnapshotRequest) {
	w := n.world
	s, err := n.machine.Snapshot()
	if err != nil {
		n.snapshotDone(req, 0, err)
		return
	}
	meta := s.Mark()
	data, err := io.ReadAll(s)
	if err != nil {
		w.Fail("%v cannot read its snapshot: %v", n, err)
		return
	}
	w.coverage.hit(coverSnapshotSent)
	epoch := n.epoch
	header := raft.SnapshotHeader{From: n.id, To: req.To, Term: req.Term, Session: req.Session, Mark: meta}
	w.net.stream(header, data, func(err error) {
		if n.epoch == epoch {
			n.snapshotDone(req, meta.Index, err)
		}
	})
}

func (n *Node) snapshotDone(req raft.SnapshotRequest, index raft.Index, err error) {
	n.call("finishes sending a snapshot",
		func(e *raft.Engine, now time.Duration) { e.SnapshotDone(now, req, index, err) })
}

// writeSummary formats writes for the trace.
type writeSummary struct {
	writes []raft.Write
	err    error
}

func (s writeSummary) String() string {
	var b strings.Builder
	for _, w := range s.writes {
		fmt.Fprintf(&b, "[%d:", w.Seq)
		if w.Reset.Index > 0 {
			fmt.Fprintf(&b, " reset %d/%d", w.Reset.Index, w.Reset.Term)
		}
		if w.Hard != (raft.HardState{}) {
			fmt.Fprintf(&b, " term %d vote %s", w.Hard.Term, shortID(w.Hard.Vote))
		}
		if w.TruncateFrom > 0 {
			fmt.Fprintf(&b, " truncate %d", w.TruncateFrom)
		}
		if k := len(w.Entries); k > 0 {
			fmt.Fprintf(&b, " entries %d to %d/%d", w.Entries[0].Index(), w.Entries[k-1].Index(), w.Entries[k-1].Term())
		}
		b.WriteByte(']')
	}
	if s.err != nil {
		fmt.Fprintf(&b, " %v", s.err)
	}
	return b.String()
}
