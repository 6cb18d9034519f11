package raft

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"time"
)

// loopState is the state that persists between iterations of the event loop. The goroutine that
// receives it from Node.idleState has exclusive access to it and to the engine.
type loopState struct {
	inputs    inputs
	proposals []*Request
	batcher   batcher
	timer     *time.Timer
	timerAt   time.Duration // time at which timer fires
	// congestionCheckAt is the earliest time of the next call to CongestionReporter.IsCongested.
	congestionCheckAt time.Duration
}

// loop runs an iteration whenever input arrives or a deadline expires.
func (n *Node) loop() {
	defer close(n.done)
	defer n.shutdown()
	timer := time.NewTimer(0)
	defer timer.Stop()
	state := &loopState{timer: timer}
	for n.engine.fatalErr == nil {
		n.idleState <- state
		select {
		case <-n.stop:
			<-n.idleState
			if n.engine.fatalErr == nil {
				return
			}
			continue // the node failed before it was closed, so report that error
		case <-n.inbox.wake:
		case <-timer.C:
		}
		if n.hasPending.Load() {
			// Let callers that just received a result propose again, so that they share a batch.
			runtime.Gosched()
		}
		<-n.idleState
		if n.engine.fatalErr == nil {
			n.dispatch(n.iterate(state))
		}
	}
	err := n.engine.fatalErr
	n.err.Store(&err)
	n.events.nodeFailed(err)
	n.cancelSnapshots(err)
}

// iterate passes the queued inputs to the engine and returns the resulting work. It never blocks.
func (n *Node) iterate(state *loopState) Work {
	state.inputs = n.inbox.take(state.inputs)
	// Read the clock after taking the inputs, so that no message is timestamped before it arrived.
	now := n.now()
	pending := n.engine.pendingProposals()
	n.handleInputs(state.inputs, now)
	if pending > 0 && n.engine.pendingProposals() == 0 {
		queued, _ := n.inbox.queuedProposals(state.batcher.targetSize)
		state.batcher.batchCompleted(now, queued+pending+n.engine.extraFollowUps())
	}
	if now >= n.batchFlushTime(state, now) {
		n.flushProposals(state, now)
	}
	if now >= n.engine.Deadline() {
		n.engine.Wake(now)
	}
	if delay := n.opt.FastPath.ApplyDelay; delay != nil {
		n.engine.SetApplyDelay(delay())
	}
	if wants := n.opt.FastPath.WantsCommit; wants != nil {
		n.engine.SetWantsCommit(wants())
	}
	n.checkCongestion(state, now)
	work := n.engine.NextWork(now)
	if n.early != nil {
		n.early.LogSynced(n.engine.Synced())
	}
	n.hasPending.Store(n.engine.pendingProposals() > 0)
	if due := min(n.engine.Deadline(), n.batchFlushTime(state, now)); due < state.timerAt || now >= state.timerAt {
		state.timerAt = min(due, now+time.Hour)
		state.timer.Reset(state.timerAt - now)
	}
	return work
}

func (n *Node) now() time.Duration { return time.Since(n.startTime) }

func (n *Node) handleInputs(in inputs, now time.Duration) {
	n.engine.Receive(now, in.messages)
	for _, c := range in.calls {
		c.run(n.engine, now)
	}
	for _, r := range in.reads {
		n.engine.Read(now, r)
	}
}

// batchFlushTime returns the time at which to pass the queued proposals to the engine.
func (n *Node) batchFlushTime(state *loopState, now time.Duration) time.Duration {
	queued, bytes := n.inbox.queuedProposals(state.batcher.targetSize)
	switch {
	case queued == 0:
		return math.MaxInt64
	case bytes >= maxBatchBytes || n.engine.softState.Role != Leader:
		return now
	}
	return max(state.batcher.flushTime(now, queued), n.engine.diskWaitDeadline())
}

func (n *Node) flushProposals(state *loopState, now time.Duration) {
	state.proposals = n.inbox.takeProposals(state.proposals)
	for _, r := range state.proposals {
		n.engine.Propose(now, r)
	}
	clear(state.proposals)
	if n.engine.pendingProposals() > 0 {
		state.batcher.batchStarted(now)
	}
}

// dispatch passes work to the transport, the workers and the waiting callers. It never blocks.
func (n *Node) dispatch(w Work) {
	if len(w.Send) > 0 {
		n.opt.Transport.Send(w.Send)
	}
	// The jobs capture copies of the fields, so that w does not escape to the heap.
	switch job, staged := w.Apply, w.Install; {
	case job.Last > 0:
		n.applyWorker.jobs <- func() { n.applyEntries(job) }
	case staged != nil:
		n.applyWorker.jobs <- func() { n.commitInstall(staged) }
	}
	// The goroutine that is woken last runs first, and the write takes longest.
	writes := w.Write
	idle := w.Idle
	upTo := w.Compact
	switch {
	case len(writes) > 0:
		n.diskWorker.jobs <- func() { n.write(writes, idle) }
	case upTo > 0:
		n.diskWorker.jobs <- func() { n.compact(upTo) }
	}
	for _, f := range w.Fetches {
		n.fetchWorker.enqueue(func() { n.fetch(f) })
	}
	for _, req := range w.Snapshots {
		n.startSnapshot(req)
	}
	for _, staged := range w.Discard {
		n.snapshots.Go(staged.Discard)
	}
	n.complete(w.Done)
	if w.Standing != nil { // the soft state has changed
		n.opt.Transport.SetPeers(n.engine.Config().Peers())
		n.events.softStateChanged(*w.Standing)
	}
}

func (n *Node) complete(done []*Request) {
	for _, r := range done {
		if r.waiter == nil {
			r.done <- struct{}{} // buffered, so this does not block
			continue
		}
		r.waiter.Proposed(Result{r.At, r.Result}, r.Err)
		n.recycleRequest(r)
	}
}

// shutdown fails all pending requests and stops the workers.
func (n *Node) shutdown() {
	closeErr := n.withCloseCause(ErrClosed)
	in := n.inbox.close()
	for _, r := range append(n.inbox.takeProposals(nil), in.reads...) {
		r.Err = closeErr
		n.complete([]*Request{r})
	}
	for _, c := range in.calls {
		if c.drop != nil {
			c.drop(closeErr)
		}
	}
	requests, staged := n.engine.abort(closeErr)
	n.complete(requests)
	if staged != nil {
		n.snapshots.Go(staged.Discard)
	}
	n.diskWorker.close()
	n.applyWorker.close()
	n.fetchWorker.close()
}

func (n *Node) write(ws []Write, skipStorage bool) {
	var err error
	if !skipStorage {
		start := time.Now()
		err = n.opt.Storage.Write(ws)
		if elapsed := time.Since(start); elapsed > slowWriteThreshold {
			n.events.slowWrite(elapsed)
		}
	}
	if err == nil {
		for _, w := range ws {
			if len(w.Then) > 0 {
				n.opt.Transport.Send(w.Then)
			}
		}
	}
	if rejected := retryableCause(err) != nil; rejected != n.writesRejected && (rejected || err == nil) {
		n.writesRejected = rejected
		n.events.writeRejected(err)
	}
	var durable Index
	if n.writesRejected {
		durable = n.opt.Machine.Mark().Index // compacting up to this index may free space
	}
	n.postInline(mayApply, func(e *Engine, now time.Duration) {
		e.Durable(durable)
		e.WriteDone(now, err)
	})
}

func (n *Node) compact(upTo Index) {
	base, err := n.opt.Storage.Compact(upTo)
	n.post(func(e *Engine, _ time.Duration) { e.CompactDone(base, err) })
}

// post queues f to run in the event loop. It does nothing if the node is closed.
func (n *Node) post(f func(*Engine, time.Duration)) { _ = n.inbox.call(call{run: f}) }

func (n *Node) applyEntries(job ApplyJob) {
	entries := job.Entries
	if entries == nil {
		var err error
		if entries, err = n.opt.Storage.Read(job.First, job.Last, job.MaxBytes); err != nil {
			n.post(func(e *Engine, _ time.Duration) { e.fail(fmt.Errorf("raft: read log: %w", err)) })
			return
		}
	}
	last := entries[len(entries)-1].Index()
	var applyErr error
	batch := Batch{
		Entries: entries,
		Results: make([]any, len(entries)),
		Config:  job.Config(last),
		Fail:    func(err error) { applyErr = err },
	}
	n.opt.Machine.Apply(batch)
	if applyErr != nil {
		n.post(func(e *Engine, _ time.Duration) { e.ApplyFailed(applyErr) })
		return
	}
	durable := n.opt.Machine.Mark().Index
	n.postInline(mayComplete, func(e *Engine, _ time.Duration) {
		e.Durable(durable)
		e.ApplyDone(entries, batch.Results)
	})
}

func (n *Node) commitInstall(staged Installation) {
	err := staged.Commit()
	n.post(func(e *Engine, _ time.Duration) { e.InstallDone(err) })
}

func (n *Node) fetch(f Fetch) {
	done := n.trackDiskRead()
	entries, err := n.opt.Storage.Read(f.Lo, f.Hi, f.MaxBytes)
	done()
	n.post(func(e *Engine, now time.Duration) { e.FetchDone(now, f, entries, err) })
}

func (n *Node) sendSnapshot(ctx context.Context, req SnapshotRequest) {
	index, err := n.streamSnapshot(ctx, req)
	n.events.snapshotDone(req.To, true, err)
	n.post(func(e *Engine, now time.Duration) { e.SnapshotDone(now, req, index, err) })
}

func (n *Node) streamSnapshot(ctx context.Context, req SnapshotRequest) (Index, error) {
	done := n.trackDiskRead()
	s, err := n.opt.Machine.Snapshot()
	done()
	if err != nil {
		return 0, fmt.Errorf("take snapshot: %w", err)
	}
	meta := s.Mark()
	header := SnapshotHeader{From: n.opt.Core.ID, To: req.To, Term: req.Term, Session: req.Session, Mark: meta}
	err = n.opt.Transport.SendSnapshot(ctx, header, trackedReader{n, s})
	return meta.Index, errors.Join(err, s.Close())
}
